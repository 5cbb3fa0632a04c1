"""Looks into the Pis from the machine that hosts them, through its kernel. It asks no program on a Pi."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from picluster.lab.booted.control_groups import list_group_pids
from picluster.lab.booted.fresh_pis import FreshWorld
from tests.household.activity import Activity, read_activity
from tests.household.growth import amounts_of
from tests.household.history import History, Overlap, Run, Space
from tests.household.home import SERVICES

VOLUMES = "/var/lib/picluster-volumes"
EVERY_S = 0.2
BY_PROCESS = {service.process: name for name, service in SERVICES.items()}


class Observer:
    def __init__(self, world: FreshWorld, history: History, now: Callable[[], float], log: Callable[[str], None]) -> None:
        self._world, self._history, self._now, self._log = world, history, now, log
        self._groups = {name: world.pi(name).group for name in world.stack.names}
        self._halted: set[str] = set()
        self._open: dict[tuple[str, str], int] = {}
        """By service and node, the index of the run that continues."""
        self._frozen: dict[int, Activity] = {}
        """The processes that were frozen at the last look."""
        self._paused: set[tuple[str, str]] = set()

    def nodes_of(self, service: str) -> list[str]:
        return [node for name, node in self._open if name == service]

    def is_halted(self, node: str) -> bool:
        return node in self._halted

    @contextmanager
    def halted(self, *nodes: str) -> Iterator[None]:
        """Within the block these Pis run nothing, although they may have processes: frozen ones, or ones that die slowly."""
        self._halted.update(nodes)
        try:
            yield
        finally:
            self._halted.difference_update(nodes)

    def look(self) -> None:
        """Note where the programs run, and wait until the next look is due."""
        found: dict[tuple[str, str], list[int]] = {}
        for node, group in self._groups.items():
            for pid in () if node in self._halted else list_group_pids(group):
                if (name := _name_of(pid)) in BY_PROCESS and not _is_rehearsal(pid):
                    found.setdefault((BY_PROCESS[name], node), []).append(pid)
        now_s, runs, continuing = self._now(), self._history.runs, {}
        active = self._find_active(found)
        for service in SERVICES:
            if len(nodes := tuple(node for name, node in active if name == service and node not in self._halted)) > 1:
                self._history.overlaps.append(Overlap(service, nodes, now_s))
        for service, node in self._open.keys() - found.keys():
            self._log(f"{service} has ended on {node}")
        for key in found:
            if key in self._open:
                continuing[key] = self._open[key]
                runs[continuing[key]] = replace(runs[continuing[key]], end_s=now_s)
            else:
                continuing[key] = len(runs)
                runs.append(Run(*key, now_s, now_s))
                self._log(f"{key[0]} runs on {key[1]}")
        self._open = continuing
        time.sleep(EVERY_S)

    def _find_active(self, found: dict[tuple[str, str], list[int]]) -> list[tuple[str, str]]:
        """The copies with a process that is neither frozen nor killed, or that has acted although it was frozen.

        Processes that are still alive after all were found have existed at the same instant.
        """
        active, frozen, paused = [], {}, set()
        for (service, node), pids in found.items():
            alive = {pid: now for pid in pids if (now := read_activity(pid, self._groups[node]))}
            frozen |= {pid: now for pid, now in alive.items() if now.is_frozen}
            if any(not now.is_frozen or now.has_acted_since(self._frozen.get(pid, now)) for pid, now in alive.items()):
                active.append((service, node))
            elif alive:
                paused.add((service, node))
        for service, node in paused - self._paused:
            self._log(f"{service} is paused on {node}")
        self._frozen, self._paused = frozen, paused
        return active

    def count_amounts(self) -> None:
        for node in self._groups:
            for holder, unit, amount in amounts_of(self._world.pi(node)):
                self._history.amounts.setdefault((node, holder, unit), []).append(amount)

    def spaces(self, service: str) -> list[Space]:
        """The service's volume on each of its nodes. Its files are counted where it runs."""
        tops = {node: self._world.pi(node).host_path_of(f"{VOLUMES}/{service}") for node in SERVICES[service].nodes}
        live_mb = max((_size_mb(tops[node] / "live") for node in self.nodes_of(service)), default=0)
        return [Space(service, node, _used_mb(top), live_mb + _size_mb(top / "kept")) for node, top in tops.items()]


def _name_of(pid: int) -> str:
    """Empty if the process has ended."""
    try:
        name, _, state = Path(f"/proc/{pid}/stat").read_text(errors="replace").partition("(")[2].rpartition(") ")
    except OSError:
        return ""
    return "" if state.startswith(("Z", "X")) else name


def _is_rehearsal(pid: int) -> bool:
    """Such a copy has no network, and data of its own."""
    with suppress(OSError):
        return "picluster-rehearsal" in Path(f"/proc/{pid}/cgroup").read_text()
    return False


def _used_mb(mount: Path) -> int:
    usage = os.statvfs(mount)
    return (usage.f_blocks - usage.f_bfree) * usage.f_frsize // 1_000_000


def _size_mb(directory: Path) -> int:
    size = 0
    for place, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                size += Path(place, name).lstat().st_size
    return size // 1_000_000
