"""One list says what is wrong, how badly, since when, and what fixes it."""

import json
from dataclasses import replace
from itertools import product

import pytest

from picluster.core.conditions.cluster import (
    build_status_json,
    list_cluster_problems,
    list_conditions,
    list_conditions_of_kind,
    list_unsettled_conditions,
)
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code, Reason, encode_copy_age, make_reason
from picluster.core.conditions.services import judge_service_severity
from picluster.core.conditions.successors import predict_service_succession
from picluster.core.conditions.survival import judge_survival
from picluster.core.conditions.workloads import list_workloads
from picluster.core.model.events import Severity
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import Health, NodeState, QuorumView, ServiceNodeView
from picluster.inventory import load
from picluster.inventory.commands.check import describe_inventory
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.metrics import build_cluster_metrics
from tests.dashboard.example import SCENES

SAFE = SCENES["house"]
PHOTOS = next(service for service in SAFE.services if service.name == "photos")
SUCCESSOR = predict_service_succession(SAFE, PHOTOS).successor
FAILED, MISSING = ServiceState.FAILED, ServiceState.MISSING


def photos(name="photos", app="", **states):
    """It runs on pi3, unless `states` has other states and reasons."""
    reports = {report.node: report for report in PHOTOS.nodes}
    reports |= {node: ServiceNodeView(node, state, 40, reasons=tuple(why)) for node, (state, *why) in states.items()}
    return replace(PHOTOS, name=name, app=app, nodes=tuple(reports.values()))


def house(*services):
    return replace(SAFE, services=(*(service for service in SAFE.services if service is not PHOTOS), *services))


def without(snapshot, *dead):
    nodes = tuple(
        replace(node, state=NodeState.SILENT, heard_s=60.0) if node.name in dead else node for node in snapshot.nodes
    )
    services = tuple(
        replace(service, nodes=tuple(report for report in service.nodes if report.node not in dead))
        for service in snapshot.services
    )
    alive = tuple(voter for voter in snapshot.quorum.voters if voter not in dead)
    return replace(snapshot, nodes=nodes, services=services, quorum=QuorumView(snapshot.quorum.voters, alive, 2))


def test_a_healthy_cluster_has_none():
    assert list_conditions(SAFE) == ()
    assert list_conditions(house(photos(pi3=(ServiceState.RUNNING, Reason(Code.WORK_DONE))))) == ()


LONG_NAME = "pi4-with-a-name-that-never-seems-to-end"
CAUSES = {
    "healthy": (Health.HEALTHY, set()),
    "house": (Health.HEALTHY, set()),
    "house-cut": (Health.DEGRADED, {(ConditionKind.NODE_SILENT, "pi2")}),
    "silent": (Health.DEGRADED, {(ConditionKind.NODE_SILENT, "pi1")}),
    "standby": (Health.DEGRADED, {(ConditionKind.NODE_STANDBY, "pi1")}),
    "partition": (
        Health.DEGRADED,
        {(ConditionKind.NODE_CUT_OFF, "pi1"), (ConditionKind.NODE_CUT_OFF, "pi2"), (ConditionKind.NODE_UNFIT, "pi4")},
    ),
    "services": (Health.DEGRADED, {(ConditionKind.SERVICE_STOPPED, "photos")}),
    "ten": (Health.DEGRADED, {(ConditionKind.NODE_SILENT, LONG_NAME), (ConditionKind.NODE_STANDBY, "pi9")}),
    "twenty": (Health.DEGRADED, {(ConditionKind.NODE_SILENT, LONG_NAME), (ConditionKind.NODE_STANDBY, "pi19")}),
    "no-quorum": (
        Health.DOWN,
        {(ConditionKind.NO_MAJORITY, ""), (ConditionKind.ADDRESS_VACANT, "web"), (ConditionKind.ADDRESS_VACANT, "dns")},
    ),
    "starting": (Health.DOWN, {(ConditionKind.NODE_STARTING, "pi1"), (ConditionKind.ADDRESS_VACANT, "web")}),
}


