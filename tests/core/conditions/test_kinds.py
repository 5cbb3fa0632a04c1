"""Each kind of condition: what causes it, how bad it is, what the owner reads, and whether planned work waits for it."""

import pytest

from picluster.core.conditions.cluster import (
    find_failure_by_name,
    list_cluster_problems,
    list_conditions,
    list_conditions_of_kind,
    list_unsettled_conditions,
)
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.events import Severity
from picluster.core.model.messages import OnlyCopy
from picluster.core.model.services import Exit, Rehearsal, RehearsalOutcome
from picluster.core.model.snapshot import BackupState, DataView, Health, NodeState
from picluster.core.model.vitals import PartFailure, Vitals
from tests.core.conditions.snapshots import (
    FAILED,
    MISSING,
    NAMES,
    RUNNING,
    SILENT,
    STARTING,
    STOPPED,
    UNHEALTHY,
    cluster,
    everywhere,
    once,
)
from tests.support.tables import cases

INFO, WARNING, BAD = Severity.INFO, Severity.WARNING, Severity.BAD
HEALTHY, DEGRADED, DOWN = Health.HEALTHY, Health.DEGRADED, Health.DOWN
LOG, FULL, BEHIND = "See its log: picluster services logs wiki", (MISSING, Code.CARD_FULL), (MISSING, Code.DATA_ELSEWHERE)
CUT_OFF = {"state": NodeState.NO_QUORUM}
FAILURE = (
    Rehearsal("wiki", RehearsalOutcome.FAILED, node="pi2", attempts=2),
    Rehearsal("wiki", RehearsalOutcome.PASSED, node="pi1"),
)


def pi3(**fields):
    return cluster(pi3=fields)


def running(code, *values, **fields):
    return cluster(once((RUNNING, make_reason(code, *values)), **fields))


def backup(state, **fields):
    return cluster(once(data=DataView(backup=state, **fields)))


