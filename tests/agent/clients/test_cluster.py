"""Work on one node after the other, under a program that runs on all nodes and takes 10 s to start."""

import json
import shlex
from dataclasses import replace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.core.model.status import read_status
from picluster.errors import ControlError
from picluster.provision.nodes.pool import NodePool
from tests.controller.shells import Answering, Heard, Status, inventory_of

NAMES = Service("names", "names.service", RunMode.EVERYWHERE, "web")
INVENTORY = replace(inventory_of("pi1", "pi2", "pi3"), services=(NAMES,))
START_S = 10


class Pis:
    """Time passes in pauses. `unanswered` has the restarts of the program on the holder of its address."""

    def __init__(self):
        self.status, self.now_s, self.can_reload = Status(INVENTORY, "pi1"), 0.0, "no"
        self.started_s = dict.fromkeys(INVENTORY.node_names, -100.0)
        self.failing, self.moves, self.unanswered, self.fewest = set(), [], [], 3

    def cluster(self, pool):
        return Cluster(pool, INVENTORY, self.pause, now_s=lambda: self.now_s)

    def pause(self, seconds):
        self.now_s += seconds

    def state(self, name):
        if self.now_s < self.started_s[name] + START_S:
            return ServiceState.STARTING
        return ServiceState.FAILED if name in self.failing and self.started_s[name] >= 0 else ServiceState.RUNNING

    def reboot(self, node, _shell):
        self.started_s[node.name] = self.now_s
        self.fewest = min(self.fewest, sum(self.state(name) is ServiceState.RUNNING for name in self.started_s))
        if self.state(self.status.holder) is not ServiceState.RUNNING:
            self.unanswered.append(node.name)

    def open(self, node):
        def program(line, _root):
            if "CanReload" in line:
                return 0, [f"CanReload={self.can_reload}"]
            return self._answer(node.name, json.loads(shlex.split(line)[-1]))

        return Answering(program=program)

    def _answer(self, name, request):
        if name not in self.status.running:
            return self.status.of(name)
        if request["do"] == "move":
            self.status.holder = request["to"]
            self.moves.append(request["to"])
        snapshot = read_status(json.loads(self.status.of(name)[1][0])["status"]).cluster
        reports = tuple(ServiceNodeView(other, self.state(other)) for other in self.started_s)
        web = replace(snapshot.addresses[0], successors=tuple(sorted({*self.started_s} - {self.status.holder})))
        snapshot = replace(snapshot, addresses=(web,), services=(ServiceView("names", "", NAMES.run, "web", reports),))
        return 0, [json.dumps({"ok": True, "status": {"node": name, "cluster": to_plain(snapshot)}})]


@pytest.fixture
def pis():
    return Pis()


@pytest.fixture
def cluster(pis):
    with NodePool(pis.open, Heard().prompts()) as pool:
        yield pis.cluster(pool)


def test_the_address_leaves_first_and_the_next_node_begins_when_the_last_one_answers(pis, cluster):
    outcomes = cluster.run_one_by_one(INVENTORY.nodes, pis.reboot, 60.0, "")
    assert [name for name, outcome in outcomes.items() if outcome.ok] == ["pi2", "pi3", "pi1"]
    assert (pis.unanswered, pis.fewest, pis.moves) == ([], 2, ["pi2"])


def test_a_program_that_does_not_come_back_keeps_running_on_the_other_nodes(pis, cluster):
    pis.failing.add("pi2")
    assert [str(outcome.failure) for outcome in cluster.run_one_by_one(INVENTORY.nodes, pis.reboot, 60.0, "").values()] == [
        "names has not recovered: failed on pi2. See picluster services logs names",
        *["left unchanged: pi2 did not recover"] * 2,
    ]


def test_the_address_waits_for_a_successor_that_is_starting_and_avoids_nodes_that_go_down_too(pis, cluster):
    pis.started_s["pi3"] = 0.0
    with cluster.drain_node("pi1", going=["pi1", "pi2"]):
        assert (pis.moves, pis.state("pi3")) == (["pi3"], ServiceState.RUNNING)


@pytest.mark.parametrize(("can_reload", "moves"), [("yes", []), ("no", ["pi2"])])
def test_the_address_leaves_before_a_reload_only_if_that_is_a_restart(pis, cluster, can_reload, moves):
    pis.can_reload = can_reload
    with cluster.guard_restart("pi1", [], reloaded=[NAMES]):
        assert pis.moves == moves


def test_another_agent_is_asked_if_the_first_one_stops(pis, cluster):
    assert cluster.fetch_status().node == "pi1"
    pis.status.running.discard("pi1")
    assert cluster.fetch_status().node == "pi2"
    with pytest.raises(ControlError, match="pi1: its agent does not answer"):
        cluster.wait(lambda _snapshot: True, 2.0, "pi1")
