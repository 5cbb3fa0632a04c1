"""Services that are stopped, started and restarted by hand: who is asked for what, and when it is done."""

import json
import re
from dataclasses import replace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import QuorumView, ServiceNodeView
from picluster.errors import AccessError, ControlError
from picluster.provision.nodes.pool import NodePool
from picluster.services.orders.control import (
    change_service_state,
    get_service_view,
    list_service_nodes,
    refuse_if_busy,
    restart_together,
)
from tests.controller.shells import Answering, Heard, agents_of, inventory_of
from tests.dashboard.example import SCENES

SCENE = SCENES["services"]
RUNNING, STOPPED, FAILED = ServiceState.RUNNING, ServiceState.STOPPED, ServiceState.FAILED


def home(*states, **changes):
    """The service on pi1, pi2 …"""
    nodes = tuple(ServiceNodeView(f"pi{number}", state) for number, state in enumerate(states, 1))
    return replace(SCENE.services[0], nodes=nodes, **changes)


class Pretended:
    """A cluster in which one thing after the other is seen; the last stays."""

    def __init__(self, *seen):
        self.seen, self.asked = list(seen), []

    def snapshot(self):
        service = self.seen.pop(0) if len(self.seen) > 1 else self.seen[0]
        return replace(SCENE, services=(service,))

    def ask(self, node, request):
        self.asked.append((node, request["do"], request["service"]))


def changed(action, *seen):
    cluster = Pretended(*seen)
    return cluster, change_service_state(agents_of(cluster), action, "home")


def test_a_stop_is_done_when_the_service_has_ended_everywhere():
    ending = home(ServiceState.STOPPING, stopped=True)
    cluster, view = changed(
        "stop", home(RUNNING), home(RUNNING), home(RUNNING, stopped=True), ending, home(STOPPED, stopped=True)
    )
    assert cluster.asked == [(None, "stop-service", "home")]
    assert view == home(STOPPED, stopped=True)


def test_a_stop_of_a_crashing_service_waits_until_its_executor_has_heard_of_it():
    """Until then, the next restart may come while a command works on the data."""
    unheard = home(FAILED, stopped=True)
    assert changed("stop", home(FAILED), unheard, unheard, home(STOPPED, stopped=True))[1] == home(STOPPED, stopped=True)


@pytest.mark.parametrize("end", [RUNNING, FAILED])
def test_a_start_is_done_when_it_runs_or_has_failed(end):
    cluster, view = changed("start", home(STOPPED, stopped=True), home(STOPPED), home(ServiceState.STARTING), home(end))
    assert cluster.asked == [(None, "start-service", "home")]
    assert view == home(end)


def test_a_service_that_runs_everywhere_has_started_when_it_runs_on_all_nodes_that_can():
    first, last = (home(RUNNING, state, ServiceState.MISSING, run=RunMode.EVERYWHERE) for state in (STOPPED, RUNNING))
    assert changed("start", replace(first, stopped=True), first, first, last)[1] == last


def test_several_nodes_restart_one_after_the_other_until_one_fails():
    both = home(RUNNING, RUNNING, RUNNING, run=RunMode.EVERYWHERE, address=None)
    starting, starting_next = home(ServiceState.STARTING, RUNNING, RUNNING), home(RUNNING, ServiceState.STARTING, RUNNING)
    cluster, view = changed("restart", both, both, starting, both, both, starting_next, home(RUNNING, FAILED, RUNNING))
    assert [node for node, _, _ in cluster.asked] == ["pi1", "pi2"]
    assert view.runs_on == ("pi1", "pi3")


class SlowProgram:
    """It runs on three nodes, lets its requests end for 2 s, and takes 10 s to start. Time passes in `pause`."""

    def __init__(self):
        self.now_s, self.holder, self.moves, self.unanswered_s = 0.0, "pi1", 0, 0.0
        self.asked_s = dict.fromkeys(("pi1", "pi2", "pi3"), -1_000.0)
        self.fewest = 3

    def state(self, node):
        since_s = self.now_s - self.asked_s[node]
        if 2 <= since_s < 12:
            return ServiceNodeView(node, ServiceState.STARTING)
        return ServiceNodeView(node, RUNNING, 1_000 if since_s < 2 or since_s >= 1_000 else 0)

    def pause(self, seconds):
        self.now_s += seconds
        answering = [node for node in self.asked_s if self.state(node).state is RUNNING]
        self.unanswered_s += seconds * (self.holder not in answering)
        self.fewest = min(self.fewest, len(answering))

    def snapshot(self):
        service = replace(home(run=RunMode.EVERYWHERE), nodes=tuple(map(self.state, self.asked_s)))
        others = tuple(node for node in self.asked_s if node != self.holder)
        floating = replace(SCENE.addresses[0], name=service.address, holder=self.holder, successors=others)
        return replace(SCENE, services=(service,), addresses=(floating,))

    def ask(self, node, request):
        if request["do"] == "move":
            self.holder, self.moves = request["to"], self.moves + 1
        else:
            self.asked_s[node] = self.now_s