@pytest.mark.parametrize("scene", SCENES)
def test_a_cluster_that_is_not_healthy_has_a_condition_that_says_why(scene):
    health, causes = CAUSES[scene]
    assert SCENES[scene].health is health
    assert causes <= {(found.kind, found.subject) for found in list_conditions(SCENES[scene])}


def test_a_cluster_is_not_healthy_while_a_service_fails_its_clients_on_the_holder():
    def health(failed):
        states = {node: (FAILED if node == failed else ServiceState.RUNNING,) for node in ("pi1", "pi2", "pi3")}
        return house(replace(photos(**states), run=RunMode.EVERYWHERE)).health

    assert (health("pi3"), health("pi2")) == (Health.DEGRADED, Health.HEALTHY)


def health_by_conditions(cluster):
    kinds = {condition.kind for condition in list_conditions(cluster)}
    if kinds & {ConditionKind.NO_MAJORITY, ConditionKind.ADDRESS_VACANT}:
        return Health.DOWN
    degrading = {kind for kind in ConditionKind if kind.name.startswith("NODE_")} - {ConditionKind.NODE_NOT_READY}
    degrading |= {
        ConditionKind.ADDRESS_OUTSIDE,
        ConditionKind.SERVICE_STOPPED,
        ConditionKind.SERVICE_CHANGING,
        ConditionKind.SERVICE_DOWN,
        ConditionKind.OUTDATED,
    }
    fails_clients = any(
        condition.severity is Severity.BAD for condition in list_conditions_of_kind(cluster, ConditionKind.SERVICE_DEGRADED)
    )
    return Health.DEGRADED if kinds & degrading or fails_clients else Health.HEALTHY


def test_health_agrees_with_the_conditions_of_any_node():
    outside = [(make_reason(Code.ADDRESS_OUTSIDE, name, "10.0.0.0/8"),) for name in (PHOTOS.address, "unknown")]
    for state, reasons in product(NodeState, [(), (make_reason(Code.LINK_LOSSY, 9),), *outside]):
        cluster = replace(SAFE, nodes=(replace(SAFE.nodes[0], state=state, reasons=reasons), *SAFE.nodes[1:]))
        assert cluster.health is health_by_conditions(cluster), (state, reasons)


@pytest.mark.slow
@pytest.mark.parametrize("changes", [{}, {"stopped": True}, {"is_side_part": True}, {"run": RunMode.EVERYWHERE}])
def test_health_agrees_with_the_conditions_of_any_part_of_an_app(changes):
    for elsewhere, on_holder, reasons in product(ServiceState, ServiceState, [(), (Reason(Code.OUTDATED),)]):
        part = replace(photos("album-ml", "album", pi2=(elsewhere, *reasons), pi3=(on_holder,)), **changes)
        cluster = house(photos("album-web", "album"), part)
        assert cluster.health is health_by_conditions(cluster), (elsewhere, on_holder, reasons)


def test_exit_codes_agree_with_the_conditions():
    for first, second, dead in product(ServiceState, ServiceState, [(), ("pi1",), ("pi1", "pi2")]):
        cluster = without(house(photos(pi2=(first,), pi3=(second,))), *dead)
        kinds = {found.kind for found in list_conditions(cluster)}
        assert (cluster.health is Health.DOWN) == bool(kinds & {ConditionKind.NO_MAJORITY, ConditionKind.ADDRESS_VACANT})
        is_bad = any(found.severity is Severity.BAD for found in list_conditions(cluster))
        assert (cluster.health is Health.HEALTHY) != (is_bad or ConditionKind.SERVICE_CHANGING in kinds)
        down = [found for found in list_conditions_of_kind(cluster, ConditionKind.SERVICE_DOWN) if found.subject == "photos"]
        assert (judge_service_severity(cluster.services[-1], cluster) is Severity.BAD) == bool(down), (first, second, dead)


