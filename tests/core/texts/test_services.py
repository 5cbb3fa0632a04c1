"""What is said of services: where they run, why there, and what would happen if that node died."""

from dataclasses import replace

import pytest

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.service_health import is_well
from picluster.core.conditions.services import judge_service_severity
from picluster.core.conditions.volume_status import build_damage_reason
from picluster.core.model.events import Severity
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import NodeState, QuorumView, ServiceNodeView, ServiceView
from picluster.core.texts.services import describe_place, describe_reason, describe_successor
from picluster.dashboard.status_text import render_overview
from tests.dashboard.example import SCENES
from tests.support.notes import reasons_in

SCENE = SCENES["services"]
HOME, NAMES, PHOTOS = SCENE.services


def on(node, state, note="", for_s=60):
    return ServiceNodeView(node, state, for_s, reasons=reasons_in(note))


def once(*nodes):
    return replace(HOME, nodes=nodes)


@pytest.mark.parametrize(
    ("service", "verdict", "words"),
    [
        (HOME, Severity.INFO, "runs on pi3, up 2 min"),
        (NAMES, Severity.WARNING, "runs on pi2, up 3 d; unhealthy on pi4: no answer for router.lan"),
        (PHOTOS, Severity.WARNING, "stopped by hand"),
        (replace(PHOTOS, nodes=(on("pi1", ServiceState.STOPPING),)), Severity.WARNING, "stopped by hand, stopping on pi1"),
        (
            once(on("pi1", ServiceState.RUNNING, "one copy of its data")),
            Severity.INFO,
            "runs on pi1, up 60 s; one copy of its data",
        ),
        (once(on("pi1", ServiceState.STARTING), on("pi2", ServiceState.STOPPED)), Severity.WARNING, "starting on pi1"),
        (once(on("pi1", ServiceState.FAILED, "exit 1")), Severity.BAD, "failed on pi1: exit 1"),
        (once(on("pi1", ServiceState.UNHEALTHY, "no answer")), Severity.BAD, "unhealthy on pi1: no answer"),
        (once(on("pi1", ServiceState.MISSING, "no /dev/x")), Severity.BAD, "runs nowhere: pi1 has no /dev/x"),
        (once(on("pi1", ServiceState.STOPPED)), Severity.BAD, "runs nowhere"),
        (once(), Severity.BAD, "runs nowhere: no node reports it"),
        (
            replace(NAMES, nodes=(on("pi1", ServiceState.RUNNING), on("pi2", ServiceState.RUNNING, for_s=5))),
            *(Severity.INFO, "runs on pi1 and pi2, up 5 s"),
        ),
    ],
)
def test_each_state_in_words(service, verdict, words):
    assert (judge_service_severity(service, SCENE), describe_place(service)) == (verdict, words)


def test_why_it_runs_there():
    assert describe_reason(SCENE, HOME) == "web moved to pi3 2 min ago because pi1 fell silent"
    assert describe_reason(SCENE, NAMES) == "dns is held by pi2"
    nobody = replace(SCENE, addresses=tuple(replace(one, holder=None) for one in SCENE.addresses))
    assert describe_reason(nobody, HOME) == "no node holds its address web"
    assert (describe_reason(SCENE, PHOTOS), describe_successor(SCENE, PHOTOS), describe_successor(nobody, HOME)) == (
        "",
        "",
        "",
    )


def successors(*names):
    return replace(SCENE, addresses=(replace(SCENE.addresses[0], successors=names),))


def test_who_would_take_over():
    assert describe_successor(SCENE, HOME) == "pi1 takes over"
    standby = replace(successors("pi2"), nodes=(replace(SCENE.nodes[0], state=NodeState.STANDBY), *SCENE.nodes[1:]))
    assert describe_successor(standby, HOME) == "nobody: pi1 is on standby; pi2 has no /dev/ttyUSB0"
    assert describe_successor(replace(SCENE, quorum=QuorumView(("pi2", "pi3"), ("pi2", "pi3"), 2)), HOME) == (
        "nobody: too few Pis would be left for a majority"
    )


def test_an_app_has_no_successor_where_its_database_cannot_run():
    running = on("pi3", ServiceState.RUNNING)
    database = replace(HOME, name="db", nodes=(running, on("pi1", ServiceState.MISSING, "its data is only on pi3")))
    scene = replace(SCENE, addresses=(replace(SCENE.addresses[0], successors=("pi1",), candidates=("pi1", "pi3")),))
    assert (
        describe_successor(replace(scene, services=(HOME, database)), HOME)
        == "nobody: db cannot follow: its data is only on pi3"
    )
    assert describe_successor(replace(scene, services=(HOME, replace(database, stopped=True))), HOME) == "pi1 takes over"


def test_a_service_whose_card_has_returned_damaged_data_is_not_called_healthy():
    assert not is_well(once(on("pi1", ServiceState.RUNNING, str(build_damage_reason(["pi2"])))))


def test_a_node_in_maintenance_starts_no_service_that_comes_to_it():
    nodes = tuple(replace(node, maintenance_s=5) for node in SCENE.nodes)
    assert describe_successor(replace(SCENE, nodes=nodes), HOME) == "nobody: pi1 is in maintenance"
    stopped = ServiceNodeView("pi1", ServiceState.STOPPED, 5, reasons=reasons_in("stopped, and in maintenance"))
    assert describe_place(replace(HOME, nodes=(stopped,))) == "runs nowhere: pi1: stopped, and in maintenance"


def test_a_service_without_an_address_goes_on_where_else_it_runs():
    alone = ServiceView("exporter", "exporter.service", RunMode.EVERYWHERE, None, (on("pi1", ServiceState.RUNNING),))
    assert describe_successor(SCENE, alone) == "nobody: it runs on no other node"
    more = replace(alone, nodes=(*alone.nodes, on("pi2", ServiceState.RUNNING), on("pi3", ServiceState.RUNNING)))
    assert describe_successor(SCENE, more) == "pi2 and pi3 go on"


def read_status(snapshot):
    return " ".join(render_overview(snapshot).split())


def test_maintenance_says_where_and_for_how_long():
    one, *others = SCENE.nodes
    some = replace(SCENE, nodes=(replace(one, maintenance_s=7_200), *others))
    assert list_conditions_of_kind(some, ConditionKind.MAINTENANCE)[0].text == "pi1 has been in maintenance for 2 h"
    every = replace(SCENE, nodes=tuple(replace(node, maintenance_s=90) for node in SCENE.nodes))
    [condition] = list_conditions_of_kind(every, ConditionKind.MAINTENANCE)
    assert condition.text == "all nodes have been in maintenance for 90 s"


def test_a_cluster_is_degraded_by_a_service_and_says_which():
    assert "unhealthy on pi4: no answer for router.lan. See its log: picluster services logs names" in read_status(SCENE)
    copied = once(on("pi1", ServiceState.RUNNING, "one copy of its data"))
    assert "home cannot fail over: one copy of its data" in read_status(replace(SCENE, services=(copied,)))
