"""On which nodes an update is tried, and what the others are told."""

import json
from dataclasses import replace

import pytest

from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, QuorumView, ServiceNodeView, ServiceView
from picluster.errors import ProvisionError
from picluster.inventory.groups import ServiceGroup
from picluster.provision.nodes.pool import NodePool
from picluster.services.updates.node_paths import PROGRAM
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from tests.controller.shells import Answering, Heard, inventory_of

NODES = ("pi1", "pi2", "pi3")
ONCE = Service("home", "home.service", RunMode.ONCE, "web")
EVERYWHERE = replace(ONCE, run=RunMode.EVERYWHERE)
PROVEN, UNDONE = (
    {"result": to_plain(TrialResult(TrialEnding.PROVEN))},
    {"result": to_plain(TrialResult(TrialEnding.UNDONE, "it ended", ("oops",)))},
)


def decided(service, answers, calls, outside=(), agrees=True, undoes=True, **more):
    """pi2 holds the address. `answers` are those of the trials, by node."""
    view = ServiceView("home", service.unit, service.run, "web", (ServiceNodeView("pi2", ServiceState.RUNNING),))
    web = FloatingView("web", "192.0.2.50", NODES, "pi2")
    cluster = ClusterSnapshot("home", "12:00", (), (web,), QuorumView((), (), 0), services=(view,))

    def enter(node):
        def program(line, _root):
            if not line.startswith(PROGRAM[0]):
                return 0, [json.dumps({"ok": True, "status": {"cluster": to_plain(cluster)}})]
            do, _name, *words = line.split()[len(PROGRAM) : -1]
            assert words.pop() == "id=first"
            calls.append(" ".join((node.name, do, *words)))
            answer = PROVEN if "unsaved" in words and undoes else answers[node.name] if do == "try" else {"result": True}
            return 0, [json.dumps({"say": "busy"}), json.dumps(answer)]

        return Answering(program=program)

    ending = UpdateOutcome(("home",), "first", undoes=undoes)
    with NodePool(enter, Heard().prompts()) as pool:
        Rollout(pool, inventory_of(*NODES), "me", pytest.fail, lambda _question: agrees).try_and_conclude(
            ServiceGroup("home", (service,), outside), NODES, ending, rehearses=True, **more
        )
    return ending


@pytest.mark.parametrize(
    ("answer", "follows", "how"), [(PROVEN, False, "new"), (PROVEN, True, "follow"), (UNDONE, False, "old")]
)
def test_the_holder_decides_for_a_service_that_runs_once(answer, follows, how):
    calls = []
    ending = decided(ONCE, {"pi2": answer}, calls, follows=follows)
    assert (calls[0], sorted(calls[1:])) == ("pi2 try rehearse first", [f"pi1 finish {how}", f"pi3 finish {how}"])
    assert ("| oops" in ending.failure) is (answer is UNDONE)


def test_a_service_that_runs_everywhere_stops_at_its_first_failure_and_spares_the_holder():
    calls = []
    ending = decided(EVERYWHERE, {"pi1": PROVEN, "pi3": UNDONE}, calls)
    assert calls == ["pi1 try rehearse first", "pi3 try rehearse", "pi2 finish old"]
    assert "pi1 kept the new version" in ending.failure


def test_without_a_verdict_no_other_node_is_told_anything():
    calls = []
    with pytest.raises(ProvisionError, match="pi2: its address has left"):
        decided(ONCE, {"pi2": {"error": "its address has left"}}, calls)
    assert len(calls) == 1


@pytest.mark.parametrize(
    ("result", "outside", "told"),
    [
        ({}, (), "home was rolled back"),
        ({}, (replace(ONCE, name="database"),), "The data of database was not rolled back"),
        ({"unsaved": ("/srv/films",)}, (), "The data of /srv/films was not rolled back"),
        ({"is_down": True}, (), "reinstalled, but does not work"),
    ],
)
def test_back_as_it_was_is_said_only_if_all_is_back(result, outside, told):
    failure = decided(
        ONCE, {"pi2": {"result": to_plain(TrialResult(TrialEnding.UNDONE, "it ended", **result))}}, [], outside
    ).failure
    assert told in failure
    assert ("was rolled back" in failure) is ("was rolled back" in told)


@pytest.mark.parametrize(("agrees", "last"), [(True, "finish new"), (False, "finish old")])
def test_the_owner_decides_about_data_that_has_no_way_back(agrees, last):
    calls, unsaved = [], {"result": to_plain(TrialResult(TrialEnding.UNSAVED, "no [backup]", unsaved=("/srv/films",)))}
    ending = decided(ONCE, {"pi2": unsaved}, calls, agrees=agrees)
    assert ("pi2 try rehearse unsaved first" in calls, calls[-1].endswith(last)) == (agrees, True)
    assert ("/srv/films on pi2 is too large to copy" in ending.failure) is not agrees
    assert ("--without-backup" in ending.failure) is not agrees


def test_a_rollback_with_data_that_no_node_has_tried_changes_nothing():
    calls = []
    ending = decided(ONCE, {"pi2": {"result": to_plain(TrialResult(TrialEnding.IDLE))}}, calls, follows=True)
    assert (sorted(calls[1:]), ending.updated) == ([f"{node} finish old" for node in NODES], [])
    assert "is unchanged" in ending.failure


# What the other nodes are told, whether the new version is to blame, and how the failure begins.
VERDICTS = {
    TrialEnding.PROVEN: ("new", False, ""),
    TrialEnding.IDLE: ("new", False, ""),
    TrialEnding.REFUSED: ("old", True, "home is unchanged because the new version failed in its rehearsal on pi2"),
    TrialEnding.UNDONE: ("old", True, "home was rolled back on pi2 because the new version failed"),
    TrialEnding.UNSAVED: (
        "old",
        False,
        "home is unchanged because /srv/films on pi2 is too large to copy and has no backup",
    ),
}


@pytest.mark.parametrize("verdict", TrialEnding)
def test_what_follows_from_each_verdict(verdict):
    side, is_undone, failure = VERDICTS[verdict]
    calls, result = [], TrialResult(verdict, "why", unsaved=("/srv/films",) if verdict is TrialEnding.UNSAVED else ())
    ending = decided(ONCE, {"pi2": {"result": to_plain(result)}}, calls, agrees=False)
    assert {f"pi1 finish {side}", f"pi3 finish {side}"} <= set(calls)
    assert (ending.is_undone, ending.failure.partition(": why")[0]) == (is_undone, failure)
    assert set(ending.updated) == set(NODES if side == "new" else ())
