"""The one table that says how much each reason and each kind of condition matters.

`ps`, `status`, their exit codes, the JSON, the dashboard, the LEDs, notifications and the ranking of successors all read it.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Any, NamedTuple

from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.events import Severity


class Effect(enum.Flag):
    """What follows from a reason or a condition, apart from its severity."""

    NONE = 0
    UNHEALTHY = enum.auto()
    """The service has no check mark although it runs. `ps` exits with 1, and its node's LED shows it."""
    DEGRADED = enum.auto()
    """The cluster is not healthy, and `status` exits with 1."""
    AT_RISK = enum.auto()
    """The dashboard does not say SAFE, even if everything has a successor."""
    DOUBT = enum.auto()
    """The service may fail on that node. The node ranks after those without a doubt, and still tries."""
    OBSTACLE = enum.auto()
    """The service cannot run on that node."""
    NEEDS_OWNER = enum.auto()
    """Waiting does not end it."""
    UNSETTLED = enum.auto()
    """Planned work, such as the next reboot, waits until it has ended."""


class Judgement(NamedTuple):
    severity: Severity
    effects: Effect = Effect.NONE


INFO, WARNING, BAD = Severity
UNHEALTHY, DEGRADED, AT_RISK, DOUBT, OBSTACLE, NEEDS_OWNER, UNSETTLED = Effect
_REMARK = Judgement(INFO)
_WARNING = Judgement(WARNING)
_OBSTACLE = Judgement(WARNING, OBSTACLE)
_LASTING_OBSTACLE = Judgement(WARNING, OBSTACLE | NEEDS_OWNER)
_FAULT = Judgement(BAD, UNHEALTHY | DEGRADED | AT_RISK)

