"""When a holder sends a release: at once, and twice more. If it were lost, its successor would wait for a whole lease."""

from __future__ import annotations

from picluster.core.model.messages import Release
from picluster.failover.ballot import NEVER_NS

REPEATS = 2


class Releases:
    """The repetitions of one address's latest release. Idle until it begins."""

    def __init__(self) -> None:
        self.due_ns = NEVER_NS
        self._waiting: list[tuple[int, Release]] = []

    def begin(self, now_ns: int, pause_ns: int, release: Release) -> None:
        """The release has just been sent for the first time."""
        self._waiting = [(now_ns + (k + 1) * pause_ns, release) for k in range(REPEATS)]
        self.due_ns = now_ns + pause_ns

    def end(self) -> None:
        """Another node has the address, or this node kept it."""
        self._waiting.clear()
        self.due_ns = NEVER_NS

    def take_due(self, now_ns: int) -> list[Release]:
        """The repetitions that are due now. Each is returned once."""
        due = [release for due_ns, release in self._waiting if now_ns >= due_ns]
        del self._waiting[: len(due)]
        self.due_ns = self._waiting[0][0] if self._waiting else NEVER_NS
        return due
