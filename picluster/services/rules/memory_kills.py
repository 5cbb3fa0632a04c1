"""Finds out which service has lost a process to the kernel for lack of memory, and why.

An exit code does not tell: 137 is any SIGKILL, and a container outlives its children. The memory controller counts such
kills for each group (admin-guide/cgroup-v2.rst, memory.events). Without it, the kernel has only one count for the whole
board. The victim is then taken to be the largest process that has vanished while that count rose.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field
from typing import NamedTuple

from picluster.core.frozen import frozen_dataclass

LEAST_MB = 32
"""The smallest size of a process that is taken for a victim. Smaller ones come and go all the time."""
UNKNOWN = "the kernel killed a program for lack of memory; `journalctl -k` on the node shows which"


class OomCounts(NamedTuple):
    kills: int = 0
    at_limit: int = 0
    """How often the service's own memory limit was the cause."""


class Process(NamedTuple):
    size_mb: int
    service: str


@frozen_dataclass
class OomSample:
    kills: int
    """The number of kills on the whole board."""
    counts: Mapping[str, OomCounts] = field(default_factory=dict)
    """The counters of each service that has some."""
    processes: Mapping[int, Process] = field(default_factory=dict)
    """The processes of the services without counters, by process ID."""


class MemoryKill(NamedTuple):
    service: str
    """The victim's service, or an empty string if it is not known."""
    reason: str
    text: str


class MemoryKills:
    def __init__(self, first: OomSample) -> None:
        self._second_last = first
        self._last = first
        self._unexplained = 0
        """Kills in the last sample whose victims may not have ended yet."""

    def find_new_kills(self, sample: OomSample) -> list[MemoryKill]:
        """Return the out-of-memory kills since the previous sample, without duplicates, and remember this sample.

        A kill that no service's counter explains is put down to the largest vanished process of at least `LEAST_MB`. If none
        explains it by the next sample, it is returned then, without a service.
        """
        kills = list(self._find_counted_kills(sample))
        new_count = sample.kills - self._last.kills
        unexplained_count = max(0, self._unexplained + new_count - len(kills))
        vanished = [
            process
            for pid, process in self._last.processes.items()
            if pid not in sample.processes and process.size_mb >= LEAST_MB
        ]
        if unexplained_count and vanished:  # only one, since the other processes of a container end with its first
            size_mb, service = max(vanished)
            text = f"the kernel killed a process for lack of memory, most likely one in {service} that used {size_mb} MB"
            kills.append(MemoryKill(service, "inferred", text))
            unexplained_count -= 1
        if unexplained_count > new_count:
            kills.append(MemoryKill("", "unknown", UNKNOWN))
        self._unexplained = min(unexplained_count, new_count)
        self._second_last = self._last
        self._last = sample
        return list(dict.fromkeys(kills))

    def _find_counted_kills(self, sample: OomSample) -> Iterator[MemoryKill]:
        """Yield the out-of-memory kills that the services' own counters show since the previous sample."""
        for service, counts in sample.counts.items():
            # The kernel counts the limit before the kill, so a sample may lie between them.
            if counts.at_limit > self._second_last.counts.get(service, OomCounts()).at_limit:
                kill = MemoryKill(
                    service, "limit", f"{service} reached its memory limit, so the kernel killed one of its processes"
                )
            else:
                kill = MemoryKill(service, "node", f"the Pi ran out of memory, so the kernel killed a process of {service}")
            yield from [kill] * (counts.kills - self._last.counts.get(service, OomCounts()).kills)
