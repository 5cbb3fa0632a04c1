"""The state that the tasks of a volume's sender share (`picluster.volumes.daemon.snapshot_sender`)."""

from __future__ import annotations

import threading
from collections.abc import Collection
from dataclasses import dataclass

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scheduler import Step, Task
from picluster.volumes.rules.progress import Progress
from picluster.volumes.rules.schedule import SlowRounds

STALL_S = 60
"""A stopping service waits this long at most for a transfer that makes no progress."""
NEVER_NS = -(1 << 62)


@dataclass
class PeerCopy:
    """What is known of another node's copy."""

    slow_rounds: SlowRounds
    confirmed_ns: int = NEVER_NS
    """The copy has everything that was written until this time, except in a trial."""
    trial_began_ns: int | None = None
    """When a trial began whose writes the copy lacks. They are sent only after the trial has passed, so that a takeover
    finds the data of the earlier version."""
    snapshot: str = ""
    """The copy's newest snapshot; empty until the first round has succeeded."""
    base: str = ""
    """The copy's newest applied snapshot, on which its spool rests; empty if it has no spool."""
    in_transfer: tuple[str, ...] = ()
    """The snapshot that is being sent, and its parent."""
    progress: Progress | None = None
    due_ns: int = NEVER_NS
    """When the next round is due."""
    started_ns: int = NEVER_NS
    """When the present round started, or the last one."""
    active_ns: int = NEVER_NS
    """When the present round last made progress."""
    finished_round_ns: int = NEVER_NS
    """When the last round started that has ended."""
    problem: str = ""
    """Why the last round failed; empty if it succeeded."""
    failures: int = 0
    vain_snapshots: int = 0
    """How many rounds in a row have failed after they took a snapshot."""
    took_ns: int = 0
    sent_bytes: int = 0


class TurnState:
    """The state of one turn, which begins when a volume is opened on this node."""

    def __init__(self, node: LocalNode, volume: Volume) -> None:
        self._node = node
        self._volume = volume
        self.copies = {peer: PeerCopy(SlowRounds(volume.copy_s)) for peer in volume.nodes if peer != node.name}
        self.changed = threading.Condition()
        """The lock of this state, on which requests wait for its changes."""
        self.tasks: list[Task] = []
        """The tasks that run after each change."""
        self.has_ended = False
        self.is_lease_late = False
        """Whether the lease is late. Nothing is sent or recorded then."""
        self.closed_ns: int | None = None
        """When the volume was closed, or None if it was not."""
        self.round_requested_ns = NEVER_NS
        """Rounds that started before this time do not suffice, since somebody waits for a newer one."""
        self.latest_snapshot = ""

    @property
    def is_open(self) -> bool:
        """Whether the volume is in use: it was not closed, and the turn has not ended."""
        return not self.has_ended and self.closed_ns is None

    def announce_change(self) -> None:
        """Wake all that wait for a change. The caller holds `changed`."""
        self.changed.notify_all()
        for task in self.tasks:
            self._node.scheduler.wake(task)

    def add_task(self, step: Step, *, is_urgent: bool = False) -> None:
        with self.changed:
            self.tasks.append(self._node.scheduler.add(step, is_urgent=is_urgent))

    def has_stalled(self, copy: PeerCopy, since_ns: int) -> bool:
        """Return whether the transfer to a copy has made no progress for `STALL_S`, counted from `since_ns` at the
        earliest."""
        return self._node.now_ns() > max(copy.active_ns, since_ns) + STALL_S * NS_PER_S

    def lacks_long_trial(self, peers: Collection[str]) -> bool:
        """Return whether a takeover by one of these nodes would lose more than `keep`, because of a trial."""
        allowed_ns = self._node.now_ns() - self._volume.copy_s * NS_PER_S
        began_times_ns = (copy.trial_began_ns for peer, copy in self.copies.items() if peer in peers)
        return any(began_ns is not None and began_ns < allowed_ns for began_ns in began_times_ns)

    def compute_expiry_ns(self, copy: PeerCopy) -> int:
        """Return when a copy has to be marked stale, so that the voters know it before the copy lacks more than `keep`."""
        keep_ns = self._volume.copy_s * NS_PER_S
        return copy.confirmed_ns + keep_ns - min(keep_ns // 20, NS_PER_S)
