"""One thing that is wrong in a cluster, as a frozen value. `picluster.core.conditions.cluster` finds them."""

from __future__ import annotations

import enum

from picluster.core.conditions.reasons import HasReasons, Reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity


class ConditionKind(enum.Enum):
    """The kinds of things that can be wrong. The values are public: they are in JSON and in metrics."""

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
    PART_FAILED = "part-failed"
    """A part of its companion, such as the LEDs."""
    BACKUP_UNREACHABLE = "backup-unreachable"
    # the subject is an address
    ADDRESS_VACANT = "address-vacant"
    ADDRESS_OUTSIDE = "address-outside"
    # the subject is an app, or a service that is part of none
    SERVICE_STOPPED = "service-stopped"
    SERVICE_DOWN = "service-down"
    SERVICE_CHANGING = "service-changing"
    """The service runs nowhere, but is starting or stopping."""
    SERVICE_DEGRADED = "service-degraded"
    """The service runs, but has failed on another node, or is missing on a node on which it should run."""
    SERVICE_CRASHED = "service-crashed"
    """The service has crashed in the last minutes, and may be running again."""
    SERVICE_WARNING = "service-warning"
    SITE_DOWN = "site-down"
    """The reverse proxy at the sites' address has no working backend for a site of the service, or is silent."""
    NODE_NOT_READY = "node-not-ready"
    """One node could not run the service, or does not report it. That may be as intended."""
    OUTDATED = "outdated"
    ONE_COPY = "one-copy"
    NO_SUCCESSOR = "no-successor"
    SUCCESSOR_DOUBTED = "successor-doubted"
    """A node would take the service over, but it may fail there."""
    SUCCESSOR_MEMORY = "successor-memory"
    REHEARSAL_FAILED = "rehearsal-failed"
    BACKUP_FAILED = "backup-failed"
    BACKUP_OLD = "backup-old"
    BACKUP_MISSING = "backup-missing"
    DATA_SET_ASIDE = "data-set-aside"
    """A node keeps data that exists nowhere else, until the owner deletes it."""
    # the subject is a volume
    VOLUME_SPACE = "volume-space"


@frozen_dataclass
class Condition(HasReasons):
    """One thing that is wrong in a cluster, with its fix."""

    kind: ConditionKind
    severity: Severity
    """A condition with INFO may be as intended, and matters only to programs that wait."""
    subject: str
    """The name of the node, address, app or volume. It is empty for the whole cluster."""
    text: str
    advice: str = ""
    """The fix in words; with a command, the words that lead to it."""
    command: str = ""
    since_s: float | None = None
    """How long the condition has lasted, or None if no node knows."""
    reasons: tuple[Reason, ...] = ()
    services: tuple[str, ...] = ()
    """The names of the affected services."""
    nodes: tuple[str, ...] = ()
    """The names of the affected nodes."""
    explained: bool = False
    """Whether another condition is its cause, and says enough."""

    @property
    def key(self) -> tuple[ConditionKind, str, tuple[str, ...]]:
        """An identity that stays equal across snapshots for as long as the condition lasts."""
        return (
            self.kind,
            self.subject,
            self.nodes if self.kind in (ConditionKind.NODE_NOT_READY, ConditionKind.LINK_BROKEN) else (),
        )

    @property
    def fix(self) -> str:
        """The advice and its command as one text, which is empty if there is neither."""
        return ": ".join(filter(None, (self.advice, self.command)))

    def __str__(self) -> str:
        """Return the problem and its fix. No full stop follows a command, since people copy it."""
        return f"{self.text}. {self.fix}{'' if self.command else '.'}" if self.fix else self.text
