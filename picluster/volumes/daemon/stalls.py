"""Notices that the storage of a volume hangs or has turned read-only.

Then the node gives way: its note makes the address move, and the copies that were current when the storage last worked stay
current (`picluster.volumes.daemon.current_copies`). Nothing has reached the disk since, so they lack no more than after a
power cut at that moment.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from picluster.errors import VolumeError

TICK_S = 1.0
HANGING_TICKS = 25
"""A worn card pauses for up to ten seconds and goes on. Ticks are counted, not seconds: a replicator that was stopped for a
while knows nothing about that time."""


class Probe(Protocol):
    """A probe of one volume's storage: `picluster.volumes.system.storage_probe`."""

    def is_writable(self) -> bool:
        """Return whether the file system accepts writes. This hangs while it is blocked. Raises OSError or VolumeError if it
        is not mounted."""
        ...

    def is_waiting(self) -> bool:
        """Return whether the device has requests, and has completed none since the last call."""
        ...


class StallDetector:
    """Detects that the storage of one volume hangs or is read-only. Two threads call `tick` and `probe` equally often."""

    def __init__(self, probe: Probe, now_ns: Callable[[], int]) -> None:
        self._probe = probe
        self._now_ns = now_ns
        self._ticks = 0
        """The number of ticks in doubt since the storage last worked."""
        self._is_in_doubt = False
        """Whether a probe has not returned yet, or has found the device stuck."""
        self._worked_ns = now_ns()
        self._is_read_only = False

    @property
    def fault(self) -> str:
        """What is wrong with the storage, such as "hangs"; empty while it works."""
        if self._is_read_only:
            return "has become read-only"
        return "hangs" if self._ticks >= HANGING_TICKS else ""

    @property
    def failed_since_ns(self) -> int | None:
        """When the storage last worked, or None if it has not failed."""
        return self._worked_ns if self.fault else None

    def tick(self) -> None:
        """Count one tick, unless the next probe still waits for its turn, as on an overloaded node. This never blocks."""
        self._ticks += self._is_in_doubt

    def probe(self) -> None:
        """Probe the storage once, and reset the count of ticks unless it is read-only or stuck. This may block.

        The detector remembers whether the storage is read-only, and when it last worked. An error of the probe counts as
        working.
        """
        self._is_in_doubt = True
        try:
            self._is_read_only = not self._probe.is_writable()
            if self._is_read_only or self._probe.is_waiting():
                return
        except (OSError, VolumeError):
            self._is_read_only = False  # the volume's own note tells why it is not mounted
        self._is_in_doubt = False
        self._ticks = 0
        self._worked_ns = self._now_ns()
