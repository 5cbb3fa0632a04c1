"""Follows docs/guides/own-code.md. pi1 has Debian 12, and pi2 has Debian 13. Neither has Podman yet."""

import json
import re
import shutil
import signal
import subprocess
import threading
import urllib.request
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from picluster.lab.booted.hardware import Hardware
from picluster.services.builds.protocol import WORKSHOP
from tests.household import images
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.builds.guestbook import PYTHON, WHEEL, make_wheel, read_block, write_app
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import card_of, fresh
from tests.machines.support.image_server import serving
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo.images import POSTGRES

ADDRESS = "10.77.0.61"
IMAGE = "localhost/guestbook-web:built"
QUESTION = r"\[y/N\]"


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            images.built(POSTGRES)
            images.built(PYTHON)


@contextmanager
def serve_wheel(stage):
    """Yield its URL."""
    folder = stage.world.directory / "wheels-for-pip"
    folder.mkdir()
    (folder / WHEEL).write_bytes(make_wheel())
    with stage.world.controller.enter():
        route = subprocess.run(["ip", "-json", "route", "get", ADDRESS], capture_output=True, check=True)
        address = json.loads(route.stdout)[0]["prefsrc"]
        server = ThreadingHTTPServer((address, 0), partial(SimpleHTTPRequestHandler, directory=folder))
    threading.Thread(target=server.serve_forever).start()
    try:
        yield f"http://{address}:{server.server_port}/{WHEEL}"
    finally:
        server.shutdown()
        server.server_close()


class Developer:
    def __init__(self, stage, owner):
        self.stage, self.asks = stage, owner.asks
        self.folder = stage.desk / "guestbook"

    def edit(self, name, old, new):
        file = self.folder / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def visit(self, path="/"):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://{ADDRESS}:8000{path}"
        with self.stage.world.controller.enter(), suppress(OSError), opener.open(url, timeout=5) as answer:
            return answer.read().decode()
        return ""

    def await_page(self, text):
        self.stage.until(lambda: self.visit() == text, f"the page says {text}", 180.0)

    def read_pins(self):
        return json.loads((self.stage.desk / "home.images.json").read_text())

    def list_builders(self):
        script = f"test -d {WORKSHOP}/contexts && echo yes"
        return [name for name in self.stage.names if self.stage.pi(name).run("sh", "-c", script, check=False)]

    def read_image_ids(self):
        return {self.stage.pi(name).run("readlink", "/var/lib/picluster/images/guestbook-web") for name in ("pi1", "pi2")}

    def list_changes(self):
        return list_planned_changes(self.stage)


def deploy_on_debian_12(stage, developer):
    add, up = (line.removeprefix("picluster ") for line in read_block("picluster services add").splitlines())
    developer.asks(f"{add} --yes --set address={ADDRESS} --set nodes=pi1,pi2", 0)
    assert "is built from" in developer.asks(f"{up} --dry-run", 0)
    assert developer.list_builders() == []
    pi2 = stage.pi("pi2")
    pi2.run("systemd-run", "--unit=busy", "flock", "/run/picluster-build.lock", "sleep", "infinity")
    assert "Successfully installed numerals" in developer.asks(f"{up} --yes --verbose", 0, most_s=600.0)
    pi2.run("systemctl", "stop", "busy")
    developer.await_page("hello ")
    assert (developer.visit("/sign"), developer.list_builders(), len(developer.read_image_ids())) == ("hello I", ["pi1"], 1)


def change_a_line(developer):
    pins = developer.read_pins()
    developer.edit("app.py", '"hello"', '"welcome"')
    assert "STEP" not in developer.asks("up", 0, answers=[(QUESTION, "n")])
    assert developer.read_pins() == pins
    said = developer.asks("up --verbose", 0, answers=[(QUESTION, "y")])
    assert "Using cache" in said
    assert (developer.visit(), len(developer.read_image_ids())) == ("welcome I", 1)
    assert developer.list_changes() == []