REASONS = {
    Code.OTHER: _WARNING,
    # why a service cannot run on a node, or may not
    Code.NO_DEVICE: _LASTING_OBSTACLE,
    Code.NO_SHARE: _OBSTACLE,
    Code.NO_IMAGE: _LASTING_OBSTACLE,
    Code.PORTS_LEFT: _LASTING_OBSTACLE,
    Code.LOW_MEMORY: _LASTING_OBSTACLE,
    Code.CARD_FULL: _OBSTACLE,
    Code.RUN_FULL: _OBSTACLE,
    Code.CARD_DAMAGED: Judgement(WARNING, DOUBT | NEEDS_OWNER),
    Code.UNREACHABLE: Judgement(WARNING, DOUBT | UNHEALTHY),
    Code.ACCESS_RULES_UNCONFIRMED: _OBSTACLE,
    Code.NO_EXECUTOR: _OBSTACLE,
    Code.OUTDATED: Judgement(WARNING, DEGRADED | AT_RISK),
    Code.UNTRIED: _LASTING_OBSTACLE,
    Code.DATA_ONLY_ON: _LASTING_OBSTACLE,
    Code.DATA_ELSEWHERE: _OBSTACLE,
    Code.NEWEST_DATA_LOST: _OBSTACLE,
    Code.DATA_LOST: _OBSTACLE,
    Code.DATA_MISSING: _LASTING_OBSTACLE,
    Code.DATA_FOREIGN: _LASTING_OBSTACLE,
    Code.DATA_WAITS: _OBSTACLE,
    Code.COPY_UNCHECKED: _OBSTACLE,
    Code.COPY_INCOMPLETE: _OBSTACLE,
    Code.COPY_DAMAGED: _OBSTACLE,
    Code.STORAGE_FAILED: _OBSTACLE,
    Code.VOLUME_REFUSED: _OBSTACLE,
    Code.RESTORE_UNFINISHED: _OBSTACLE,
    Code.RESTORE_AWAITED: _LASTING_OBSTACLE,
    Code.REFILL_UNFINISHED: _OBSTACLE,
    # why it does not run, or not well. Its state decides the rest.
    Code.STOPPED_BY_HAND: _WARNING,
    Code.MAINTAINED: _WARNING,
    Code.ENDED: _WARNING,
    Code.KEEPS_CRASHING: _WARNING,
    Code.LAYER_SUSPECTED: _WARNING,
    Code.PORT_TAKEN: _WARNING,
    Code.RUNS_AGAIN: _WARNING,
    Code.NEEDED_SIGKILL: _WARNING,
    Code.PAUSED: _WARNING,
    Code.LEASE_KILL: _WARNING,
    Code.CHECK_PENDING: _WARNING,
    Code.CHECK_FAILED: _WARNING,
    Code.CHECKS_STOPPED: _WARNING,
    Code.PORT_PENDING: _WARNING,
    Code.QUEUED: _WARNING,
    Code.AWAITS_UNIT: _WARNING,
    Code.AWAITS_MEMORY: _WARNING,
    Code.AWAITS_SHARE: _WARNING,
    # what to know while it runs
    Code.WORK_DONE: _REMARK,
    Code.ENDS_EARLY: _WARNING,
    Code.MOVED_IN_VAIN: _WARNING,
    Code.HANDOVER: _WARNING,
    Code.NOT_CHECKED: _WARNING,
    Code.PORT_SILENT: Judgement(WARNING, UNHEALTHY),
    Code.SHARE_SILENT: Judgement(WARNING, UNHEALTHY),
    Code.SITE_DOWN: _REMARK,  # the reverse proxy only reports it, and the service behind the site has the condition
    Code.USES_DEVICE: _REMARK,
    Code.ONE_COPY: Judgement(WARNING, UNSETTLED),
    Code.COPY_UNDER_WAY: Judgement(WARNING, UNSETTLED),
    Code.TRIAL_NOT_COPIED: Judgement(WARNING, AT_RISK | UNSETTLED),
    Code.VOLUME_LOW: _WARNING,
    Code.VOLUME_FULL: _FAULT,
    Code.LAYER_LARGE: _WARNING,
    Code.DAMAGE_FOUND: Judgement(WARNING, UNHEALTHY),
    Code.FRESH_LAYER: _WARNING,
    Code.LAYER_NOT_KEPT: _WARNING,
    Code.LAYER_SKIPPED: _WARNING,
    Code.CERTIFICATE_AWAITED: _WARNING,
    Code.CERTIFICATE_UNSAVED: _FAULT,
    Code.CERTIFICATE_MISSING: _FAULT,
    Code.CERTIFICATE_NOT_RENEWED: _WARNING,
    # what is wrong with a node. The kind of its condition decides the rest.
    Code.CANNOT_HOLD: _WARNING,
    Code.LINK_LOSSY: _WARNING,
    Code.NO_BROADCASTS: _WARNING,
    Code.ADDRESS_OUTSIDE: _WARNING,
    Code.ON_WIFI: _WARNING,
    Code.READING: _WARNING,
    Code.NO_GATE: _WARNING,
    Code.DATAGRAMS_DROPPED: _WARNING,
    # why nothing would take over
    Code.LAST_MAJORITY: _WARNING,
    Code.REHEARSAL_FAILED: Judgement(WARNING, DOUBT),
}

