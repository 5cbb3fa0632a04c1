"""Of which service the kernel has killed a process for lack of memory, and why.

An exit code does not tell: 137 is any SIGKILL, and a container outlives its children. The memory controller counts such
kills for each group (admin-guide/cgroup-v2.rst, memory.events). Without it, the kernel has only one count for the whole
board. The victim is then taken to be the largest process that has vanished while that count rose.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

LEAST_MB = 32
"""Smaller processes come and go all the time."""
UNKNOWN = "the kernel killed a program for lack of memory; `journalctl -k` on the node names it"


class Counts(NamedTuple):
    kills: int = 0
    at_limit: int = 0
    """How often its own limit was the cause."""


class Process(NamedTuple):
    size_mb: int
    service: str


@dataclass(frozen=True, slots=True)
class Sample:
    kills: int
    """On the whole board."""
    counts: Mapping[str, Counts] = field(default_factory=dict)
    """By service."""
    processes: Mapping[int, Process] = field(default_factory=dict)
    """Those of the services without counts, by their number."""


class MemoryKill(NamedTuple):
    service: str
    """Empty if it is not known."""
    reason: str
    text: str


class MemoryKills:
    def __init__(self, first: Sample) -> None:
        self._older = first
        self._last = first
        self._unexplained = 0
        """Kills in the last sample whose victims may not have ended yet."""

    def since_last(self, sample: Sample) -> list[MemoryKill]:
        found = list(self._counted(sample))
        fresh = sample.kills - self._last.kills
        left = max(0, self._unexplained + fresh - len(found))
        gone = [one for pid, one in self._last.processes.items() if pid not in sample.processes and one.size_mb >= LEAST_MB]
        if left and gone:  # only one, since the other processes of a container end with its first
            size_mb, service = max(gone)
            text = f"the kernel killed a process for lack of memory, most likely one of {service} that used {size_mb} MB"
            found.append(MemoryKill(service, "inferred", text))
            left -= 1
        if left > fresh:
            found.append(MemoryKill("", "unknown", UNKNOWN))
        self._unexplained = min(left, fresh)
        self._older = self._last
        self._last = sample
        return list(dict.fromkeys(found))

    def _counted(self, sample: Sample) -> Iterator[MemoryKill]:
        for service, counts in sample.counts.items():
            # The kernel counts the limit before the kill, so a sample may lie between them.
            if counts.at_limit > self._older.counts.get(service, Counts()).at_limit:
                kill = MemoryKill(
                    service, "limit", f"{service} reached its memory limit, so the kernel killed a process of it"
                )
            else:
                kill = MemoryKill(service, "node", f"the Pi ran out of memory, so the kernel killed a process of {service}")
            yield from [kill] * (counts.kills - self._last.counts.get(service, Counts()).kills)