@pytest.mark.parametrize("state", [ServiceState.RUNNING, ServiceState.STARTING])
def test_an_app_has_no_successor_on_which_its_database_cannot_run(state):
    no_copy = (MISSING, make_reason(Code.DATA_ONLY_ON, "pi3"))
    app = house(photos("web", "album"), photos("db", "album", pi1=no_copy, pi2=no_copy, pi3=(state,)))
    [found] = list_conditions_of_kind(app, ConditionKind.NO_SUCCESSOR)
    assert str(found) == "album cannot fail over: its data is only on pi3"
    assert not predict_service_succession(app, app.services[-2]).successor


def test_an_app_is_down_once_with_the_cause_and_the_command_that_shows_more():
    database = photos("db", "album", pi3=(FAILED, Reason(Code.KEEPS_CRASHING)))
    [found] = list_cluster_problems(house(photos("web", "album", pi3=(ServiceState.STARTING,)), database))
    assert (found.kind, found.severity, found.subject, found.since_s) == (
        ConditionKind.SERVICE_DOWN,
        Severity.BAD,
        "album",
        40,
    )
    assert str(found) == (
        "db failed on pi3: keeps crashing. If a leftover file is the cause, run picluster up --force-recreate album/db. "
        "See its log: picluster services logs db"
    )


def test_a_node_that_has_missed_an_update_is_never_safe():
    [other] = {"pi1", "pi2"} - {SUCCESSOR}
    for node in (SUCCESSOR, other):
        cluster = house(photos(**{node: (ServiceState.STOPPED, Reason(Code.OUTDATED))}))
        assert (judge_survival(cluster).word, cluster.health) == ("AT RISK", Health.DEGRADED)
        assert (
            str(list_cluster_problems(cluster)[0])
            == f"photos: {node} has missed an update. To bring it up to date: picluster up"
        )
        assert predict_service_succession(cluster, cluster.services[-1]).successor == (
            "" if node == SUCCESSOR else SUCCESSOR
        )


@pytest.mark.parametrize(
    ("first", "second", "told"),
    [
        (encode_copy_age(71), encode_copy_age(301), "pi1 received its last copy 80 s ago"),
        (encode_copy_age(None), encode_copy_age(301), "pi2 received its last copy 6 min ago"),
        ((), encode_copy_age(7_200, is_by_wall_clock=True), "pi2 received its last copy 2 h ago, if its clock is right"),
        ((), encode_copy_age(-50, is_by_wall_clock=True), "pi2 has an older copy, of unknown age"),
    ],
)
def test_the_youngest_older_copy_is_offered_only_while_the_newest_is_away(first, second, told):
    pi1, pi2 = ((MISSING, make_reason(Code.DATA_ELSEWHERE, "pi3", "photos", *age)) for age in (first, second))
    cluster = house(photos(pi1=pi1, pi2=pi2, pi3=(MISSING, Reason(Code.NO_IMAGE))))
    assert not [condition for condition in list_cluster_problems(cluster) if "accept" in condition.command]
    down = list_conditions_of_kind(without(cluster, "pi3"), ConditionKind.SERVICE_DOWN)[-1]
    assert down.advice.startswith(f"{told}. Bring pi3 back, or ")
    assert down.command == "picluster services accept photos"


def test_recover_is_the_fix_where_the_majority_or_the_newest_copy_is_gone():
    [lost] = list_conditions_of_kind(without(SAFE, "pi1", "pi2"), ConditionKind.NO_MAJORITY)
    assert (str(lost), lost.since_s) == (
        "No majority without pi1 and pi2. If they are permanently lost: picluster recover",
        60,
    )
    behind = (MISSING, make_reason(Code.DATA_ELSEWHERE, "pi3"))
    [down] = list_conditions_of_kind(without(house(photos(pi1=behind, pi2=behind)), "pi3"), ConditionKind.SERVICE_DOWN)[-1:]
    assert str(down) == "photos runs nowhere: its newest data is on pi3. If pi3 is permanently lost: picluster recover"
    gone = (MISSING, make_reason(Code.DATA_LOST, "photos"))
    assert list_cluster_problems(house(photos(pi1=gone, pi2=gone, pi3=gone)))[0].command == "picluster recover"


