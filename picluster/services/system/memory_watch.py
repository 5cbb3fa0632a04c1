"""Tells the agent when the kernel has killed a process of a service (`picluster.services.rules.memory_kills`).

It is a thread of the executor, since the companion may not see other users' processes.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from picluster.agent.system.service_processes import PARENT, ServiceProcesses, list_processes
from picluster.core.measures import MEGABYTE
from picluster.core.model.services import slice_of
from picluster.core.system.board_reset import is_own_kernel
from picluster.core.system.request_client import RequestClient
from picluster.core.system.small_files import read_small
from picluster.errors import ControlError
from picluster.services.rules.memory_kills import MemoryKill, MemoryKills, OomCounts, OomSample, Process

PERIOD_S = 2.0
AGENT_SOCKET = "/run/picluster/agent.sock"


def watch_memory(units: Path, log: Callable[[str], None]) -> None:
    """Watch for ever for out-of-memory kills of services, log them, and report them to the agent. Without control groups of
    version 2, log that and return at once.

    `units` is the file of `picluster.services.daemon.allowed_requests`.
    """
    if (group := ServiceProcesses().get_v2_group("any")) is None:
        log("out-of-memory kills are not reported because this system has no cgroup v2")
        return
    groups = group[0].parents[1]
    # Otherwise a kill that fits no service was that of another program, perhaps outside this virtual Pi.
    may_miss_services = is_own_kernel() and not (groups / "system.slice/memory.events").exists()
    agent = RequestClient(AGENT_SOCKET, "agent", "picluster", ControlError)
    kills = MemoryKills(take_sample(_read_service_units(units), groups))
    unreported: dict[str, MemoryKill] = {}
    while True:
        time.sleep(PERIOD_S - time.monotonic() % PERIOD_S)
        for kill in kills.find_new_kills(take_sample(_read_service_units(units), groups)):
            if kill.service or may_miss_services:
                log(kill.text)
                unreported[kill.service] = kill
        with suppress(ControlError):  # it is tried again
            for kill in list(unreported.values()):
                agent.ask({"do": "out-of-memory", **kill._asdict()}, PERIOD_S)
                del unreported[kill.service]


def take_sample(units: Mapping[str, str], groups: Path, proc: str = "/proc") -> OomSample:
    """Read the out-of-memory counters of the node and its services, and the process sizes of each service that has no slice
    with counters. `groups` is the root folder of the control groups.

    `units` has the unit of each service. A slice keeps its counts when the service ends, but a unit's group does not.
    """
    counts = {}
    processes = {}
    for service, unit in units.items():
        group = f"{groups}/{PARENT}/{slice_of(service)}"
        if not (has_slice := os.access(group, os.F_OK)):
            group = f"{groups}/system.slice/{unit}"
        with suppress(OSError):
            events = read_small(f"{group}/memory.events")
            counts[service] = OomCounts(_parse_counter(events, b"oom_kill"), _parse_counter(events, b"oom"))
        if not (has_slice and service in counts):
            processes.update({pid: Process(size_mb, service) for pid, size_mb in _list_process_sizes(group, proc)})
    # Last, since it rises before a victim ends.
    return OomSample(_parse_counter(read_small(f"{proc}/vmstat"), b"oom_kill"), counts, processes)


def _list_process_sizes(group: str, proc: str) -> Iterator[tuple[int, int]]:
    """Yield the ID and the resident MB of each process in the control group.

    Groups and processes may end meanwhile. A process that is ending has no pages, and is skipped.
    """
    for pid in list_processes(group):
        with suppress(OSError):
            if pages := int(read_small(f"{proc}/{pid}/statm").split()[1]):
                yield pid, pages * os.sysconf("SC_PAGE_SIZE") // MEGABYTE


def _read_service_units(units: Path) -> dict[str, str]:
    """Return the unit of each service from the executor's file of allowed units, or nothing if the file is missing."""
    with suppress(FileNotFoundError):
        lines = (line.partition(" ") for line in read_small(str(units)).decode().splitlines())
        return {name: unit for name, _, unit in lines if not unit.startswith("/")}
    return {}


def _parse_counter(lines: bytes, name: bytes) -> int:
    """Return the number that follows `name` in the content of a kernel's file of counters."""
    fields = lines.split()
    return int(fields[fields.index(name) + 1])
