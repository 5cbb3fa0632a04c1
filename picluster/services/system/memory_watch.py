"""Tells the agent what the services use, and when the kernel has killed a process of one for lack of memory
(`picluster.services.rules.memory_kills`).

It is a thread of the executor, since the companion may not see other users' processes.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from itertools import count
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.system.board_reset import is_own_kernel
from picluster.core.system.request_client import RequestClient
from picluster.core.system.small_files import read_small
from picluster.errors import ControlError
from picluster.services.rules.memory_kills import MemoryKill, MemoryKills, OomCounts, OomSample, Process
from picluster.services.system.service_usage import (
    Usage,
    UsageMeter,
    find_hierarchies,
    list_process_sizes,
    locate_group,
    parse_counter,
)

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
    """Return the memory that the kernel reports as available, in MB."""
    return parse_counter(read_small("/proc/meminfo"), b"MemAvailable:") * 1_024 // MEGABYTE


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
        group, has_slice = locate_group(groups, service, unit)
        with suppress(OSError):
            events = read_small(f"{group}/memory.events")
            counts[service] = OomCounts(parse_counter(events, b"oom_kill"), parse_counter(events, b"oom"))
        if not (has_slice and service in counts):
            sizes = list_process_sizes(group, proc)
            processes.update({pid: Process(size_bytes // MEGABYTE, service) for pid, size_bytes, _ in sizes})
    # Last, since it rises before a victim ends.
    return OomSample(parse_counter(read_small(f"{proc}/vmstat"), b"oom_kill"), counts, processes)


def _read_service_units(units: Path) -> dict[str, str]:
    """Return the unit of each service from the executor's file of allowed units, or nothing if the file is missing."""
    with suppress(FileNotFoundError):
        lines = (line.partition(" ") for line in read_small(str(units)).decode().splitlines())
        return {name: unit for name, _, unit in lines if not unit.startswith("/")}
    return {}
