"""A service that runs on every node changes on one after the other, with the real node program."""

import json
from dataclasses import replace

import pytest

from picluster.controller.plan.report import State
from picluster.core.model.inventory import Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import Check, CheckKind, RunMode, Service, ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.provision.facts import AgentFact
from picluster.services.install.service_resources import EverywhereUnit, ServiceFile
from tests.controller.plan.test_up import NAMES, Small, Stage, states

pytestmark = pytest.mark.slow

LATER_S = -9.0
"""How long ago a check was passed that has still to come."""
CHECK = Check(CheckKind.TCP, ("53",), every_s=0)
NAMES_SERVICE = Service("names", "dnsmasq.service", RunMode.EVERYWHERE, None, check=CHECK, start_s=0)
CONFIGURATION = "/etc/dnsmasq.conf"


def resources(text):
    file = ServiceFile("services", CONFIGURATION, text.encode(), unit=NAMES_SERVICE.unit, everywhere=True)
    return [file, EverywhereUnit("services", NAMES_SERVICE.unit, (), (file,))]


class ServicesStage(Stage):
    """dnsmasq runs on all nodes. It answers its check wherever its configuration is not `broken`."""

    def __init__(self, directory):
        super().__init__(directory)
        self.inventory = self.status.inventory = replace(self.inventory, services=(NAMES_SERVICE,))
        self.seen = []
        """What was there on all nodes whenever an agent was asked."""
        for node in self.nodes.values():
            node.unit(NAMES_SERVICE.unit, enabled="enabled", active="active")

    def texts(self):
        files = (node.at(CONFIGURATION) for node in self.nodes.values())
        return [file.read_text() if file.exists() else "" for file in files]

    def program(self, name, line):
        if "agent.sock" not in line:
            return super().program(name, line)
        self.seen.append(self.texts())
        nodes = tuple(NodeView(one, Role.MEMBER, True, NodeState.READY) for one in NAMES)
        broken = dict(zip(NAMES, (text == "broken" for text in self.texts()), strict=True))
        there = (
            ServiceNodeView(one, ServiceState.UNHEALTHY if broken[one] else ServiceState.RUNNING, 9, "no answer", LATER_S)
            for one in NAMES
        )
        service = ServiceView("names", NAMES_SERVICE.unit, NAMES_SERVICE.run, None, tuple(there))
        addresses = (FloatingView("web", "192.0.2.50", NAMES, "pi1"),)
        snapshot = ClusterSnapshot("home", "12:00", nodes, addresses, QuorumView(NAMES, NAMES, 2), services=(service,))
        return 0, [json.dumps({"ok": True, "status": {"cluster": to_plain(snapshot)}})]

    def change(self, text):
        running = {name: AgentFact("0.2.0", name, "home", 1, "") for name in NAMES}
        return self.run(blueprint=Small(resources(text), agents=running))


@pytest.fixture
def stage(tmp_path):
    return ServicesStage(tmp_path)


def test_a_changed_file_comes_to_one_node_after_the_other_the_holder_last(stage):
    assert states(stage.change("first")) == [State.CHANGED] * 3
    stage.seen.clear()
    report = stage.change("second")
    assert (states(report), report.exit_code) == ([State.CHANGED] * 3, 0)
    between = [list(texts) for texts in dict.fromkeys(map(tuple, stage.seen))]
    assert between == [["first"] * 3, ["first", "second", "first"], ["first", "second", "second"], ["second"] * 3]


def test_where_it_does_not_come_back_the_others_keep_the_old_file(stage):
    stage.change("first")
    report = stage.change("broken")
    assert stage.texts() == ["first", "broken", "first"]
    assert [one.text for one in report.nodes] == [
        "left unchanged: pi2 did not recover",
        "names is not healthy after its restart: unhealthy on pi2: no answer. See picluster services logs names",
        "left unchanged: pi2 did not recover",
    ]
    again = stage.change("broken")
    assert stage.texts() == ["first", "broken", "first"], "another run breaks no more"
    assert again.nodes[0].text.startswith("left unchanged: names with its new files: unhealthy on pi2: no answer")
    assert states(stage.change("third")) == [State.CHANGED] * 3
    assert stage.texts() == ["third"] * 3
