"""Measures the processor time and the memory of this node's services, from their control groups.

Version 2 always counts processor time, also where it is mounted beside version 1 (admin-guide/cgroup-v2.rst). Raspberry Pi
OS counts no memory until it has booted with the controller, so the sizes of the processes are added up then.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.agent.system.service_processes import PARENT, list_processes
from picluster.core.measures import MEGABYTE
from picluster.core.model.services import slice_of
from picluster.core.system.small_files import read_small


class Usage(NamedTuple):
    memory_mb: int
    """Without cached files, which the kernel can drop."""
    cpu_percent: float | None
    """Since the previous measurement. 100 is one core."""


class Hierarchies(NamedTuple):
    """The top folders of this system's control groups. With version 2 alone, they are the same."""

    processes: Path
    cpu: Path
    memory: Path


def find_hierarchies(mounts: Path = Path("/sys/fs/cgroup"), first: Path = Path("/proc/1")) -> Hierarchies:
    """`first` is the folder of the system's first process. In a container, its groups may lie below the mount points."""
    tops = {}
    for line in (first / "cgroup").read_text(encoding="utf-8").splitlines():
        _, controllers, path = line.split(":", 2)
        for controller in controllers.split(","):
            names = (controller.removeprefix("name="),) if controller else ("", "unified")
            for mount in (mounts / name for name in names if (mounts / name / "cgroup.procs").exists()):
                top = mount / path.removesuffix("/init.scope").strip("/")
                tops[controller] = top if top.is_dir() else mount
    processes = tops.get("") or tops.get("name=systemd", mounts)
    return Hierarchies(processes, tops.get("") or tops.get("cpuacct", processes), tops.get("memory", processes))


def locate_group(top: Path, service: str, unit: str) -> tuple[str, bool]:
    """Return the service's group, which may not exist, and whether it is a slice. Only single-instance services have one."""
    group = f"{top}/{PARENT}/{slice_of(service)}"
    return (group, True) if os.access(group, os.F_OK) else (f"{top}/system.slice/{unit}", False)


def parse_counter(lines: bytes, name: bytes) -> int:
    """Return the number that follows `name` in the content of a kernel's file of counters. Raises ValueError."""
    fields = lines.split()
    return int(fields[fields.index(name) + 1])


class UsageMeter:
    def __init__(self, hierarchies: Hierarchies, proc: str = "/proc") -> None:
        self._hierarchies = hierarchies
        self._proc = proc
        self._last_ns = 0
        self._last_cpu_ns: dict[str, int | None] = {}

    def measure(self, now_ns: int, units: Mapping[str, str]) -> dict[str, Usage]:
        """Return the usage of each service that has a process. `units` has the unit of each service."""
        usages = {}
        cpu_ns = {}
        for service, unit in units.items():
            if not (memory_bytes := self._read_memory_bytes(service, unit)):
                continue
            after_ns = cpu_ns[service] = self._read_cpu_ns(service, unit)
            before_ns = self._last_cpu_ns.get(service)
            cpu_percent = None
            if before_ns is not None and after_ns is not None and before_ns <= after_ns:  # a new group counts from 0
                cpu_percent = round(100 * (after_ns - before_ns) / (now_ns - self._last_ns), 1)
            usages[service] = Usage(max(1, round(memory_bytes / MEGABYTE)), cpu_percent)
            os.sched_yield()  # the executor's loop has the same real-time priority, and must not wait for all of this
        self._last_ns = now_ns
        self._last_cpu_ns = cpu_ns
        return usages

    def _read_cpu_ns(self, service: str, unit: str) -> int | None:
        group, _ = locate_group(self._hierarchies.cpu, service, unit)
        with suppress(OSError, ValueError):
            return parse_counter(read_small(f"{group}/cpu.stat"), b"usage_usec") * 1_000
        with suppress(OSError):
            return int(read_small(f"{group}/cpuacct.usage"))
        return None

    def _read_memory_bytes(self, service: str, unit: str) -> int:
        """Return 0 for a service that does not run, although its slice may still own files in memory."""
        group, _ = locate_group(self._hierarchies.memory, service, unit)
        with suppress(OSError, ValueError):
            counters = read_small(f"{group}/memory.stat")
            own, shared = (b"total_rss", b"total_shmem") if b"total_rss" in counters else (b"anon", b"shmem")
            own_bytes = parse_counter(counters, own)
            return own_bytes and own_bytes + parse_counter(counters, shared)
        group, _ = locate_group(self._hierarchies.processes, service, unit)
        return sum(resident - shared for _, resident, shared in list_process_sizes(group, self._proc))


def list_process_sizes(group: str, proc: str) -> Iterator[tuple[int, int, int]]:
    """Yield the ID, the resident bytes, and the shared part of those, of each process in the control group.

    Groups and processes may end meanwhile. A process that is ending has no pages, and is skipped.
    """
    page_bytes = os.sysconf("SC_PAGE_SIZE")
    for pid in list_processes(group):
        with suppress(OSError):
            resident, shared = map(int, read_small(f"{proc}/{pid}/statm").split()[1:3])
            if resident:
                yield pid, resident * page_bytes, shared * page_bytes
