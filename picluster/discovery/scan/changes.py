"""Compares repeated scans of one network: which machines appeared, changed or vanished.

One missed scan proves nothing, since Wi-Fi loses multicast: a machine has vanished when several scans in a row did not find
it. An mDNS goodbye does not count, since it only tells that a service stopped.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass

from picluster.discovery.scan.matching import Found

PATIENCE = 3
"""Scans in a row that may miss a machine."""


class Kind(enum.Enum):
    APPEARED = "appeared"
    CHANGED = "changed"
    VANISHED = "vanished"


@dataclass(frozen=True, slots=True)
class Change:
    kind: Kind
    found: Found


@dataclass(slots=True)
class _Seen:
    found: Found
    missed: int = 0


class Onlooker:
    """Remembers the machines that earlier scans found."""

    def __init__(self, patience: int = PATIENCE) -> None:
        self._patience = patience
        self._seen: dict[str, _Seen] = {}

    @property
    def present(self) -> tuple[Found, ...]:
        """The machines that have not vanished, sorted by name."""
        return tuple(self._seen[key].found for key in sorted(self._seen))

    def look(self, found: Iterable[Found]) -> tuple[Change, ...]:
        """Add the machines of one more scan; returns the changes since the earlier ones."""
        changes = []
        heard = _by_key(found)
        for key, machine in heard.items():
            before = self._seen.get(key)
            if before is None:
                changes.append(Change(Kind.APPEARED, machine))
            elif _sight(before.found) != _sight(machine):
                changes.append(Change(Kind.CHANGED, machine))
            self._seen[key] = _Seen(machine)
        for key in self._seen.keys() - heard.keys():
            self._seen[key].missed += 1
            if self._seen[key].missed >= self._patience:
                changes.append(Change(Kind.VANISHED, self._seen.pop(key).found))
        return tuple(changes)


def _by_key(found: Iterable[Found]) -> dict[str, Found]:
    """By name; where two machines have the same name, the second by name and serial number."""
    heard: dict[str, Found] = {}
    for machine in found:
        heard[machine.called if machine.called not in heard else f"{machine.called} {machine.host.serial}"] = machine
    return heard


def _sight(one: Found) -> tuple[object, ...]:
    """What is reported as a change if it differs from the last scan."""
    return one.standing, one.node, frozenset(one.host.addresses)
