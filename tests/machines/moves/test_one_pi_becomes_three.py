"""A Pi with a real Docker and a real Traefik becomes one of three by `add` and `up`, dies, and gets its apps back.

Not covered: a link by UDP, and an image with musl.
"""

import re
import shlex
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager

import pytest

from picluster.lab.booted.machine import build_nsenter_prefix
from picluster.lab.booted.root_system import ensure_root_system
from picluster.lab.booted.stock_system import PASSWORD, read_card_from_secrets
from tests.docker_home.docker_pi import OLD_PI, WITH_DOCKER, WorldWithDocker
from tests.docker_home.files import COMMANDS, FILES, NAS, OLD_ADDRESS
from tests.docker_home.house import House
from tests.docker_home.images import build_archive
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.reports import list_unproved, list_waiting_apps
from tests.machines.support.fresh import WEB, YES, fresh, new
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = [pytest.mark.rare, pytest.mark.needs("mosquitto", "mosquitto_pub", "prometheus", "strip")]

APPS = ("notes", "monitoring", "mqtt", "sensor")
QUESTIONS = {
    rf"sudo[^\n]*{YES}": "n",
    r"[Pp]assword[^\n]*: $": PASSWORD,
    YES: "y",
    r"\[Y/n\] $": "n",
    r"\]: $": "",
}
KEEP_S = 60


@pytest.fixture(autouse=True)
def _parts():
    if not shutil.which("micromamba"):
        pytest.skip("Traefik is installed by micromamba")
    if not refused(memory=False):
        with outside():
            ensure_root_system(print)
            ensure_root_system(print, WITH_DOCKER)
            build_archive()


def type_command(stage, line, code=0):
    """Answer its questions as the owner would, who types the password once at most. Return what it has shown."""
    typed = []

    def answer(question):
        typed.append(next(reply for pattern, reply in QUESTIONS.items() if re.search(pattern, question)))
        return typed[-1]

    said = stage.picluster(*shlex.split(line), answers=[("|".join(QUESTIONS), answer)] * 9, code=code, most_s=1_200.0)
    print(f"$ picluster {line}   # {said.took_s:.0f} s\n{said.screen}", flush=True)
    assert typed.count(PASSWORD) <= 1, f"picluster {line} has asked for the password {typed.count(PASSWORD)} times"
    return " ".join(said.screen.split())


def run_on_old_pi(stage, line, source=subprocess.DEVNULL):
    command = [*build_nsenter_prefix(stage.pi(OLD_PI).find_init_pid()), "sh", "-c", f"cd /home/pi && {line}"]
    done = subprocess.run(command, stdin=source, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout.strip()


def list_running(stage):
    return sorted(run_on_old_pi(stage, "docker ps --format '{{.Names}}'").split())


@contextmanager
def serving_nas(stage):
    folder = stage.world.directory / "nas"
    folder.mkdir()
    (folder / "index.html").write_text("nas")
    with stage.world.controller.enter():
        command = [sys.executable, "-m", "http.server", f"--bind={NAS[0]}", str(NAS[1])]
        server = subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        server.kill()
        server.wait()


def boot(stage):
    """The old Pi keeps its card, with a host key of its own. On all three, sudo asks for the password."""
    new(stage)
    for name in ("pi2", "pi3"):
        stage.world.flash(name, read_card_from_secrets(stage.desk / "home.secrets", name))
    stage.world.boot_all()


def live_with_docker(stage, house):
    with build_archive().open("rb") as archive:
        run_on_old_pi(stage, "docker load", archive)
    for name, text in FILES.items():
        file = stage.pi(OLD_PI).host_path_of(f"/home/pi/{name}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    for line in COMMANDS:
        run_on_old_pi(stage, line)
    house.notices_nothing(OLD_ADDRESS, most_s=120.0)
    house.write(OLD_ADDRESS, "spring")


def move_in(stage, house):
    plan = type_command(stage, f"services add --from {OLD_PI} --verbose")
    fates = ("notes.home", "prom.home", "sensor.home", "nas.home", "MQTT_HOST", f"{OLD_ADDRESS}:1883")
    assert [words for words in fates if words not in plan] == []
    report = type_command(stage, "up")
    assert not re.search(rf"✓ ({'|'.join(APPS)}) \D*<1 s", report), "an answer of the proxy was taken for one of the app"
    assert list_unproved(report, APPS) == list_waiting_apps(stage) == []
    assert list_running(stage) == []
    house.notices_nothing(OLD_ADDRESS)
    house.write(WEB, "summer")


def lose_the_old_pi(stage, house):
    copied_s = time.monotonic() + KEEP_S
    for address in ("web", "mqtt"):
        type_command(stage, f"move {address} --to {OLD_PI}")
    for app in APPS:
        type_command(stage, f"services rehearse {app}")
    type_command(stage, "ps")
    assert "✗" not in type_command(stage, "doctor", code=None)
    stage.until(lambda: time.monotonic() > copied_s, "the last words are copied", 2 * KEEP_S)
    stage.world.cut(OLD_PI)
    house.notices_nothing(WEB, most_s=180.0)
    house.write(WEB, "autumn")
    stage.world.plug(OLD_PI)
    stage.world.wait_for_ssh(OLD_PI)
    stage.settled(most_s=240.0)
    assert list_running(stage) == []
    house.notices_nothing(OLD_ADDRESS)


def move_back(stage, house, containers):
    report = type_command(stage, f"services export {' '.join(APPS)} --to {OLD_PI}")
    assert list_unproved(report, APPS) == []
    house.notices_nothing(OLD_ADDRESS)
    assert list_running(stage) == containers
    assert "/home/pi/notes/www" in report
    assert run_on_old_pi(stage, "ls -d notes/www*") == "notes/www", "a read-only mount was replaced"
    assert run_on_old_pi(stage, "stat --format=%U notes/www notes/www/index.html").split() == ["pi", "pi"]


def lose_all_power(stage, house, containers):
    for name in stage.names:
        stage.world.cut(name)
    stage.world.boot_all()
    house.notices_nothing(OLD_ADDRESS, most_s=180.0)
    type_command(stage, "up")
    type_command(stage, "ps", code=None)
    assert [stage.pi(name).run("podman", "ps", "--quiet") for name in stage.names] == ["", "", ""]
    assert list_running(stage) == containers
    house.notices_nothing(OLD_ADDRESS)


@fresh(3, powered=False, world_type=WorldWithDocker, most_s=2_400.0)
def test_the_house_notices_nothing(stage):
    house = House(stage)
    boot(stage)
    with serving_nas(stage), logs_after_a_failure(stage):
        live_with_docker(stage, house)
        containers = list_running(stage)
        move_in(stage, house)
        lose_the_old_pi(stage, house)
        move_back(stage, house, containers)
        lose_all_power(stage, house, containers)