# The cluster, the severity of the condition, the health of the cluster, and how the condition's line ends.
KINDS = {
    ConditionKind.NO_MAJORITY: [
        (cluster(pi2=SILENT, pi3=SILENT), BAD, DOWN, "If they are permanently lost: picluster recover")
    ],
    ConditionKind.MAINTENANCE: [
        (pi3(maintenance_s=0), INFO, HEALTHY, "picluster maintenance off"),
        (pi3(maintenance_s=86_400), INFO, HEALTHY, "picluster maintenance off"),
        (cluster(pi2={"maintenance_s": 5}, pi3={"maintenance_s": 86_401}), WARNING, HEALTHY, "picluster maintenance off"),
    ],
    ConditionKind.LINK_BROKEN: [
        (cluster(pi1={"hears": (None, 0, None)}, pi3={"hears": (None, 0, None)}), WARNING, HEALTHY, "reach each other")
    ],
    ConditionKind.NODE_SILENT: [
        (pi3(**SILENT), BAD, DEGRADED, "pi3 does not answer. Check its power and network cable."),
        (pi3(**SILENT, heard_s=20), BAD, DEGRADED, "pi3 has been silent for 20 s. Check its power and network cable."),
    ],
    ConditionKind.NODE_CUT_OFF: [(pi3(**CUT_OFF), BAD, DEGRADED, "pi3 cannot reach a majority")],
    ConditionKind.NODE_LEFT: [(pi3(state=NodeState.LEFT), WARNING, DEGRADED, "it was shut down, or its agent was stopped")],
    ConditionKind.NODE_STARTING: [(pi3(state=NodeState.STARTING), INFO, DEGRADED, "pi3 is starting")],
    ConditionKind.NODE_STANDBY: [(pi3(state=NodeState.STANDBY), WARNING, DEGRADED, "To end it: picluster active pi3")],
    ConditionKind.NODE_UNFIT: [
        (pi3(state=NodeState.DEGRADED, note="no link"), WARNING, DEGRADED, "pi3 is degraded: no link")
    ],
    ConditionKind.NODE_WARNING: [
        (pi3(reasons=(make_reason(Code.LINK_LOSSY, 20),)), WARNING, DEGRADED, "Check its cable."),
        (pi3(reasons=(make_reason(Code.NO_BROADCASTS, "web", "pi1"),)), WARNING, DEGRADED, "broadcasts"),
    ],
    ConditionKind.PART_FAILED: [
        (pi3(failed_parts=(PartFailure("LEDs", "no chip"),)), WARNING, HEALTHY, "pi3: LEDs failed: no chip")
    ],
    ConditionKind.BOARD: [
        (pi3(vitals=Vitals(temperature_c=81)), WARNING, HEALTHY, "°C"),
        (pi3(vitals=Vitals(temperature_c=86)), BAD, HEALTHY, ")"),
    ],
    ConditionKind.ADDRESS_VACANT: [(cluster(holder=None), BAD, DOWN, "web is down: no node holds 192.0.2.50")],
    ConditionKind.ADDRESS_OUTSIDE: [
        (pi3(reasons=(make_reason(Code.ADDRESS_OUTSIDE, "web", "10.0.0.0/24"),)), BAD, DEGRADED, "run: picluster up")
    ],
    ConditionKind.SERVICE_STOPPED: [
        (cluster(once(STOPPED, stopped=True)), WARNING, DEGRADED, "picluster services start wiki")
    ],
    ConditionKind.SERVICE_DOWN: [
        (cluster(once(FAILED)), BAD, DEGRADED, LOG),
        (cluster(once(UNHEALTHY, STARTING)), BAD, DEGRADED, LOG),
        (cluster(once(STOPPED), holder=None), BAD, DOWN, "wiki is down: no node holds 192.0.2.50"),
        (cluster(once(FULL), holder=None), BAD, DOWN, "Delete files on that card."),
        (cluster(once(BEHIND, BEHIND, None), pi3=SILENT), BAD, DEGRADED, "If pi3 is permanently lost: picluster recover"),
        (cluster(once(BEHIND, BEHIND, None), pi3=SILENT, candidates=NAMES[:2]), BAD, DEGRADED, LOG),
        (cluster(once(FAILED, BEHIND, None), pi3=SILENT), BAD, DEGRADED, LOG),
        (cluster(once(None, None, None), pi3=SILENT), BAD, DEGRADED, LOG),
    ],
    ConditionKind.SERVICE_CHANGING: [
        (cluster(once(STARTING)), WARNING, DEGRADED, "starting on pi1"),
        (cluster(once(STARTING, FAILED)), WARNING, DEGRADED, "failed on pi2"),
    ],
    ConditionKind.SERVICE_DEGRADED: [
        (cluster(once(pi3=FAILED)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(pi3=STOPPED)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(STARTING)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(FAILED, address=None)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(UNHEALTHY)), BAD, DEGRADED, LOG),
        (cluster(everywhere(STOPPED)), BAD, DEGRADED, LOG),
    ],
    ConditionKind.SERVICE_CRASHED: [
        (cluster(once(last_exit=Exit(3, node="pi1"))), WARNING, HEALTHY, "its last lines: picluster logs wiki --previous")
    ],
    ConditionKind.SERVICE_WARNING: [
        (running(Code.NEEDED_SIGKILL), WARNING, HEALTHY, LOG),
        (running(Code.DAMAGE_FOUND, "pi2"), WARNING, HEALTHY, "found on pi2. Replace that card or disk soon."),
        (running(Code.HANDOVER, "it moves to pi2"), WARNING, HEALTHY, "wiki: it moves to pi2"),
    ],
    ConditionKind.SITE_DOWN: [(cluster(everywhere(down_sites=("http://wiki.home/",))), BAD, DOWN, LOG)],
    ConditionKind.NODE_NOT_READY: [
        (cluster(once(pi3=None)), INFO, HEALTHY, "pi3 does not report wiki"),
        (cluster(once(pi3=FULL)), INFO, HEALTHY, "Delete files on that card."),
        (cluster(everywhere(pi3=STARTING, address=None)), INFO, HEALTHY, LOG),
    ],
    ConditionKind.OUTDATED: [(cluster(once(pi3=(STOPPED, Code.OUTDATED))), WARNING, DEGRADED, "up to date: picluster up")],
    ConditionKind.ONE_COPY: [
        (running(Code.ONE_COPY), WARNING, HEALTHY, "wiki: one copy of its data"),
        (running(Code.COPY_UNDER_WAY, "pi2", "43 %"), WARNING, HEALTHY, "wiki: pi2 gets one: 43 %"),
    ],
    ConditionKind.NO_SUCCESSOR: [
        (cluster(successors=()), WARNING, HEALTHY, "web cannot fail over: no other candidate is ready")
    ],
    ConditionKind.SUCCESSOR_DOUBTED: [
        (cluster(once(pi2=(STOPPED, Code.CARD_DAMAGED))), WARNING, HEALTHY, "on its card, and picluster up can repair it"),
        (cluster(once(pi2=(STOPPED, Code.UNREACHABLE))), WARNING, HEALTHY, "For details: picluster doctor"),
    ],
    ConditionKind.SUCCESSOR_MEMORY: [
        (cluster(once(memory_mb=301), pi2={"free_memory_mb": 300}), WARNING, HEALTHY, "more memory.")
    ],
    ConditionKind.REHEARSAL_FAILED: [
        (cluster(once(is_rehearsed=True, rehearsals=FAILURE)), WARNING, HEALTHY, "rehearse wiki")
    ],
    ConditionKind.BACKUP_UNREACHABLE: [
        (
            backup(BackupState.FRESH, absent_repository="nas"),
            WARNING,
            HEALTHY,
            "a second destination with `also` in [backup].",
        )
    ],
    ConditionKind.BACKUP_FAILED: [(backup(BackupState.FAILED), BAD, DEGRADED, "To see why: picluster backup wiki")],
    ConditionKind.BACKUP_OLD: [
        (backup(BackupState.OLD, backup_age_s=259_200), WARNING, HEALTHY, "3 d old. To make one: picluster backup wiki")
    ],
    ConditionKind.BACKUP_MISSING: [
        (backup(BackupState.NEVER), INFO, HEALTHY, "no backup yet. To make one: picluster backup wiki")
    ],
    ConditionKind.DATA_SET_ASIDE: [
        (pi3(only_copies=(OnlyCopy("wiki", kind),)), severity, HEALTHY, "delete that data: picluster services kept wiki")
        for kind, severity in (("not-copied", WARNING), ("rolled-back", INFO), ("of a later release", INFO))
    ],
    ConditionKind.VOLUME_SPACE: [
        (
            running(Code.LAYER_LARGE, "pages", "pi2", "wiki", "1 GB"),
            WARNING,
            HEALTHY,
            "--force-recreate wiki --delete-layer",
        ),
        (running(Code.VOLUME_LOW, "pages", 85), WARNING, HEALTHY, "size in [volumes.pages] and run: picluster up"),
        (running(Code.VOLUME_FULL, "pages", app="pages"), BAD, DEGRADED, "size in [apps.pages] and run: picluster up"),
    ],
}
AFTER_A_REBOOT = {
    *("no-majority", "node-left", "node-silent", "node-starting", "node-cut-off", "node-unfit"),
    *("address-vacant", "service-down", "service-changing", "node-not-ready", "one-copy"),
}
"""Until these have ended, the next Pi must not be taken away."""


