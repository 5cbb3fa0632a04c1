"""Apps refuse to start on what a crash has left. Where recreating helps under a real Docker, they come back on Pis too:
by themselves if the leftover names a dead process, and else by the command that `ps` names.

Docker's power cut is a SIGKILL. SEED=123 repeats the moments of the cuts.
"""

import json
import os
import random
import re
import time
import urllib.request
from contextlib import suppress

import pytest

from tests.docker_judge import images as probes
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.layers.test_as_under_docker import _docker  # noqa: F401  a fixture
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

pytestmark = pytest.mark.needs("dnsmasq")
KEEP_S = 4
PID_FILE = "[ ! -e /scratch/server.pid ] || exit 1; echo 1 >/scratch/server.pid"
REINSTALLS = "while sleep 1; do touch /scratch/installing; sleep 2; rm /scratch/installing; done"
HABITS = {
    "pid": PID_FILE,
    "lock": "[ ! -e /run/app.lock ] || exit 1; echo 1 >/run/app.lock",
    "folder": "mkdir /run/app.lock || exit 1",
    "socket": "[ ! -S /tmp/app.sock ] || exit 1; busybox ln -s /tmp/app.sock /dev/log; busybox syslogd -O /dev/null",
    "installer": f"[ ! -e /scratch/installing ] || exit 1; ({REINSTALLS}) & :",
}
RUN = "note=$$(cat /proc/sys/kernel/random/uuid); touch /scratch/note-$$note; echo $$note >>/files/notes"
APP = '[apps.{0}]\ncompose = "{0}"\naddress = "10.77.0.{1}"\nnodes = ["pi1", "pi2"]\nkeep = "{2} s"\nrehearse = {3}\n'
ADDRESSES = {app: 61 + number for number, app in enumerate(HABITS)}
CLEAN_STOP = "trap 'rm -rf /scratch/server.pid /scratch/installing /run/app.lock /tmp/app.sock; exit' TERM"


def format_compose(app, image, **settings):
    command = ["sh", "-c", f"{HABITS[app]}; {CLEAN_STOP}; {RUN}; httpd -p 80 -h /files; while :; do sleep 9999 & wait; done"]
    return json.dumps({"services": {app: {"image": image, "command": command, "volumes": ["./files:/files"], **settings}}})


def is_helped_by_recreating(docker, app):
    def is_up():
        time.sleep(1)
        return docker.run(f"docker inspect --format='{{{{.State.Running}}}}' twin-{app}-{app}-1") == "true"

    (docker.home / f"twin-{app}").mkdir()
    (docker.home / f"twin-{app}/compose.yml").write_text(format_compose(app, "probe:1"))
    docker.up(f"twin-{app}")
    for _ in range(20):  # the installer is not always at work
        time.sleep(0.5)
        docker.compose(f"twin-{app}", "kill")
        docker.start(f"twin-{app}")
        if not is_up():
            docker.compose(f"twin-{app}", "up --detach --force-recreate")
            is_helped = is_up()
            docker.compose(f"twin-{app}", "kill")
            return is_helped
    raise AssertionError(f"no crash has stopped {app} under Docker")


def read_notes(stage, app):
    """Return the names of the files that the app's starts have made, or None if it does not answer."""
    with stage.world.controller.enter(), suppress(OSError):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://10.77.0.{ADDRESSES[app]}:8080/notes", timeout=1) as answer:
            return answer.read().decode().split()
    return None


def await_return(stage, owner):
    """Run what `ps` names, and return the apps that have needed it."""
    advised = set()

    def are_all_back():
        said = " ".join(stage.picluster("ps", code=None).text.split())
        for name in set(re.findall(r"picluster up --force-recreate ([\w/-]+)", said)) - advised:
            advised.add(name)
            owner.asks(f"up --force-recreate {name} --yes")
        return all(read_notes(stage, app) for app in HABITS)

    stage.until(are_all_back, "all apps answer", 420.0)
    return {name.partition("/")[0] for name in advised}


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_an_app_comes_back_wherever_recreating_helps_and_no_file_is_lost(stage):
    seed = int(os.environ.get("SEED") or random.SystemRandom().randrange(1_000_000))
    print(f"SEED={seed}", flush=True)
    chance = random.Random(seed)
    with old_machine(stage) as docker:
        docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
        assert [app for app in HABITS if not is_helped_by_recreating(docker, app)] == []
    owner, inventory, text = begin(stage)
    for app, number in ADDRESSES.items():
        (stage.desk / app).mkdir()
        compose = format_compose(app, f"127.0.0.1:{PORT}/plain:1", restart="always", ports=["8080:80"])
        (stage.desk / app / "compose.yml").write_text(compose)
        text += APP.format(app, number, KEEP_S, chance.choice(["true", "false"]))
    inventory.write_text(text)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        for _ in range(2):
            holder = stage.settled(*HABITS, nodes=PIS, most_s=300.0).services[0].runs_on[0]
            notes = {app: read_notes(stage, app) for app in HABITS}
            time.sleep(3 * KEEP_S + chance.uniform(0, 6))
            stage.world.cut(holder)
            assert await_return(stage, owner) - {"installer"} == {"folder"}
            survivor = stage.pi("pi2" if holder == "pi1" else "pi1")
            for app, earlier in notes.items():
                assert read_notes(stage, app)[: len(earlier)] == earlier, f"the mount of {app}"
                in_layers = survivor.run("find", f"/srv/{app}/_layers/", "-name", "note-*")
                assert [note for note in earlier if note not in in_layers] == [], f"the layers of {app}"
            stage.world.plug(holder)
            stage.world.wait_for_ssh(holder)
