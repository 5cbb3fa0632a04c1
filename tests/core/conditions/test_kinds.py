"""Each kind of condition: what causes it, how bad it is, what the owner reads, and whether planned work waits for it."""

import pytest

from picluster.core.conditions.cluster import conditions, failure_of, of_kind, problems, unsettled
from picluster.core.conditions.condition import Kind
from picluster.core.conditions.reasons import Code, reason
from picluster.core.model.events import Severity
from picluster.core.model.services import Outcome, Rehearsal
from picluster.core.model.snapshot import BackupState, DataView, Health, NodeState
from picluster.core.model.vitals import Vitals
from tests.core.conditions.snapshots import (
    FAILED,
    MISSING,
    NAMES,
    RUNNING,
    SILENT,
    STARTING,
    STOPPED,
    UNWELL,
    cluster,
    everywhere,
    once,
)
from tests.support.tables import cases

INFO, WARNING, BAD = Severity.INFO, Severity.WARNING, Severity.BAD
HEALTHY, DEGRADED, DOWN = Health.HEALTHY, Health.DEGRADED, Health.DOWN
LOG, FULL, BEHIND = "See its log: picluster services logs wiki", (MISSING, Code.CARD_FULL), (MISSING, Code.DATA_ELSEWHERE)
CUT_OFF = {"state": NodeState.NO_QUORUM}
FAILURE = (Rehearsal("wiki", Outcome.FAILED, node="pi2", attempts=2), Rehearsal("wiki", Outcome.PASSED, node="pi1"))


def pi3(**fields):
    return cluster(pi3=fields)


def running(code, *values, **fields):
    return cluster(once((RUNNING, reason(code, *values)), **fields))


def backup(state, **fields):
    return cluster(once(data=DataView(backup=state, **fields)))


