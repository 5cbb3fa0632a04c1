"""An owner does what `status` advises, and the condition ends. `tests/core/conditions/test_advice.py` lists all advice."""

import json
import re
import shlex
import time
from contextlib import contextmanager

import pytest

from picluster.core.conditions.services import SEE_LOG_FIX
from tests.machines.apps.successors import HOLD_PORT, PROGRAMS
from tests.machines.apps.test_data_of_an_app import DIARY, UNIT
from tests.machines.apps.test_rehearsed_takeovers import add, starts
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import parse_json, read_json
from tests.machines.support.fresh import YES, fresh
from tests.machines.support.image_server import PORT, serving

WIKI = 61
SERVE = """echo >>/log/starts; httpd -p 8080 -h /log; trap exit TERM
until test -e /crash; do sleep 1; done; rm /crash; echo no index; exit 3"""
COMPOSE = {
    "image": f"127.0.0.1:{PORT}/plain:1",
    "restart": "always",
    "ports": ["8080:8080"],
    "volumes": ["./state:/log"],
    "command": ["sh", "-c", SERVE],
}
PICKY = f"""
[services.picky]
image = "127.0.0.1:{PORT}/plain:1"
address = "web"
command = ["sh", "-c", "test ! -e /bad || exit 1; exec idle"]
"""


class Reader:
    """An owner who reads `status`."""

    def __init__(self, stage, owner):
        self.stage, self.asks = stage, owner.asks
        self.inventory = stage.desk / "home.toml"
        self.conditions = None
        """Those of the last look, or None if the cluster has not answered."""

    def find(self, advice):
        time.sleep(1)  # each look starts a Python
        status = read_json(self.stage, "status")
        self.conditions = status["conditions"] if status else None
        return next((one for one in self.conditions or () if advice in one["advice"]), None)

    @contextmanager
    def cures(self, advice):
        """Wait for the advice, and yield its condition. What the block does has to end it."""
        try:
            self.stage.until(lambda: self.find(advice), f"status advises {advice!r}", 150.0)
            condition = next(one for one in self.conditions if advice in one["advice"])
            print(f"== {condition['text']}. {condition['advice']}: {condition['command']}", flush=True)
            yield condition
            self.stage.until(lambda: not self.find(advice) and self.conditions is not None, f"{advice!r} helps", 150.0)
        except BaseException:
            self.asks("status")
            raise

    def runs(self, command, code=0):
        assert command.startswith("picluster ")
        return self.asks(command.removeprefix("picluster "), code, [(YES, "y")] * 3)

    def edits(self, old, new):
        text = self.inventory.read_text()
        assert old in text
        self.inventory.write_text(text.replace(old, new))

    def shell(self, name, line):
        return self.asks(f"exec -T {name} sh -c {shlex.quote(line)}", 0)

    def until_well(self):
        """Return the Pi that runs the wiki, and its successor."""
        [view] = (view for view in self.stage.settled("wiki", nodes=PIS, most_s=120.0).services if view.app == "wiki")
        self.stage.until(lambda: starts(self.stage, WIKI), "the wiki answers", 60.0)
        [successor] = {"pi1", "pi2"} - {*view.runs_on}
        return self.stage.pi(view.runs_on[0]), self.stage.pi(successor)


@contextmanager
def with_a_wiki(stage, more=""):
    owner, registry = add(stage, wiki=json.dumps({"services": {"wiki": COMPOSE}}))
    reader = Reader(stage, owner)
    reader.inventory.write_text(f"{reader.inventory.read_text()}rehearse = false\n{more}")
    (stage.desk / "diary.unit").write_text(UNIT)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        yield reader


def an_app_crashes(reader):
    reader.shell("wiki", "touch /crash")
    reader.stage.until(lambda: reader.find("See its last lines"), "status tells of the crash", 60.0)
    assert "no index" in reader.runs(reader.find("See its last lines")["command"])
    assert "no index" in reader.runs(SEE_LOG_FIX[1].format(part="wiki"))


def the_executor_is_stopped(reader):
    _, successor = reader.until_well()
    successor.run("systemctl", "stop", "picluster-executor")
    with reader.cures("To find out why") as condition:
        findings = parse_json(reader.runs(f"{condition['command']} --json", None))["findings"]
        [command] = {one["command"] for one in findings if one["node"] == successor.name and "executor" in one["seen"]}
        reader.runs(command)


def run_is_full(reader):
    _, successor = reader.until_well()
    successor.run("sh", "-c", "fallocate -l $(df --output=avail -B1 /run | tail -n 1) /run/film")
    with reader.cures("Delete files in /run") as condition:
        assert condition["nodes"] == [successor.name]
        successor.run("rm", "/run/film")


def a_card_is_full(reader):
    _, successor = reader.until_well()
    reader.stage.world.fill_card(successor.name, 0)
    with reader.cures("Delete files on that card") as condition:
        assert condition["nodes"] == [successor.name]
        reader.stage.world.remove_card_filler(successor.name)


