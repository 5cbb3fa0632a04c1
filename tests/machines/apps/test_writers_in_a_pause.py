"""Judges a pause by its effect: whatever is under way, the bytes of the volumes do not change.

`PICLUSTER_SEED` chooses when the pauses come, and how long they last.
"""

import io
import os
import random
import shlex
import tarfile
import time

from picluster.services.commands.copy_files import CopyRequest
from picluster.services.files.messages import CopyOrder
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import ALBUM, PIS, logs_after_a_failure
from tests.machines.reports import ON_NODE
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

WRITE = "while echo >>{}; do sleep 0.1; done"
INVENTORY = f"""
[apps.album]
compose = "album/compose.yml"
address = "{ALBUM}"
nodes = ["pi1", "pi2"]
size = "150 MB"
rehearse = false

[apps.album.timers.tick]
schedule = "* * * * *"
command = ["sh", "-c", "{WRITE.format("/data/timer")}"]

[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "60 s"
size = "150 MB"

[services.diary]
unit = "diary.service"
address = "album"
files = {{ "/etc/systemd/system/diary.service" = "diary.unit" }}
volumes = ["diary"]
"""
COMPOSE = f"""
services:
  album:
    image: 127.0.0.1:{PORT}/plain:1
    ports: ["8080:8080"]
    volumes: ["photos:/data"]
    restart: unless-stopped
    command: [sh, -c, 'serve 8080; ({WRITE.format("/data/app")}) & exec idle']
    healthcheck: {{test: [CMD, sh, -c, "echo >>/data/check"], interval: 1s}}
volumes:
  photos:
"""
DUMP = """
import dataclasses, sys
from picluster.agent.commands.node_inventory import NODE_INVENTORY
from picluster.backup.system.service_data import ServiceData
from picluster.inventory.files import read_inventory
[service] = (service for service in read_inventory(NODE_INVENTORY).services if service.name == sys.argv[1])
ServiceData().run_dump(dataclasses.replace(service, dump=sys.argv[2]))
"""
SLICE = "-path '*/picluster-album.slice/cgroup.events'"
PYTHON = "/opt/picluster/bin/python3"
WRITERS = {"app", "check", "timer", "exec", "exec-on-node", "cp", "dump", "plain-dump"}


def pack_endless_file():
    entry = tarfile.TarInfo("cp")
    entry.size = 100_000_000
    return entry.tobuf() + bytes(io.DEFAULT_BUFFER_SIZE)


class Writers:
    def __init__(self, owner):
        self.owner = owner
        self.stage = owner.stage
        self.stage.settled("album", "diary", nodes=PIS, most_s=120.0)
        self.holder = owner.holder("album")
        self.pi = self.stage.pi(self.holder)

    def start_on_node(self, *words):
        """In a unit of its own, as cron and the backup's timer would."""
        self.pi.run("systemd-run", "--collect", "--quiet", *(word.replace("$", "$$") for word in words))

    def start_all(self):
        """The streams come from the node itself, since the pause is made by switching the network off."""
        self.start_on_node(ON_NODE, "exec", "-T", "album", "sh", "-c", WRITE.format("/data/exec-on-node"))
        self.start_on_node(PYTHON, "-c", DUMP, "album", WRITE.format("/data/dump"))
        self.start_on_node(PYTHON, "-c", DUMP, "diary", f"file=/srv/diary/plain-dump; {WRITE.format('${file}')}")
        self.pi.host_path_of("/root/head.tar").write_bytes(pack_endless_file())
        order = CopyOrder(container="album", path="/data", is_upload=True, is_one_tree=False)
        stream = "cat /root/head.tar; while head -c 100000 /dev/zero; do sleep 0.1; done"
        self.start_on_node("sh", "-c", f"({stream}) | {CopyRequest(order, is_running=True).command()}")
        detached = f"({WRITE.format('/data/exec')}) >/dev/null 2>&1 &"
        self.owner.asks(f"exec -T album sh -c {shlex.quote(detached)}", 0)

    def measure(self):
        """Returns the size and digest of each file in the volumes."""
        folders = "/var/lib/picluster-volumes/*/live"  # also after a volume was closed
        lines = self.pi.run("sh", "-c", f"find {folders} -type f -exec cksum {{}} +").splitlines()
        return {path: (digest, size) for digest, size, path in map(str.split, lines)}

    def list_changing(self, seconds):
        before = self.measure()
        time.sleep(seconds)
        paths = [path for path, state in self.measure().items() if before.get(path) != state]
        return {name if (name := path.rpartition("/")[2]) in WRITERS else "cp" for path in paths}

    def is_paused(self):
        """A service outside a container is killed instead."""
        is_frozen = "frozen 1" in self.pi.run("sh", "-c", f"cat $(find /sys/fs/cgroup {SLICE})")
        return is_frozen and self.pi.run("systemctl", "is-active", "diary", check=False).strip() != "active"

    def count_left(self):
        return int(self.pi.run("sh", "-c", "pgrep -fc '[w]hile echo|[c]ontainer_side' || :"))


def commands_end_as_under_docker(owner):
    owner.asks("exec -T album sh -c 'exit 7'", 7)
    assert "nothing" in owner.asks("exec -T album nothing", 127)
    assert "/etc/hosts" in owner.asks("exec -T album /etc/hosts", 126)
    assert "/nowhere" in owner.asks("exec -T -w /nowhere album sh", 127)
    owner.asks("exec -T album busybox cmp /proc/self/cgroup /proc/1/cgroup", 0)  # and so has the app's limits


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_no_byte_of_a_volume_changes_during_a_pause(stage):
    seed = int(os.environ.get("PICLUSTER_SEED") or random.randrange(1_000_000))
    print(f"PICLUSTER_SEED={seed}")
    chance = random.Random(seed)
    owner, inventory, base = begin(stage)
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE)
    (stage.desk / "diary.unit").write_text("[Service]\nExecStart=/bin/sleep infinity\n")
    inventory.write_text(base + INVENTORY)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        writers = Writers(owner)
        writers.start_all()
        stage.until(lambda: writers.list_changing(2) == WRITERS, "all write", 120.0)
        for has_successor in (False, True):
            time.sleep(chance.uniform(0, 3))
            stage.world.switch_off()
            stage.until(writers.is_paused, "the pause")
            assert writers.list_changing(chance.uniform(2, 4)) == set()
            assert "plain-dump" not in writers.pi.run("ps", "-eo", "args", "-ww")
            late = writers.pi.run("sh", "-c", f"{ON_NODE} exec -T album touch /data/late 2>&1; echo code $?")
            assert "picluster ps" in late
            assert "code 125" in late
            if not has_successor:
                stage.world.switch_on()
                stage.until(lambda: writers.list_changing(2) == WRITERS - {"plain-dump"}, "all go on with their app", 60.0)
        stage.world.switch_on(*({*PIS} - {writers.holder}))
        [other] = {"pi1", "pi2"} - {writers.holder}
        stage.until(lambda: " /srv/album " in stage.pi(other).run("cat", "/proc/mounts"), "the takeover", 120.0)
        assert writers.list_changing(2) == set()
        stage.world.switch_on()
        stage.until(lambda: not writers.count_left(), "all end with their app", 60.0)
        stage.settled("album", nodes=PIS, most_s=120.0)
        commands_end_as_under_docker(owner)
