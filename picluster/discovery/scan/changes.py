"""Compares repeated scans of one network: which machines appeared, changed or vanished.

One missed scan proves nothing, since Wi-Fi loses multicast: a machine has vanished when several scans in a row did not find
it. An mDNS goodbye does not count, since it only tells that a service stopped.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass
from picluster.discovery.scan.matching import DiscoveredMachine

MISSES_UNTIL_VANISHED = 3
"""A machine has vanished when this many scans in a row have missed it."""


class MachineChangeKind(enum.Enum):
    APPEARED = "appeared"
    CHANGED = "changed"
    VANISHED = "vanished"


@frozen_dataclass
class Change:
    """A machine that has appeared, changed or vanished."""

    kind: MachineChangeKind
    found: DiscoveredMachine


@dataclass(slots=True)
class _TrackedMachine:
    """A machine as it was last found, and how many scans in a row have missed it since."""

    found: DiscoveredMachine
    missed: int = 0


class MachineTracker:
    """Remembers the machines that earlier scans found."""

    def __init__(self, patience: int = MISSES_UNTIL_VANISHED) -> None:
        self._patience = patience
        self._machines: dict[str, _TrackedMachine] = {}

    @property
    def present(self) -> tuple[DiscoveredMachine, ...]:
        """The machines that have not vanished, sorted by name."""
        return tuple(self._machines[key].found for key in sorted(self._machines))

    def add_scan(self, machines: Iterable[DiscoveredMachine]) -> tuple[Change, ...]:
        """Record the machines of one more scan, and return which have appeared, changed or vanished. A machine has only
        vanished once it was missing from as many scans in a row as the tracker's patience. It is then forgotten."""
        changes = []
        machines_by_key = _index_by_name(machines)
        for key, machine in machines_by_key.items():
            tracked = self._machines.get(key)
            if tracked is None:
                changes.append(Change(MachineChangeKind.APPEARED, machine))
            elif _comparison_key(tracked.found) != _comparison_key(machine):
                changes.append(Change(MachineChangeKind.CHANGED, machine))
            self._machines[key] = _TrackedMachine(machine)
        for key in self._machines.keys() - machines_by_key.keys():
            self._machines[key].missed += 1
            if self._machines[key].missed >= self._patience:
                changes.append(Change(MachineChangeKind.VANISHED, self._machines.pop(key).found))
        return tuple(changes)


def _index_by_name(machines: Iterable[DiscoveredMachine]) -> dict[str, DiscoveredMachine]:
    """Return the machines by name. If two have the same name, the key of the second also has its serial number."""
    machines_by_key: dict[str, DiscoveredMachine] = {}
    for machine in machines:
        machines_by_key[
            machine.display_name
            if machine.display_name not in machines_by_key
            else f"{machine.display_name} {machine.host.serial}"
        ] = machine
    return machines_by_key


def _comparison_key(machine: DiscoveredMachine) -> tuple[object, ...]:
    """Return the values whose change between scans is reported: the machine's affiliation, node name and addresses."""
    return machine.standing, machine.node, frozenset(machine.host.addresses)