def break_and_interrupt_builds(stage, developer):
    pins = developer.read_pins()
    developer.edit("Dockerfile", "CMD", "RUN echo the $((6 * 7))nd line; exit 3\nCMD")
    assert "the 42nd line" in developer.asks("up --yes", 2).partition("could not build")[2]
    developer.edit("Dockerfile", "exit 3", "exec busybox sleep 4321")
    find = "grep -las 'sleep.432[1]' /proc/[0-9]*/cmdline | cut -d/ -f3"
    show = f"for p in $({find}); do cat /proc/$p/cgroup /proc/$p/oom_score_adj; cut -d' ' -f19 /proc/$p/stat; done"
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a run in the background would pass on that it ignores it
    with stage.begun("up", "--yes", "--verbose") as command:
        assert stage.says(command, "the 42nd line")
        limits = stage.pi("pi1").run("sh", "-c", show)
        command.send_signal(signal.SIGINT)
        stage.ended(command)
    assert re.search(r"(?s)/picluster-build-[\d-]+\.scope\n.*1000\n19$", limits), limits
    stage.until(lambda: not stage.pi("pi1").run("sh", "-c", find, check=False), "the build has ended")
    stage.until(lambda: "unfinished" not in stage.pi("pi1").run("ls", WORKSHOP), "it has tidied up")
    assert (developer.read_pins(), developer.visit()) == (pins, "welcome I")
    assert developer.list_builders() == ["pi1"], "the cache has stayed"
    developer.edit("Dockerfile", "RUN echo the $((6 * 7))nd line; exec busybox sleep 4321\n", "")


def pull_the_plug(stage, developer):
    holder = next(name for name in ("pi1", "pi2") if ADDRESS in stage.pi(name).run("ip", "-4", "address"))
    stage.world.cut(holder)
    developer.await_page("welcome I")
    stage.world.boot_all()
    stage.settled("guestbook-web", most_s=240.0)


def deploy_a_crash(developer):
    pin = developer.read_pins()[IMAGE]
    developer.edit("app.py", '"welcome"', "welcome")
    assert "NameError" in developer.asks("up --yes", 1)
    developer.await_page("welcome I")
    assert developer.read_pins()[IMAGE] == pin
    assert developer.list_changes(), "the source still differs from what runs"
    developer.edit("app.py", "= welcome", '= "welcome"')
    assert developer.list_changes() == []


def replace_the_builder_from_a_computer_without_the_image(stage, developer):
    image_ids = developer.read_image_ids()
    shutil.rmtree(stage.desk / ".cache/picluster/containers")
    pins = developer.read_pins()
    (stage.desk / "home.images.json").write_text(json.dumps({key: pins[key] for key in pins if IMAGE not in key}))
    stage.world.cut("pi1")
    developer.await_page("welcome I")
    developer.asks("node replace pi1 --yes")
    stage.world.flash("pi1", card_of(stage, "pi1"))
    stage.world.boot_all()
    developer.asks("up --yes", 0, most_s=600.0)
    assert (developer.list_builders(), developer.read_image_ids()) == ([], image_ids)
    assert developer.read_pins()[IMAGE] == pins[IMAGE]


def build_a_here_document_on_a_newer_base(developer, registry):
    registry.publish(replace(PYTHON, settings={"Entrypoint": [], "Env": ["PATH=/usr/bin", "NEW=1"]}))
    developer.asks("update guestbook", 0)
    assert "newer base" in " ".join(developer.asks("up --dry-run", 0).split())
    developer.edit("Dockerfile", "CMD", 'RUN <<END\nbusybox sed -i "s/welcome/new$NEW/" app.py\nEND\nCMD')
    developer.asks("up --yes", 0, most_s=600.0)
    assert (developer.visit(), developer.list_builders(), len(developer.read_image_ids())) == ("new1 I", ["pi2"], 1)


def recover_without_any_copy_of_the_image(stage, developer):
    developer.asks("backup", 0)
    shutil.rmtree(stage.desk / ".cache/picluster/containers")
    for name in ("pi1", "pi2"):
        stage.world.flash(name, card_of(stage, name))
    stage.world.boot_all()
    hidden = (developer.folder / "Dockerfile").rename(stage.desk / "elsewhere")
    assert "guestbook needs its source" in developer.asks("recover --dry-run")
    hidden.rename(developer.folder / "Dockerfile")
    developer.asks("recover --yes", 0, most_s=600.0)
    developer.await_page("new1 I")


@fresh(3, powered=False, hardware=Hardware(debian=13, releases={"pi1": 12}), most_s=1_800.0)
def test_the_guide_deploys_edits_and_survives_a_power_cut_a_crash_and_a_new_card(stage):
    developer = Developer(stage, begin(stage)[0])
    registry = images.Registry(POSTGRES, PYTHON)
    with serving(registry, stage.world.controller), serve_wheel(stage) as wheel_url, logs_after_a_failure(stage):
        write_app(developer.folder, wheel_url)
        deploy_on_debian_12(stage, developer)
        change_a_line(developer)
        break_and_interrupt_builds(stage, developer)
        pull_the_plug(stage, developer)
        deploy_a_crash(developer)
        replace_the_builder_from_a_computer_without_the_image(stage, developer)
        build_a_here_document_on_a_newer_base(developer, registry)
        recover_without_any_copy_of_the_image(stage, developer)