def test_an_unfinished_restore_names_its_fix():
    [found] = list_cluster_problems(house(photos(pi3=(MISSING, Reason(Code.RESTORE_UNFINISHED)))))
    assert str(found) == "photos runs nowhere: pi3: its restore was interrupted. To finish it: picluster restore photos"


def test_one_copy_is_named_once_also_beside_a_dead_pi():
    alone = house(photos(pi3=(ServiceState.RUNNING, Reason(Code.ONE_COPY))))
    for cluster in (alone, without(alone, "pi1")):
        assert sum(bool(found.find_reason(Code.ONE_COPY)) for found in list_cluster_problems(cluster)) == 1
    assert [found.kind for found in list_unsettled_conditions(alone)] == [ConditionKind.ONE_COPY]


def test_an_address_outside_the_network_is_not_healthy():
    reasons = (make_reason(Code.ADDRESS_OUTSIDE, PHOTOS.address, "10.0.0.0/24"),)
    moved = replace(SAFE, nodes=tuple(replace(node, reasons=reasons) for node in SAFE.nodes))
    [found] = list_cluster_problems(moved)
    assert (found.kind, moved.health, judge_survival(moved).word) == (
        ConditionKind.ADDRESS_OUTSIDE,
        Health.DEGRADED,
        "AT RISK",
    )
    assert "lies outside the network of pi1, pi2 and pi3, 10.0.0.0/24" in found.text


def test_json_and_metrics_have_the_list():
    cluster = house(photos(pi3=(MISSING, make_reason(Code.NO_DEVICE, "/dev/ttyUSB0"))))
    first = json.loads(json.dumps(build_status_json(cluster)))["conditions"][0]
    assert (first["kind"], first["reasons"]) == ("service-down", [{"code": "no-device", "values": ["/dev/ttyUSB0"]}])
    [family] = (family for family in build_cluster_metrics(cluster, MoveCounters()) if family.name == "picluster_condition")
    assert family.samples[0][0][1:] == (("kind", "service-down"), ("subject", "photos"), ("severity", "bad"))


def test_check_promises_no_takeover_to_a_service_with_one_node():
    text = """
        cluster.name = "home"
        nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
        addresses.db.address = "192.0.2.54"
        volumes.db.nodes = ["pi1"]
        services.db = { unit = "postgresql", address = "db", volumes = ["db"] }
    """
    said = describe_inventory(load(text, "home.toml"))
    assert "only on pi1" in said
    assert "starts elsewhere" not in said
    assert said.splitlines()[-1].startswith("! db does not survive a dead Pi")


@pytest.mark.slow
@pytest.mark.parametrize("run", RunMode)
def test_the_row_of_a_service_agrees_with_its_conditions_in_all_states(run):
    for states in product(ServiceState, repeat=3):
        if run is RunMode.ONCE and ServiceState.RUNNING in states[:2]:
            continue  # only on the holder, which is pi3
        service = replace(photos(**{f"pi{number}": (state,) for number, state in enumerate(states, 1)}), run=run)
        cluster = house(service)
        [row] = (row for row in list_workloads(cluster) if row.name == "photos")
        levels = {found.severity for found in list_cluster_problems(cluster)}
        assert (row.severity is Severity.BAD) == (Severity.BAD in levels), states
        assert row.severity is Severity.INFO or levels, states
        assert bool(row.hindrance) <= bool(list_conditions_of_kind(cluster, ConditionKind.NO_SUCCESSOR)), states