def test_the_address_always_leads_to_a_node_on_which_a_slow_program_answers():
    program = SlowProgram()
    view = change_service_state(agents_of(program, program.pause, lambda: program.now_s), "restart", "home")
    assert (view.runs_on, min(program.asked_s.values())) == (("pi1", "pi2", "pi3"), 0)
    assert (program.unanswered_s, program.fewest, program.moves) == (0, 2, 1)


@pytest.mark.parametrize(("ran_s", "is_quick"), [(60, True), (0, False)])
def test_a_restart_ends_as_soon_as_its_result_cannot_be_an_old_report(ran_s, is_quick):
    before = replace(home(), nodes=(ServiceNodeView("pi1", RUNNING, ran_s),))
    cluster = Pretended(before, before, home(ServiceState.STARTING), home(RUNNING))
    agents = agents_of(cluster)
    change_service_state(agents, "restart", "home")
    assert agents.now_s() < 0.1 if is_quick else agents.now_s() >= 1
    assert len(cluster.seen) == (1 if is_quick else 2)


@pytest.mark.parametrize(("web_state", "asked"), [(RUNNING, ["web", "db"]), (FAILED, []), (STOPPED, [])])
def test_an_app_that_runs_restarts_at_once_and_its_database_stops_last(web_state, asked):
    cluster = Pretended()
    parts = (home(STOPPED, STOPPED, RUNNING, name="db"), home(STOPPED, STOPPED, web_state, name="web"))
    cluster.snapshot = lambda: replace(SCENE, services=parts)
    order = restart_together(agents_of(cluster), ["db", "web"])
    assert (bool(order), cluster.asked) == (bool(asked), [("pi3", "restart-service", name) for name in asked])


def test_what_has_failed_is_restarted_where_it_failed():
    cluster, view = changed("restart", home(STOPPED, FAILED), home(STOPPED, RUNNING))
    assert cluster.asked == [("pi2", "restart-service", "home")]
    assert list_service_nodes(view) == ("pi2",)


@pytest.mark.parametrize("action", ["restart", "start"])
def test_a_service_that_has_failed_on_all_nodes_is_restarted_on_its_holder_too(action):
    before = [home(FAILED, FAILED)] * (2 if action == "start" else 1)
    cluster, view = changed(action, *before, home(STOPPED, ServiceState.STARTING), home(STOPPED, RUNNING))
    assert [node for node, do, _ in cluster.asked if do == "restart-service"] == ["pi1", "pi2"]
    assert view.runs_on == ("pi2",)


@pytest.mark.parametrize(
    ("service", "said"),
    [(home(STOPPED, stopped=True), "picluster services start home"), (home(STOPPED), "is not running on any node")],
)
def test_what_does_not_run_is_not_restarted(service, said):
    with pytest.raises(ControlError, match=said):
        changed("restart", service)


def test_a_service_that_agents_do_not_know_is_named_with_those_that_there_are():
    with pytest.raises(ControlError, match="unknown service hmoe; the cluster has: home, names, photos"):
        get_service_view(SCENE, "hmoe")


def test_the_agent_that_hears_most_is_asked():
    lonely = replace(SCENE, quorum=QuorumView(("pi1", "pi2"), ("pi1",), 2))
    old = replace(SCENE, services=())
    shells = {}

    def enter(node):
        if node.name == "pi3":
            raise AccessError("no route to host")

        def program(line, _root):
            request = json.loads(re.search(r'{"do".*?}', line)[0])
            status = {"cluster": to_plain({"pi1": lonely, "pi4": old}.get(node.name, SCENE))}
            return 0, [json.dumps({"ok": True, **({"status": status} if request["do"] == "status" else {})})]

        return shells.setdefault(node.name, Answering(program=program))

    with NodePool(enter, Heard().prompts()) as pool:
        remote = Cluster(pool, inventory_of("pi4", "pi1", "pi2", "pi3"))
        assert remote.fetch_snapshot() == SCENE
        assert len(shells["pi2"].commands) == 1, "the answer by which it was chosen is not fetched again"
        remote.ask(None, {"do": "stop-service", "service": "home"})
        assert "stop-service" in shells["pi2"].commands[-1]
        with pytest.raises(ControlError, match="no agent responds: pi3: no route"):
            Cluster(pool, inventory_of("pi3")).fetch_snapshot()


def test_no_data_is_replaced_under_a_command_of_a_stopped_service():
    refuse_if_busy(Pretended(home(STOPPED, stopped=True)).snapshot(), ["home"], "")
    with pytest.raises(ControlError, match="a command runs on its data"):
        refuse_if_busy(Pretended(home(ServiceState.STOPPING, stopped=True)).snapshot(), ["home"], "")