@pytest.mark.parametrize(
    ("kind", "snapshot", "severity", "health", "end"), [(kind, *row) for kind, rows in KINDS.items() for row in rows]
)
def test_a_condition(kind, snapshot, severity, health, end):
    [found] = list_conditions_of_kind(snapshot, kind)
    assert (found.severity, snapshot.health) == (severity, health)
    assert str(found).endswith(end)
    assert (found in list_unsettled_conditions(snapshot)) is (kind.value in AFTER_A_REBOOT)


def test_each_kind_has_a_case():
    assert {kind for kind, rows in KINDS.items() if rows} == set(ConditionKind)


@cases(
    "snapshot",
    {
        "a Pi that is to have no copy": cluster(once(pi3=(MISSING, Code.DATA_ONLY_ON))),
        "a Pi that is no candidate": cluster(once(pi3=None), candidates=NAMES[:2]),
        "just enough memory": cluster(once(memory_mb=300), pi2={"free_memory_mb": 300}),
        "a fresh backup": backup(BackupState.FRESH),
        "no backup is wanted": backup(BackupState.OFF),
        "nothing is known of backups yet": backup(BackupState.UNKNOWN),
    },
)
def test_what_is_no_condition(snapshot):
    assert list_conditions(snapshot) == ()


@cases(
    "snapshot, shown",
    {
        "a dead Pi explains the missing successor": (cluster(once(pi3=None), pi3=SILENT), ["node-silent"]),
        "a service explains its vacant address": (cluster(once(FAILED), holder=None), ["service-down"]),
        "one that runs does not": (cluster(everywhere(), holder=None), ["address-vacant"]),
        "a lost majority explains the rest": (
            cluster(once(STOPPED, None, None), holder=None, pi1=CUT_OFF, pi2=SILENT, pi3=SILENT),
            ["node-silent", "node-silent", "no-majority"],
        ),
        "recover is not proposed if no Pi answers": (
            cluster(holder=None, **dict.fromkeys(NAMES, SILENT)),
            ["node-silent"] * 3,
        ),
        "no heartbeat has come yet": (cluster(holder=None, **{name: {"state": NodeState.STARTING} for name in NAMES}), []),
        "one Pi is cut off": (pi3(**CUT_OFF), ["node-cut-off"]),
        "a stopped service needs no update": (cluster(once((STOPPED, Code.OUTDATED), stopped=True)), ["service-stopped"]),
        "the worst comes first": (cluster(once(FAILED), pi3={"state": NodeState.STANDBY}), ["service-down", "node-standby"]),
    },
)
def test_the_owner_sees_causes_and_not_their_effects(snapshot, shown):
    assert [found.kind.value for found in list_cluster_problems(snapshot)] == shown


def test_each_pi_that_is_not_ready_is_waited_for_separately():
    assert [found.nodes for found in list_unsettled_conditions(cluster(once(pi2=FULL, pi3=FULL)))] == [("pi2",), ("pi3",)]


def test_a_failure_is_found_by_the_name_of_the_app_or_of_a_part_and_names_the_part_that_has_a_cause():
    database = once((FAILED, Code.KEEPS_CRASHING), name="db", app="pages")
    snapshot = cluster(once(STOPPED, app="pages"), database, once(name="other"))
    [found] = {find_failure_by_name(snapshot, name) for name in ("pages", "wiki", "db")}
    assert str(found) == (
        "db failed on pi1: keeps crashing. If a leftover file is the cause, run picluster up --force-recreate pages/db. "
        "See its log: picluster services logs db"
    )
    assert find_failure_by_name(snapshot, "other") is None