KINDS = {
    ConditionKind.NO_MAJORITY: Judgement(BAD, DEGRADED | UNSETTLED),
    ConditionKind.MAINTENANCE: _REMARK,
    ConditionKind.LINK_BROKEN: _WARNING,
    ConditionKind.NODE_SILENT: Judgement(BAD, DEGRADED | UNSETTLED),
    ConditionKind.NODE_CUT_OFF: Judgement(BAD, DEGRADED | UNSETTLED),
    ConditionKind.NODE_LEFT: Judgement(WARNING, DEGRADED | UNSETTLED),
    ConditionKind.NODE_STARTING: Judgement(INFO, DEGRADED | UNSETTLED),
    ConditionKind.NODE_STANDBY: Judgement(WARNING, DEGRADED),
    ConditionKind.NODE_UNFIT: Judgement(WARNING, DEGRADED | UNSETTLED),
    ConditionKind.NODE_WARNING: Judgement(WARNING, DEGRADED),
    ConditionKind.BOARD: _WARNING,
    ConditionKind.PART_FAILED: _WARNING,
    ConditionKind.BACKUP_UNREACHABLE: _WARNING,
    ConditionKind.ADDRESS_VACANT: Judgement(BAD, DEGRADED | UNSETTLED),
    ConditionKind.ADDRESS_OUTSIDE: Judgement(BAD, DEGRADED | AT_RISK),
    ConditionKind.SERVICE_STOPPED: Judgement(WARNING, DEGRADED),
    ConditionKind.SERVICE_DOWN: Judgement(BAD, DEGRADED | UNSETTLED),
    ConditionKind.SERVICE_CHANGING: Judgement(WARNING, DEGRADED | UNSETTLED),
    ConditionKind.SERVICE_DEGRADED: _WARNING,
    ConditionKind.SERVICE_CRASHED: _WARNING,
    ConditionKind.SITE_DOWN: Judgement(BAD, DEGRADED),
    ConditionKind.NODE_NOT_READY: Judgement(INFO, UNSETTLED),
    ConditionKind.OUTDATED: REASONS[Code.OUTDATED],
    ConditionKind.NO_SUCCESSOR: _WARNING,
    ConditionKind.SUCCESSOR_DOUBTED: Judgement(WARNING, AT_RISK),
    ConditionKind.SUCCESSOR_MEMORY: _WARNING,
    ConditionKind.REHEARSAL_FAILED: REASONS[Code.REHEARSAL_FAILED],
    ConditionKind.BACKUP_FAILED: Judgement(BAD, DEGRADED | AT_RISK),
    ConditionKind.BACKUP_OLD: _WARNING,
    ConditionKind.BACKUP_MISSING: _REMARK,
    ConditionKind.DATA_SET_ASIDE: _REMARK,
}
"""The other kinds list reasons of a running service, and are judged by those."""

SEVERE_KINDS = {
    ConditionKind.MAINTENANCE: _WARNING,  # it seems forgotten
    ConditionKind.DATA_SET_ASIDE: _WARNING,  # no command of the owner has named these changes
    ConditionKind.BOARD: Judgement(BAD),  # a bad reading. Readings change no exit code.
    ConditionKind.SERVICE_DEGRADED: Judgement(BAD, DEGRADED),  # on the node that clients reach
}
"""The kinds that also have a severe form."""


def judge_reasons(reasons: Iterable[Reason]) -> Judgement:
    """Return the highest severity of the reasons, with the effects of all."""
    severity = INFO
    effects = Effect.NONE
    for reason in reasons:
        judgement = REASONS[reason.code]
        severity = pick_worst(severity, judgement.severity)
        effects |= judgement.effects
    return Judgement(severity, effects)


def pick_worst(*severities: Severity) -> Severity:
    return max(severities, key=(INFO, WARNING, BAD).index)


def judge_kind(kind: ConditionKind, reasons: Iterable[Reason] = (), *, is_severe: bool = False) -> Judgement:
    if is_severe:
        return SEVERE_KINDS[kind]
    return KINDS.get(kind) or judge_reasons(reasons)


def judge_condition(condition: Condition) -> Judgement:
    severe = SEVERE_KINDS.get(condition.kind)
    return severe if severe and severe.severity is condition.severity else judge_kind(condition.kind, condition.reasons)


def make_condition(
    kind: ConditionKind,
    subject: str,
    text: str,
    advice: str = "",
    command: str = "",
    *,
    reasons: tuple[Reason, ...] = (),
    is_severe: bool = False,
    **fields: Any,
) -> Condition:
    """Create a condition with the severity that the table gives it. `fields` are its other fields."""
    severity = judge_kind(kind, reasons, is_severe=is_severe).severity
    return Condition(kind, severity, subject, text, advice, command, reasons=reasons, **fields)
