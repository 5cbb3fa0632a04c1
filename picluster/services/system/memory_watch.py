"""Tells the agent what the services use, and when the kernel has killed a process of one for lack of memory
(`picluster.services.rules.memory_kills`).

It is a thread of the executor, since the companion may not see other users' processes.

Use is measured by control groups. Version 2 always counts processor time, also where it is mounted beside version 1
(admin-guide/cgroup-v2.rst). Raspberry Pi OS counts no memory until it has booted with the controller, so the sizes of the
processes are added up then.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from picluster.agent.system.service_processes import PARENT, list_processes
from picluster.core.measures import MEGABYTE
from picluster.core.model.services import slice_of
from picluster.core.system.board_reset import is_own_kernel
from picluster.core.system.request_client import RequestClient
from picluster.core.system.small_files import read_small
from picluster.errors import ControlError
from picluster.services.rules.memory_kills import MemoryKill, MemoryKills, OomCounts, OomSample, Process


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


def _locate_group(top: Path, service: str, unit: str) -> tuple[str, bool]:
    """Return the service's group, which may not exist, and whether it is a slice. Only single-instance services have one."""
    group = f"{top}/{PARENT}/{slice_of(service)}"
    return (group, True) if os.access(group, os.F_OK) else (f"{top}/system.slice/{unit}", False)


def _parse_counter(lines: bytes, name: bytes) -> int:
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
        group, _ = _locate_group(self._hierarchies.cpu, service, unit)
        with suppress(OSError, ValueError):
            return _parse_counter(read_small(f"{group}/cpu.stat"), b"usage_usec") * 1_000
        with suppress(OSError):
            return int(read_small(f"{group}/cpuacct.usage"))
        return None

    def _read_memory_bytes(self, service: str, unit: str) -> int:
        """Return 0 for a service that does not run, although its slice may still own files in memory."""
        group, _ = _locate_group(self._hierarchies.memory, service, unit)
        with suppress(OSError, ValueError):
            counters = read_small(f"{group}/memory.stat")
            own, shared = (b"total_rss", b"total_shmem") if b"total_rss" in counters else (b"anon", b"shmem")
            own_bytes = _parse_counter(counters, own)
            return own_bytes and own_bytes + _parse_counter(counters, shared)
        group, _ = _locate_group(self._hierarchies.processes, service, unit)
        return sum(resident - shared for _, resident, shared in _list_process_sizes(group, self._proc))


def _list_process_sizes(group: str, proc: str) -> Iterator[tuple[int, int, int]]:
    """Yield the ID, the resident bytes, and the shared part of those, of each process in the control group.

    Groups and processes may end meanwhile. A process that is ending has no pages, and is skipped.
    """
    page_bytes = os.sysconf("SC_PAGE_SIZE")
    for pid in list_processes(group):
        with suppress(OSError):
            resident, shared = map(int, read_small(f"{proc}/{pid}/statm").split()[1:3])
            if resident:
                yield pid, resident * page_bytes, shared * page_bytes


PERIOD_S = 2.0
USAGE_PERIODS = 2
"""Usage is measured in every second period."""
SERVICES_PER_REQUEST = 20
"""So many fit into a request, with the longest names."""
AGENT_SOCKET = "/run/picluster/agent.sock"


def watch_memory(
    units_file: Path, log: Callable[[str], None], now_ns: Callable[[], int], last_kills_ns: MutableMapping[str, int]
) -> None:
    """Report the services' usage and out-of-memory kills to the agent for ever.

    `units_file` is that of `picluster.services.daemon.allowed_requests`. `last_kills_ns` gets the time of each service's
    last kill.
    """
    hierarchies = find_hierarchies()
    groups = hierarchies.processes
    # Otherwise a kill that fits no service was that of another program, perhaps outside this virtual Pi.
    may_miss_services = is_own_kernel() and not (groups / "system.slice/memory.events").exists()
    agent = RequestClient(AGENT_SOCKET, "agent", "picluster", ControlError)
    kills = MemoryKills(take_sample(_read_service_units(units_file), groups))
    meter = UsageMeter(hierarchies)
    unreported: dict[str, MemoryKill] = {}
    for period in count():
        time.sleep(PERIOD_S - time.monotonic() % PERIOD_S)
        units = _read_service_units(units_file)
        for kill in kills.find_new_kills(take_sample(units, groups)):
            if kill.service or may_miss_services:
                log(kill.text)
                last_kills_ns[kill.service] = now_ns()
                unreported[kill.service] = kill
        with suppress(ControlError):  # it is tried again
            for kill in list(unreported.values()):
                agent.ask({"do": "out-of-memory", **kill._asdict()}, PERIOD_S)
                del unreported[kill.service]
            if units and period % USAGE_PERIODS == 0:
                for request in build_usage_requests(read_free_memory_mb(), meter.measure(now_ns(), units)):
                    agent.ask(request, PERIOD_S)


def read_free_memory_mb() -> int:
    return _parse_counter(read_small("/proc/meminfo"), b"MemAvailable:") * 1_024 // MEGABYTE


def build_usage_requests(free_mb: int, usages: Mapping[str, Usage]) -> Iterator[dict[str, str]]:
    """Yield at least one `picluster.agent.requests.MemoryUse`, without importing that module into the executor."""
    entries = list(usages.items())
    for start in range(0, len(entries) or 1, SERVICES_PER_REQUEST):
        batch = entries[start : start + SERVICES_PER_REQUEST]
        yield {
            "do": "memory-use",
            "free_mb": str(free_mb),
            "used_mb": " ".join(f"{name}={usage.memory_mb}" for name, usage in batch),
            "cpu_permille": " ".join(
                f"{name}={usage.cpu_percent * 10:.0f}" for name, usage in batch if usage.cpu_percent is not None
            ),
        }


def take_sample(units: Mapping[str, str], groups: Path, proc: str = "/proc") -> OomSample:
    """Read the out-of-memory counters of the node and its services, and the process sizes of each service that has no slice
    with counters. `groups` is the root folder of the control groups.

    `units` has the unit of each service. A slice keeps its counts when the service ends, but a unit's group does not.
    """
    counts = {}
    processes = {}
    for service, unit in units.items():
        group, has_slice = _locate_group(groups, service, unit)
        with suppress(OSError):
            events = read_small(f"{group}/memory.events")
            counts[service] = OomCounts(_parse_counter(events, b"oom_kill"), _parse_counter(events, b"oom"))
        if not (has_slice and service in counts):
            sizes = _list_process_sizes(group, proc)
            processes.update({pid: Process(size_bytes // MEGABYTE, service) for pid, size_bytes, _ in sizes})
    # Last, since it rises before a victim ends.
    return OomSample(_parse_counter(read_small(f"{proc}/vmstat"), b"oom_kill"), counts, processes)


def _read_service_units(units: Path) -> dict[str, str]:
    """Return the unit of each service from the executor's file of allowed units, or nothing if the file is missing."""
    with suppress(FileNotFoundError):
        lines = (line.partition(" ") for line in read_small(str(units)).decode().splitlines())
        return {name: unit for name, _, unit in lines if not unit.startswith("/")}
    return {}
