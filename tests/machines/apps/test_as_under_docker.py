"""Pis play the story of `tests.docker_judge`, and have to answer as Docker does."""

import itertools
import json
import time

import pytest

from picluster.runtime.places import LOGS
from picluster.services.logs.remote.reader import LogFile
from tests.docker_judge import docker, images, story
from tests.docker_judge.expected import expected
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_events, select_mishaps
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused
from tests.own_network import outside

APP = '[apps.{0}]\ncompose = "{0}"\naddress = "web"\nnodes = ["pi1", "pi2"]\nsize = "200 MB"\nrehearse = false\n'
WAITING_S = 240.0


class Pis:
    """All apps have one address, as they have one machine under Docker."""

    def __init__(self, stage):
        (self.owner, self.inventory, self.base), self.stage, self.apps = begin(stage), stage, {}

    def up(self, *apps):
        self.apps |= dict.fromkeys(apps)
        self.inventory.write_text(self.base + "".join(map(APP.format, self.apps)))
        said = self.owner.asks("up --yes", int("fails" in self.apps))
        failed = {line.split()[1] for line in said.splitlines() if line.startswith("✗ ")}
        assert failed == ({"fails-always", "fails-limited", "fails-never"} if "fails" in self.apps else set())

    def stop(self, app):
        self.owner.asks(f"services stop {app}", 0)

    def start(self, app):
        self.owner.asks(f"services start {app}", 0)

    def lines(self):
        return "\n".join(
            entry.text
            for name in self.stage.names
            for file in self.stage.pi(name).host_path_of(LOGS).glob("*.log")
            for entry in LogFile(file, file.stem).read_entries()
        )

    def until(self, condition, what):
        try:
            self.stage.until(lambda: time.sleep(1) or condition(), "the answers", WAITING_S)
        except AssertionError as error:
            raise AssertionError(f"{what()} are missing:\n{self.owner.asks('services')}") from error


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_containers_see_the_same_and_live_the_same(stage):
    pis, registry, layer = Pis(stage), Images(), images.layer()
    for name in images.SETTINGS:
        registry.put(f"{name}:1", layer, images.configuration(name))
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        answers = story.play(pis, stage.desk, f"127.0.0.1:{PORT}")
        wanted = expected(json.loads(docker.ANSWERS.read_text()))
        assert {name: (answers.get(name), wanted.get(name)) for name, _ in {*answers.items()} ^ {*wanted.items()}} == {}
        events = [*itertools.dropwhile(lambda event: event["service"] != "lives-worker", read_events(stage))]
        assert events
        assert select_mishaps(event for event in events if event["service"] == "lives-worker") == [], "it ends on purpose"
        assert [event for event in events if event["kind"] in ("leaving", "released")] == [], "no failure moves the address"


@pytest.mark.machine
@pytest.mark.rare
@pytest.mark.needs("root", "dnsmasq")
def test_docker_still_answers_as_it_was_recorded():
    if refused(memory=False):
        pytest.skip(refused(memory=False))
    with outside():
        assert docker.answers() == json.loads(docker.ANSWERS.read_text())
