"""Reports the memory that services use on this node, and how much it has free."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import MemoryUse
from picluster.core.measures import MEGABYTE
from picluster.core.model.services import slice_of
from picluster.errors import ControlError

PERIOD_S = 30.0


def report_memory(services: Sequence[str], watch: AgentClient) -> None:
    """Tell the agent every 30 seconds how much memory is free and how much the services use, until the companion stops."""
    while not watch.ended:
        with suppress(ControlError):
            watch.ask(measure_memory_use(services))
        watch.rest(PERIOD_S)


def measure_memory_use(services: Sequence[str], root: Path = Path("/")) -> MemoryUse:
    """Return the node's free memory and the use of these services. They must be single-instance, so that each has a slice.

    `root` is the directory below which proc and sys are read.
    """
    free_kb = _read_counters(root / "proc/meminfo")["MemAvailable:"]
    return MemoryUse(free_kb * 1_024 // MEGABYTE, tuple(_measure_services(services, root / "sys/fs/cgroup/picluster.slice")))


def _measure_services(services: Sequence[str], groups: Path) -> Iterator[str]:
    """Yield `NAME=MB` for each service that uses memory, without cached files, which the kernel can drop.

    Nothing is yielded if the kernel counts no memory (admin-guide/cgroup-v2.rst). `groups` is the cgroup directory that
    contains the services' slices.
    """
    for service in services:
        with suppress(OSError):
            counters = _read_counters(groups / slice_of(service) / "memory.stat")
            if used_mb := round((counters["anon"] + counters["shmem"]) / MEGABYTE):
                yield f"{service}={used_mb}"


def _read_counters(file: Path) -> dict[str, int]:
    """Read a file with lines `NAME NUMBER`, such as /proc/meminfo, into a dictionary."""
    return {fields[0]: int(fields[1]) for fields in map(str.split, file.read_text(encoding="ascii").splitlines())}
