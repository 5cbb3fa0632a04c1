"""What apps write outside their volumes, with real overlays and SQLite. `tests/services/layers` has the rules."""

import json
import shlex
import sqlite3
import time
from contextlib import closing

from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import begin, kept
from tests.machines.cluster.test_worst_days import ALBUM, PIS, logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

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
    def __init__(self, stage):
        self.stage = stage
        self.owner, self.inventory, self.base = begin(stage)
        (stage.desk / "album").mkdir()

    def apply(self, *volumes, keys="", image="plain:1"):
        service = {"image": f"127.0.0.1:{PORT}/{image}", "ports": ["8080:8080"], "restart": "always", "volumes": volumes}
        compose = {"services": {"album": service | {"command": ["sh", "-c", START]}}}
        (self.stage.desk / "album/compose.yml").write_text(json.dumps(compose))
        self.inventory.write_text(self.base + APP + keys)
        return self.owner.asks("up --yes", 0)

    def find_holder(self, nodes=PIS):
        self.stage.settled("album", nodes=nodes, most_s=120.0)
        return self.stage.pi(self.owner.holder("album"))

    def shell(self, line):
        return self.owner.asks(f"exec -T album sh -c {shlex.quote(line)}", 0)

    def find_pid(self, pi):
        return pi.run("podman", "inspect", "--format={{.State.Pid}}", "album", check=False).strip()

    def commit(self, pi, count):
        """Returns the number of rows."""
        return int(pi.run("python3", "-c", IN_DATABASE, self.find_pid(pi), str(count)))

    def look(self, pi):
        """As the timer does every two minutes."""
        pi.run("systemctl", "start", "picluster-layers.service")

    def wait_until_ps_says(self, text, *, has_tick):
        def is_shown():
            [view] = json.loads(self.stage.picluster("ps", "--json", code=None).text)
            said = " ".join(self.owner.asks("ps").split())
            return view["well"] is has_tick and text in said

        self.stage.until(is_shown, f"ps says {text!r}", 40.0)

    def cut_holder(self, pi):
        """Returns the successor."""
        [other] = (self.stage.pi(name) for name in ("pi1", "pi2") if name != pi.name)
        self.stage.world.cut(pi.name)
        self.stage.until(lambda: self.find_pid(other).strip("0").isdecimal(), "the takeover", 90.0)
        return other


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_data_in_a_layer_takes_the_tick_until_it_is_kept_or_given_up(stage):
    album = Album(stage)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        album.apply("./settings:/settings")
        pi = album.find_holder()
        album.look(pi)
        time.sleep(65)  # its start is over
        album.shell("echo a >/var/cache/page; echo a >/log/today; echo a >/tmp/upload; echo a >/etc/app.pid")
        album.look(pi)
        time.sleep(3)
        album.wait_until_ps_says("✓ album", has_tick=True)

        album.shell("head -c 3000000 /dev/urandom >/data/sub/photo; rm /data/of-image; echo a >/scratch/thumbnail")
        photo = album.shell("md5sum /data/sub/photo").split()[0]
        album.look(pi)
        album.wait_until_ps_says("a takeover would lose 3.0 MB outside its volumes, in /data/sub, /scratch", has_tick=False)
        assert "3.0 MB outside its volumes" in " ".join(album.owner.asks("doctor").split())
        print(said := album.owner.asks("ps", 1))
        assert "name it in disposable in [apps.album]" in " ".join(said.split())
        assert "AT RISK" in album.owner.asks("status")

        album.apply("./settings:/settings", keys='disposable = ["/scratch"]')
        album.wait_until_ps_says("3.0 MB outside its volumes, in /data/sub mount that folder", has_tick=False)
        assert "/scratch" not in album.owner.asks("ps")

        album.apply("./settings:/settings", "./data:/data", keys='disposable = ["/scratch"]')
        album.wait_until_ps_says("✓ album", has_tick=True)
        assert album.shell("md5sum /data/sub/photo; ls /data; stat -c %u /data").split() == [
            *(photo, "/data/sub/photo", "key", "sub", "1000")
        ]
        album.look(pi)
        assert kept(album.owner, "outside-volumes") == []

        album.shell("mkdir /www; echo diary >/www/diary.db")
        album.look(pi)
        pi.run("sync")
        time.sleep(6)  # the copy
        album.cut_holder(pi)
        stage.world.plug(pi.name)
        album.find_holder()
        assert photo in album.shell("md5sum /data/sub/photo")
        album.wait_until_ps_says("it has started anew without 6 bytes from outside its volumes, in /www", has_tick=False)
        [piece] = kept(album.owner, "outside-volumes")
        assert stage.pi(piece["node"]).run("cat", f"{piece['place']}/www/diary.db") == "diary"
        album.owner.asks(f"services kept --delete {piece['id']} --yes", 0)
        album.wait_until_ps_says("✓ album", has_tick=True)


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_database_that_is_mounted_alone_keeps_its_log(stage):
    album = Album(stage)
    with closing(sqlite3.connect(stage.desk / "album/notes.db")) as database:
        database.executescript("pragma journal_mode=wal; create table notes (text)")
    images_there = registry()
    images_there.put("plain:2", images.layer("of-new-image"), images.configuration("plain"))
    with serving(images_there, stage.world.controller), logs_after_a_failure(stage):
        album.apply("./notes.db:/scratch/notes.db")
        assert "✓ album can fail over" in album.owner.asks("check", 0)
        pi = album.find_holder()
        assert album.commit(pi, 61) == 61
        first_pid = album.find_pid(pi)
        pi.run("kill", "-KILL", first_pid)
        stage.until(lambda: (pid := album.find_pid(pi)).strip("0").isdecimal() and pid != first_pid, "the restart", 60.0)
        assert album.commit(pi, 9) == 70
        album.shell("echo mine >/scratch/upload")
        time.sleep(8)  # the copy
        successor = album.cut_holder(pi)
        assert album.commit(successor, 5) == 75
        stage.world.plug(pi.name)
        album.find_holder()

        album.apply("./notes.db:/scratch/notes.db", image="plain:2")
        pi = album.find_holder()
        assert {"of-new-image", "upload"} <= set(names := album.shell("ls /scratch").split())
        assert "of-image" not in names
        assert album.commit(pi, 5) == 80
        album.owner.asks("stop album", 0)
        pi.run("cp", "/var/lib/picluster-volumes/album/live/notes.db", "/root/alone.db")
        (stage.desk / "alone.db").write_bytes(pi.host_path_of("/root/alone.db").read_bytes())
        with closing(sqlite3.connect(stage.desk / "alone.db")) as database:
            assert database.execute("select count(*) from notes").fetchone() == (80,), "after a stop, the file is whole"
