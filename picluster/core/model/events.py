"""Events of an agent, for users and their programs: each with its reason and duration."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass

LAST_SECONDS = "last-seconds"
"""The reason of `DATA_KEPT` for the changes since the last copy, which `keep` allows a power cut to cost."""
SEEN = "seen"
"""The reason of `UPDATE_UNDONE` if the owner was told at the terminal."""
AFTER_KILL = "after-kill"
"""The reason of `SERVICE_UP` for a service that a late lease has killed, and that no other node has taken over."""
PAUSED = "paused"
"""The reason of `SERVICE_DOWN` for a service that is frozen until its lease is renewed."""


class EventKind(enum.Enum):
    STARTED = "started"
    STOPPED = "stopped"
    TOOK = "took"
    """This node holds the address from now on."""
    VACANT = "vacant"
    """No node has held the address for a while, according to the heartbeats received here."""
    LOST = "lost"
    """The lease expired without a renewal; this node has given up the address."""
    RELEASED = "released"
    """This node gave up the address on purpose."""
    LEAVING = "leaving"
    """This node is about to give up the address, and first stops the services that may not run twice."""
    STAYED = "stayed"
    """A planned handover was cancelled, since the next holder could not get all data; the services continue here."""
    RESTORED = "restored"
    """Another program had removed the address during the lease; the agent has added it again."""
    CONFLICT = "conflict"
    """A machine outside the cluster claims the address."""
    HELD = "held"
    """A peer holds the address. All nodes that receive its heartbeats record this, as the peer itself does."""
    SERVICE_UP = "service-up"
    """A service runs on this node from now on, and is healthy."""
    SERVICE_DOWN = "service-down"
    """A service has stopped here, has failed, or is no longer healthy; `reason` is its state."""
    SERVICE_EXITED = "service-exited"
    """A service has crashed here. `reason` is `code-N`, `signal-N`, `out-of-memory` or `unknown`."""
    SERVICE_KILLED = "service-killed"
    """A service did not stop within its `stop_s`, or has lost its lease, and was killed."""
    UPDATED = "updated"
    """A new version of a service has proved to work on this node."""
    UPDATE_UNDONE = "update-undone"
    """A new version of a service has failed on this node, so the old one stays or is back."""
    MAINTENANCE = "maintenance"
    """A user has begun or ended maintenance of this node."""
    DATA_KEPT = "data-kept"
    """This node had data of a volume that the others lack, and has set it aside."""
    LOW_SPACE = "low-space"
    """A volume that is in use here is nearly full, or full."""
    OUT_OF_MEMORY = "out-of-memory"
    """The kernel has killed a process here for lack of memory."""
    DATA_DAMAGED = "data-damaged"
    """A check has found damage in this node's copy of a volume."""
    STORAGE_FAILED = "storage-failed"
    """The storage of a volume hangs here, or has turned read-only."""
    PEER_UP = "peer-up"
    PEER_DOWN = "peer-down"
    PEER_MOVED = "peer-moved"
    """A peer's datagrams come from another address now."""
    TWIN = "twin"
    """Two machines run with the same node name."""
    QUORUM_LOST = "quorum-lost"
    QUORUM_REGAINED = "quorum-regained"
    FITNESS = "fitness"
    RECONFIGURED = "reconfigured"
    IDENTIFYING = "identifying"
    """A user asked this node to identify its board, or ended that."""
    LEASE = "lease"
    """The lease of an address was lengthened for a while, or has its configured length again."""
    FENCING = "fencing"
    """A holder has fallen silent, and this node wants its power switched off. The companion acts on this event."""
    FENCED = "fenced"
    """The power is off, or could not be switched off."""
    POWER = "power"
    """A board's power supply failed: the voltage was too low, or it booted without a shutdown before. Companions record
    it."""
    NOT_COVERED = "not-covered"
    """A protection that this machine lacks."""


class Severity(enum.Enum):
    INFO = "info"
    WARNING = "warning"
    BAD = "bad"


@frozen_dataclass
class Event:
    """One event. `text` is the sentence for users; the other fields are for programs."""

    kind: EventKind
    severity: Severity
    text: str
    address: str = ""
    node: str = ""
    """The other node concerned: the holder before, the successor, the peer."""
    reason: str = ""
    took_ms: float | None = None
    ago_ms: float | None = None
    """How long before this report it happened; None: just now."""
    previous: str = ""
    """The holder before, where `node` is the one that took over."""
    service: str = ""


@frozen_dataclass
class LoggedEvent:
    """An event and when it was, as the time of day in text."""

    clock: str
    event: Event
    uptime_us: int = 0
    """The time of the event, counted from the boot."""
