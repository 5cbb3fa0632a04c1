"""The layers of apps on Pis that boot: their upgrade from 0.7.0, their limits, and what the owner is told."""

import json
import re
import shlex
import sqlite3
import time
from contextlib import closing

from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import begin, kept
from tests.machines.cluster.test_worst_days import ALBUM, PIS, Owner, logs_after_a_failure
from tests.machines.provision.test_upgrades import released
from tests.machines.reports import read_findings, until_copied
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry
from tests.machines.support.plans import list_planned_changes

APP = f'[apps.album]\ncompose = "album"\naddress = "{ALBUM}"\nnodes = ["pi1", "pi2"]\nkeep = "4 s"\nrehearse = false\n'
START = "mkdir -p /data/sub /var/cache; echo key >/data/key; echo $$ >/etc/made.conf; serve 8080; exec idle"
IN_DATABASE = """
import os, sqlite3, sys
os.chroot(f"/proc/{sys.argv[1]}/root")
database = sqlite3.connect("/scratch/notes.db", isolation_level=None)
for _ in range(int(sys.argv[2])):
    database.execute("insert into notes values (1)")
print(database.execute("select count(*) from notes").fetchone()[0], flush=True)
os._exit(0)  # as a program that is killed: the commits are only in the log
"""


class Album:
    def __init__(self, stage, *, is_founded=False):
        self.stage = stage
        self.inventory = stage.desk / "home.toml"
        self.owner, _, self.base = (Owner(stage), None, self.inventory.read_text()) if is_founded else begin(stage)
        (stage.desk / "album").mkdir()

    def apply(self, *volumes, keys="", image="plain:1"):
        service = {"image": f"127.0.0.1:{PORT}/{image}", "ports": ["8080:8080"], "restart": "always", "volumes": volumes}
        compose = {"services": {"album": service | {"command": ["sh", "-c", START]}}}
        (self.stage.desk / "album/compose.yml").write_text(json.dumps(compose))
        self.inventory.write_text(self.base + APP + keys)
        return self.owner.asks("up --yes", 0)

    def write_database(self):
        with closing(sqlite3.connect(self.stage.desk / "album/notes.db")) as database:
            database.executescript("pragma journal_mode=wal; create table notes (text)")

    def find_holder(self, nodes=PIS):
        [view] = self.stage.settled("album", nodes=nodes, most_s=120.0).services
        return self.stage.pi(view.runs_on[0])

    def shell(self, line):
        return self.owner.asks(f"exec -T album sh -c {shlex.quote(line)}", 0)

    def list_warnings(self):
        return [finding for finding in read_findings(self.stage, "container files") if finding["verdict"] != "good"]

    def find_pid(self, pi):
        return pi.run("podman", "inspect", "--format={{.State.Pid}}", "album", check=False).strip()

    def commit(self, pi, count):
        """Returns the number of rows."""
        return int(pi.run("python3", "-c", IN_DATABASE, self.find_pid(pi), str(count)))

    def cut_holder(self, pi):
        """Returns the successor."""
        [other] = (self.stage.pi(name) for name in ("pi1", "pi2") if name != pi.name)
        self.stage.world.cut(pi.name)
        self.stage.until(lambda: self.find_pid(other).strip("0").isdecimal(), "the takeover", 90.0)
        return other


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_database_that_is_mounted_alone_keeps_its_log(stage):
    album = Album(stage)
    album.write_database()
    images_there = registry()
    images_there.put("plain:2", images.layer("of-new-image"), images.configuration("plain"))
    with serving(images_there, stage.world.controller), logs_after_a_failure(stage):
        album.apply("./notes.db:/scratch/notes.db")
        assert "✓ album " in album.owner.asks("check", 0)
        pi = album.find_holder()
        assert album.commit(pi, 61) == 61
        first_pid = album.find_pid(pi)
        pi.run("kill", "-KILL", first_pid)
        stage.until(lambda: (pid := album.find_pid(pi)).strip("0").isdecimal() and pid != first_pid, "the restart", 60.0)
        assert album.commit(pi, 9) == 70
        until_copied(stage, pi)
        successor = album.cut_holder(pi)
        assert album.commit(successor, 5) == 75
        stage.world.plug(pi.name)
        album.find_holder()

        album.apply("./notes.db:/scratch/notes.db", image="plain:2")
        pi = album.find_holder()
        assert album.shell("ls /scratch").split() == ["notes.db", "of-new-image"]
        assert album.commit(pi, 5) == 80
        album.owner.asks("stop album", 0)
        pi.run("cp", "/var/lib/picluster-volumes/album/live/notes.db", "/root/alone.db")
        (stage.desk / "alone.db").write_bytes(pi.host_path_of("/root/alone.db").read_bytes())
        with closing(sqlite3.connect(stage.desk / "alone.db")) as database:
            assert database.execute("select count(*) from notes").fetchone() == (80,), "after a stop, the file is whole"


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_app_without_mounts_keeps_its_files_through_the_upgrade_from_0_7_0(stage):
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        with released(stage, "0.7.0"):
            album = Album(stage, is_founded=True)
            album.apply()
            pi = album.find_holder()
            time.sleep(62)  # 0.7.0 looks at no container in its first minute
            album.shell("mkdir /www; echo spring >/www/diary.db; echo old >/data/sub/photo.db")
            pi.run("systemctl", "start", "picluster-layers.service")
            album.owner.asks("restart album", 0)
            album.shell("echo summer >/letter; rm /data/of-image; busybox chown 33 /letter")
        read_all = "cat /letter; stat -c %u /letter; ls /data"
        assert album.shell(read_all).split() == ["summer", "33", "key", "sub"]
        assert list_planned_changes(stage) == []
        assert "picluster-layers" not in pi.run("systemctl", "list-unit-files")
        pi = album.find_holder()
        until_copied(stage, pi)
        album.cut_holder(pi)
        stage.world.plug(pi.name)
        album.find_holder()
        assert album.shell(read_all).split() == ["summer", "33", "key", "sub"]

        [piece] = (piece for piece in kept(album.owner, "outside-volumes") if "/1_" in piece["place"])
        album.owner.asks(f"services kept --restore {piece['id']} --into /www --yes", 0)
        assert album.shell("cat /www/diary.db /letter; ls /data/sub").split() == ["spring", "summer"]
        album.shell("echo new >/data/sub/new")
        album.apply("./data:/data")
        assert album.shell("ls /data /data/sub; stat -c %u /data").split() == [
            "/data:",
            "key",
            "sub",
            "/data/sub:",
            "new",
            "1000",
        ]
        album.owner.asks(f"services kept --restore {piece['id']} --into album --yes", 0)
        assert album.find_holder().run("cat", "/srv/album/data/sub/photo.db") == "old"


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_upgrade_keeps_the_files_and_the_database_of_an_app_of_0_7_0(stage):
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        with released(stage, "0.7.0"):
            album = Album(stage, is_founded=True)
            album.write_database()
            album.apply("./notes.db:/scratch/notes.db")
            assert album.commit(album.find_holder(), 61) == 61
            album.shell("echo mine >/scratch/upload; echo summer >/letter")
        assert album.shell("cat /scratch/upload /letter").split() == ["mine", "summer"]
        assert album.commit(album.find_holder(), 1) == 62
        assert list_planned_changes(stage) == []


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_doctor_names_a_large_layer_and_an_update_what_it_leaves_behind(stage):
    album = Album(stage)
    size = 'size = "300 MB"\n'
    images_there = registry()
    images_there.put("plain:2", images.layer("of-new-image"), images.configuration("plain"))
    with serving(images_there, stage.world.controller), logs_after_a_failure(stage):
        album.apply("./settings:/settings", keys=size)
        pi = album.find_holder()
        assert album.list_warnings() == []
        album.shell(
            "mkdir -p /app/thumbs/1 /app/thumbs/2; for n in 1 2; do head -c 40000000 /dev/zero >/app/thumbs/$n/a; done"
        )
        [line] = re.findall(r"disposable = \[.*?\]", " ".join(album.owner.asks("doctor").split()))
        assert line == 'disposable = ["/app/thumbs"]'
        album.shell("echo dear >/app/letter")
        album.apply("./settings:/settings", keys=size + line)
        assert album.shell("cat /app/letter; ls /app/thumbs").split() == ["dear"]
        assert album.list_warnings() == []

        free_before = int(pi.run("df", "--output=avail", "/").split()[-1])
        assert int(album.shell("head -c 400000000 /dev/urandom >/runaway 2>/dev/null; stat -c %s /runaway")) < 300_000_000
        assert free_before - int(pi.run("df", "--output=avail", "/").split()[-1]) < 50_000, "only its own volume is full"
        album.owner.asks("restart album", 0)
        album.shell("rm /runaway")
        album.find_holder()

        time.sleep(10)  # its start is over
        album.shell("echo a >/var/cache/page; echo a >/log/today; mkdir /www; echo spring >/www/diary")
        said = album.apply("./settings:/settings", keys=size + line, image="plain:2")
        assert re.search(r"album .*\d+ bytes .*/www", said)
        assert "/var/cache" not in said
        assert album.shell("ls /www /app 2>/dev/null; :").split() == []
        [piece] = kept(album.owner, "outside-volumes")
        album.owner.asks(f"services kept --restore {piece['id']} --into /www --yes", 0)
        assert album.shell("cat /www/diary").split() == ["spring"]
