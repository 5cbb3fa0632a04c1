"""Reports the memory that services use on this node, and how much it has free."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import MemoryUse
from picluster.core.model.services import slice_of
from picluster.core.units import MEGABYTE
from picluster.errors import ControlError

PERIOD_S = 30.0


def report_memory(services: Sequence[str], watch: AgentClient) -> None:
    """Until the companion stops."""
    while not watch.ended:
        with suppress(ControlError):
            watch.ask(memory_use(services))
        watch.rest(PERIOD_S)


def memory_use(services: Sequence[str], root: Path = Path("/")) -> MemoryUse:
    """`services` run once, so each has a slice."""
    free_kb = _numbers(root / "proc/meminfo")["MemAvailable:"]
    return MemoryUse(free_kb * 1_024 // MEGABYTE, tuple(_used(services, root / "sys/fs/cgroup/picluster.slice")))


def _used(services: Sequence[str], groups: Path) -> Iterator[str]:
    """Without cached files, which the kernel can drop. Nothing if it counts no memory (admin-guide/cgroup-v2.rst)."""
    for service in services:
        with suppress(OSError):
            found = _numbers(groups / slice_of(service) / "memory.stat")
            if used_mb := round((found["anon"] + found["shmem"]) / MEGABYTE):
                yield f"{service}={used_mb}"


def _numbers(file: Path) -> dict[str, int]:
    return {words[0]: int(words[1]) for words in map(str.split, file.read_text(encoding="ascii").splitlines())}