def a_port_is_taken(reader):
    pis = reader.until_well()
    reader.asks("stop wiki", 0)
    for pi in pis:
        pi.host_path_of("/run/hold_port.py").write_text(PROGRAMS["/run/hold_port.py"])
        pi.run("sh", "-c", f"{HOLD_PORT} tcp 0.0.0.0 8080")
    reader.asks("start wiki")
    with reader.cures("stop that program") as condition:
        for pi in pis:
            listing = pi.run("sh", "-c", re.search(r"sudo (.+?) on", condition["advice"])[1])
            pi.run("kill", re.search(r":8080 .*pid=(\d+)", listing)[1])
        reader.stage.until(lambda: starts(reader.stage, WIKI), "the wiki answers", 60.0)
        reader.runs(condition["command"])  # otherwise the other Pi counts as failed for an hour


def a_layer_cannot_be_mounted(reader):
    holder, _ = reader.until_well()
    reader.shell("wiki", "echo mine >/note")
    holder.run("sh", "-ec", "cd /srv/wiki/_layers/*/current; mv work old; touch work")
    reader.asks("restart wiki")
    with reader.cures("To set those files aside") as condition:
        assert "cannot be mounted" in reader.runs(re.search(r"picluster logs [\w/]+", condition["advice"])[0])
        reader.runs(condition["command"])
    [piece] = (piece for piece in read_json(reader.stage, "services", "kept")["kept"] if "/aside-" in piece["place"])
    assert reader.stage.pi(piece["node"]).run("cat", f"{piece['place']}/files/note") == "mine"


def a_container_runs_without_its_layer(reader):
    reader.shell("picky", "touch /bad")
    reader.asks("restart picky")
    with reader.cures("To try them again") as condition:
        reader.runs(condition["command"])
    reader.shell("picky", "echo mine >/note; test ! -e /bad")
    reader.runs(re.search(r"picluster restart \w+", condition["advice"])[0])
    assert "mine" in reader.shell("picky", "cat /note")


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_500.0)
def test_the_advice_on_faults_ends_them(stage):
    with with_a_wiki(stage, PICKY) as reader:
        an_app_crashes(reader)
        the_executor_is_stopped(reader)
        run_is_full(reader)
        a_card_is_full(reader)
        a_port_is_taken(reader)
        a_layer_cannot_be_mounted(reader)
        a_container_runs_without_its_layer(reader)
        reader.until_well()


def there_is_no_backup(reader):
    with reader.cures("To make one") as first:
        for command in [one["command"] for one in reader.conditions if one["advice"] == first["advice"]]:
            reader.runs(command)


def a_backup_fails(reader):
    with reader.stage.full("pi3", left_bytes=100_000_000):
        reader.asks("backup wiki", 2)
        with reader.cures("To see why") as condition:
            assert re.search("pi3.*picluster doctor", reader.runs(condition["command"], 2))
            reader.stage.world.remove_card_filler("pi3")
            reader.runs(condition["command"])


def the_pi_with_the_backups_is_off(reader):
    for pi in reader.until_well():
        pi.run("sh", "-ec", "mkdir /mnt/usb; mount -t tmpfs usb /mnt/usb")
    reader.stage.world.cut("pi3")
    with reader.cures("Add a second destination"):
        reader.edits("[backup]\n", '[backup]\nalso = "/mnt/usb"\n')
        reader.asks("up --yes")
    reader.stage.world.plug("pi3")
    reader.stage.world.wait_for_ssh("pi3")
    reader.asks("up --yes", 0)


def a_layer_is_large(reader):
    reader.until_well()
    reader.shell("wiki", "mkdir /thumbs; head -c 80000000 /dev/urandom >/thumbs/all")
    with reader.cures("picluster doctor names the directory") as condition:
        assert "/thumbs" in reader.asks("doctor")
        reader.runs(condition["command"])
    reader.shell("wiki", "test ! -e /thumbs -a -e /log/starts")


def a_volume_is_full(reader):
    reader.until_well()
    reader.shell("wiki", "head -c 200000000 /dev/urandom >/log/film; :")
    with reader.cures("remove size from [apps.wiki]") as condition:
        reader.edits('size = "150 MB"\n', "")
        reader.runs(condition["command"])
    reader.shell("wiki", "head -c 50000000 /dev/urandom >/log/sequel")


def a_folder_has_other_files(reader):
    pi = reader.stage.pi("pi1")
    reader.asks("stop diary", 0)
    pi.run("sh", "-ec", "mv /srv/diary /srv/old; mkdir /srv/diary; echo another >/srv/diary/note")
    reader.asks("start diary")
    with reader.cures("To choose its data") as condition:
        said = reader.runs(condition["command"], None)
        reader.runs(re.search(r"picluster recover --use diary=pi1\S*", said)[0])
    assert pi.run("cat", "/srv/diary/note") == "another"


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_500.0)
def test_the_advice_on_data_ends_its_conditions(stage):
    with with_a_wiki(stage, f'{DIARY}[backup]\nto = "pi3"\n') as reader:
        there_is_no_backup(reader)
        a_backup_fails(reader)
        a_layer_is_large(reader)
        a_volume_is_full(reader)
        a_folder_has_other_files(reader)
        the_pi_with_the_backups_is_off(reader)
        reader.until_well()
