"""One thing that is wrong in a cluster, as a frozen value. `picluster.core.conditions.cluster` finds them."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from picluster.core.conditions.reasons import Reason, Reasoned
from picluster.core.model.events import Severity


class Kind(enum.Enum):
    """The values are public: they are in JSON and in metrics."""

    NO_MAJORITY = "no-majority"
    MAINTENANCE = "maintenance"
    LINK_BROKEN = "link-broken"
    # the subject is a node
    NODE_SILENT = "node-silent"
    NODE_CUT_OFF = "node-cut-off"
    NODE_LEFT = "node-left"
    NODE_STARTING = "node-starting"
    NODE_STANDBY = "node-standby"
    NODE_UNFIT = "node-unfit"
    NODE_WARNING = "node-warning"
    BOARD = "board"
    BACKUP_UNREACHABLE = "backup-unreachable"
    # an address
    ADDRESS_VACANT = "address-vacant"
    ADDRESS_OUTSIDE = "address-outside"
    # an app, or a service that is part of none
    SERVICE_STOPPED = "service-stopped"
    SERVICE_DOWN = "service-down"
    SERVICE_CHANGING = "service-changing"
    """It runs nowhere, but starts or stops."""
    SERVICE_DEGRADED = "service-degraded"
    """It runs, but has failed on another node, or is missing on one of those on which it should run."""
    SERVICE_WARNING = "service-warning"
    NODE_NOT_READY = "node-not-ready"
    """One node could not run it, or does not report it. That may be as intended."""
    OUTDATED = "outdated"
    ONE_COPY = "one-copy"
    NO_SUCCESSOR = "no-successor"
    SUCCESSOR_MEMORY = "successor-memory"
    REHEARSAL_FAILED = "rehearsal-failed"
    BACKUP_FAILED = "backup-failed"
    BACKUP_OLD = "backup-old"
    BACKUP_MISSING = "backup-missing"
    # a volume
    VOLUME_SPACE = "volume-space"


@dataclass(frozen=True, slots=True)
class Condition(Reasoned):
    kind: Kind
    severity: Severity
    """INFO: it may be as intended, and matters to programs that wait."""
    subject: str
    text: str
    advice: str = ""
    """The cure in words; with a command, the words that lead to it."""
    command: str = ""
    since_s: float | None = None
    """How long it has lasted; None: no node knows."""
    reasons: tuple[Reason, ...] = ()
    services: tuple[str, ...] = ()
    """Those that it concerns."""
    nodes: tuple[str, ...] = ()
    """Where it is."""
    explained: bool = False
    """Whether another condition is its cause, and says enough."""

    @property
    def key(self) -> tuple[Kind, str, tuple[str, ...]]:
        """The same for as long as it lasts."""
        return self.kind, self.subject, self.nodes if self.kind in (Kind.NODE_NOT_READY, Kind.LINK_BROKEN) else ()

    @property
    def cure(self) -> str:
        return ": ".join(filter(None, (self.advice, self.command)))

    def __str__(self) -> str:
        """Without a full stop after a command, which people copy."""
        return f"{self.text}. {self.cure}{'' if self.command else '.'}" if self.cure else self.text
