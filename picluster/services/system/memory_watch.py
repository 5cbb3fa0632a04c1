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
from picluster.core.model.services import slice_of
from picluster.core.system.board_reset import is_own_kernel
from picluster.core.system.request_client import RequestClient
from picluster.core.system.small_files import read_small
from picluster.core.units import MEGABYTE
from picluster.errors import ControlError
from picluster.services.rules.memory_kills import Counts, MemoryKill, MemoryKills, Process, Sample

PERIOD_S = 2.0
AGENT_SOCKET = "/run/picluster/agent.sock"


def watch_memory(units: Path, log: Callable[[str], None]) -> None:
    """For ever. `units` is the file of `picluster.services.daemon.allowed_requests`."""
    if (group := ServiceProcesses().second("any")) is None:
        log("kills for lack of memory are not reported, since this system has no control groups of version 2")
        return
    groups = group[0].parents[1]
    # Otherwise a kill that fits no service was that of another program, perhaps outside this virtual Pi.
    may_miss_services = is_own_kernel() and not (groups / "system.slice/memory.events").exists()
    agent = RequestClient(AGENT_SOCKET, "agent", "picluster", ControlError)
    kills = MemoryKills(take_sample(_listed(units), groups))
    untold: dict[str, MemoryKill] = {}
    while True:
        time.sleep(PERIOD_S - time.monotonic() % PERIOD_S)
        for kill in kills.since_last(take_sample(_listed(units), groups)):
            if kill.service or may_miss_services:
                log(kill.text)
                untold[kill.service] = kill
        with suppress(ControlError):  # it is tried again
            for kill in list(untold.values()):
                agent.ask({"do": "out-of-memory", **kill._asdict()}, PERIOD_S)
                del untold[kill.service]


def take_sample(units: Mapping[str, str], groups: Path, proc: str = "/proc") -> Sample:
    """`units` has the unit of each service. A slice keeps its counts when the service ends; a unit's group does not."""
    counts = {}
    processes = {}
    for service, unit in units.items():
        group = f"{groups}/{PARENT}/{slice_of(service)}"
        if not (has_slice := os.access(group, os.F_OK)):
            group = f"{groups}/system.slice/{unit}"
        with suppress(OSError):
            events = read_small(f"{group}/memory.events")
            counts[service] = Counts(_number(events, b"oom_kill"), _number(events, b"oom"))
        if not (has_slice and service in counts):
            processes.update({pid: Process(size_mb, service) for pid, size_mb in _sizes(group, proc)})
    # Last, since it rises before a victim ends.
    return Sample(_number(read_small(f"{proc}/vmstat"), b"oom_kill"), counts, processes)


def _sizes(group: str, proc: str) -> Iterator[tuple[int, int]]:
    """Groups and processes may end meanwhile. One that is ending has no pages."""
    for pid in list_processes(group):
        with suppress(OSError):
            if pages := int(read_small(f"{proc}/{pid}/statm").split()[1]):
                yield pid, pages * os.sysconf("SC_PAGE_SIZE") // MEGABYTE


def _listed(units: Path) -> dict[str, str]:
    with suppress(FileNotFoundError):
        lines = (line.partition(" ") for line in read_small(str(units)).decode().splitlines())
        return {name: unit for name, _, unit in lines if not unit.startswith("/")}
    return {}


def _number(lines: bytes, name: bytes) -> int:
    words = lines.split()
    return int(words[words.index(name) + 1])