# The cluster, the severity of the condition, the health of the cluster, and how the condition's line ends.
KINDS = {
    Kind.NO_MAJORITY: [(cluster(pi2=SILENT, pi3=SILENT), BAD, DOWN, "If they are gone for good: picluster recover")],
    Kind.MAINTENANCE: [
        (pi3(maintenance_s=0), INFO, HEALTHY, "picluster maintenance off"),
        (pi3(maintenance_s=86_400), INFO, HEALTHY, "picluster maintenance off"),
        (cluster(pi2={"maintenance_s": 5}, pi3={"maintenance_s": 86_401}), WARNING, HEALTHY, "picluster maintenance off"),
    ],
    Kind.LINK_BROKEN: [
        (cluster(pi1={"hears": (None, 0, None)}, pi3={"hears": (None, 0, None)}), WARNING, HEALTHY, "reach each other")
    ],
    Kind.NODE_SILENT: [
        (pi3(**SILENT), BAD, DEGRADED, "pi3 does not answer. Check its power and its cable."),
        (pi3(**SILENT, heard_s=20), BAD, DEGRADED, "pi3 has been silent for 20 s. Check its power and its cable."),
    ],
    Kind.NODE_CUT_OFF: [(pi3(**CUT_OFF), BAD, DEGRADED, "pi3 reaches no majority of the voters")],
    Kind.NODE_LEFT: [(pi3(state=NodeState.LEFT), WARNING, DEGRADED, "it was shut down, or its agent was stopped")],
    Kind.NODE_STARTING: [(pi3(state=NodeState.STARTING), INFO, DEGRADED, "pi3 is starting")],
    Kind.NODE_STANDBY: [(pi3(state=NodeState.STANDBY), WARNING, DEGRADED, "To end it: picluster active pi3")],
    Kind.NODE_UNFIT: [(pi3(state=NodeState.DEGRADED, note="no link"), WARNING, DEGRADED, "pi3 is degraded: no link")],
    Kind.NODE_WARNING: [
        (pi3(note="its link loses about 20 % of its packets"), WARNING, DEGRADED, "Check its cable."),
        (pi3(note="web at pi1 does not answer broadcasts"), WARNING, DEGRADED, "broadcasts"),
    ],
    Kind.BOARD: [
        (pi3(vitals=Vitals(temperature_c=81)), WARNING, HEALTHY, "°C"),
        (pi3(vitals=Vitals(temperature_c=86)), BAD, HEALTHY, ")"),
    ],
    Kind.ADDRESS_VACANT: [(cluster(holder=None), BAD, DOWN, "web is down: nobody answers for 192.0.2.50")],
    Kind.ADDRESS_OUTSIDE: [(pi3(note="web lies outside its network 10.0.0.0/24"), BAD, DEGRADED, "run: picluster up")],
    Kind.SERVICE_STOPPED: [(cluster(once(STOPPED, stopped=True)), WARNING, DEGRADED, "picluster services start wiki")],
    Kind.SERVICE_DOWN: [
        (cluster(once(FAILED)), BAD, DEGRADED, LOG),
        (cluster(once(UNWELL, STARTING)), BAD, DEGRADED, LOG),
        (cluster(once(STOPPED), holder=None), BAD, DOWN, "wiki is down: nobody answers for 192.0.2.50"),
        (cluster(once(FULL), holder=None), BAD, DOWN, "Delete files on that card."),
        (cluster(once(BEHIND, BEHIND, None), pi3=SILENT), BAD, DEGRADED, "If pi3 is gone for good: picluster recover"),
        (cluster(once(BEHIND, BEHIND, None), pi3=SILENT, candidates=NAMES[:2]), BAD, DEGRADED, LOG),
        (cluster(once(FAILED, BEHIND, None), pi3=SILENT), BAD, DEGRADED, LOG),
        (cluster(once(None, None, None), pi3=SILENT), BAD, DEGRADED, LOG),
    ],
    Kind.SERVICE_CHANGING: [
        (cluster(once(STARTING)), WARNING, DEGRADED, "starts on pi1"),
        (cluster(once(STARTING, FAILED)), WARNING, DEGRADED, "failed on pi2"),
    ],
    Kind.SERVICE_DEGRADED: [
        (cluster(once(pi3=FAILED)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(pi3=STOPPED)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(STARTING)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(FAILED, address=None)), WARNING, HEALTHY, LOG),
        (cluster(everywhere(UNWELL)), BAD, DEGRADED, LOG),
        (cluster(everywhere(STOPPED)), BAD, DEGRADED, LOG),
    ],
    Kind.SERVICE_WARNING: [
        (running(Code.NEEDED_SIGKILL), WARNING, HEALTHY, LOG),
        (running(Code.DAMAGE_FOUND, "pi2"), WARNING, HEALTHY, "found on pi2. Replace that card or disk soon."),
        (running(Code.HANDOVER, "it moves to pi2"), WARNING, HEALTHY, "wiki: it moves to pi2"),
    ],
    Kind.NODE_NOT_READY: [
        (cluster(once(pi3=None)), INFO, HEALTHY, "pi3 does not report wiki"),
        (cluster(once(pi3=FULL)), INFO, HEALTHY, "Delete files on that card."),
        (cluster(everywhere(pi3=STARTING, address=None)), INFO, HEALTHY, LOG),
    ],
    Kind.OUTDATED: [(cluster(once(pi3=(STOPPED, Code.OUTDATED))), WARNING, DEGRADED, "up to date: picluster up")],
    Kind.ONE_COPY: [
        (running(Code.ONE_COPY), WARNING, HEALTHY, "wiki: one copy of its data"),
        (running(Code.COPY_UNDER_WAY, "pi2", "43 %"), WARNING, HEALTHY, "wiki: pi2 gets one: 43 %"),
    ],
    Kind.NO_SUCCESSOR: [(cluster(successors=()), WARNING, HEALTHY, "web has no successor: no other candidate is ready")],
    Kind.SUCCESSOR_MEMORY: [(cluster(once(memory_mb=301), pi2={"free_memory_mb": 300}), WARNING, HEALTHY, "more memory.")],
    Kind.REHEARSAL_FAILED: [(cluster(once(is_rehearsed=True, rehearsals=FAILURE)), WARNING, HEALTHY, "rehearse wiki")],
    Kind.BACKUP_UNREACHABLE: [(backup(BackupState.FRESH, absent_repository="nas"), WARNING, HEALTHY, "also in [backup].")],
    Kind.BACKUP_FAILED: [(backup(BackupState.FAILED), BAD, HEALTHY, "To see why: picluster backup wiki")],
    Kind.BACKUP_OLD: [
        (backup(BackupState.OLD, backup_age_s=259_200), WARNING, HEALTHY, "3 d old. To make one: picluster backup wiki")
    ],
    Kind.BACKUP_MISSING: [(backup(BackupState.NEVER), INFO, HEALTHY, "no backup yet. To make one: picluster backup wiki")],
    Kind.VOLUME_SPACE: [
        (running(Code.VOLUME_LOW, "pages", 85), WARNING, HEALTHY, "size in [volumes.pages] and run: picluster up"),
        (running(Code.VOLUME_FULL, "pages", app="pages"), BAD, HEALTHY, "size in [apps.pages] and run: picluster up"),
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
    [found] = of_kind(snapshot, kind)
    assert (found.severity, snapshot.health) == (severity, health)
    assert str(found).endswith(end)
    assert (found in unsettled(snapshot)) is (kind.value in AFTER_A_REBOOT)


def test_each_kind_has_a_case():
    assert {kind for kind, rows in KINDS.items() if rows} == set(Kind)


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
    assert conditions(snapshot) == ()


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
    assert [found.kind.value for found in problems(snapshot)] == shown


def test_each_pi_that_is_not_ready_is_waited_for_separately():
    assert [found.nodes for found in unsettled(cluster(once(pi2=FULL, pi3=FULL)))] == [("pi2",), ("pi3",)]


def test_a_failure_is_found_by_the_name_of_the_app_or_of_a_part_and_names_the_part_that_has_a_cause():
    database = once((FAILED, Code.KEEPS_CRASHING), name="db", app="pages")
    snapshot = cluster(once(STOPPED, app="pages"), database, once(name="other"))
    [found] = {failure_of(snapshot, name) for name in ("pages", "wiki", "db")}
    assert str(found) == "db failed on pi1: keeps crashing. See its log: picluster services logs db"
    assert failure_of(snapshot, "other") is None
