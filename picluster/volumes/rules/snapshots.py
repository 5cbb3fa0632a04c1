"""Names of snapshots, and which of them are needed.

A snapshot is called `TURN-NUMBER`, by the turn in which it was made (`picluster.volumes.rules.record`). The same name means
the same content on every node.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

NAME = re.compile(r"([1-9]\d{0,17})-([1-9]\d{0,17})")


def sort_snapshot_names(names: Iterable[str]) -> list[str]:
    """Return the valid snapshot names among these, the oldest first."""
    return sorted((name for name in names if NAME.fullmatch(name)), key=_parse_name)


def turn_of(name: str) -> int:
    """Return the turn in a snapshot's name, or 0 if the name is not valid."""
    return _parse_name(name)[0]


def is_before(name: str, other: str) -> bool:
    """Return whether the snapshot `name` is older than `other`. An empty name is before all others."""
    return _parse_name(name) < _parse_name(other)


def next_snapshot_name(names: Iterable[str], turn: int) -> str:
    numbers = [_parse_name(name)[1] for name in names if _parse_name(name)[0] == turn]
    return f"{turn}-{max(numbers, default=0) + 1}"


def find_common_parent(name: str, local_names: Collection[str], peer_names: Collection[str]) -> str | None:
    """Return the newest snapshot before `name` that both nodes have, or None. Only the difference to it has to be sent."""
    common = sort_snapshot_names(
        other for other in local_names if other in peer_names and _parse_name(other) < _parse_name(name)
    )
    return common[-1] if common else None


def list_obsolete_snapshots(local_names: Iterable[str], needed: Iterable[str]) -> list[str]:
    """Return the snapshots that can be deleted: all but the newest and the `needed` ones, which are the latest of other
    nodes, on which the next difference rests."""
    names = sort_snapshot_names(local_names)
    return [name for name in names[:-1] if name not in set(needed)]


def _parse_name(name: str) -> tuple[int, int]:
    """Return the turn and the number in a snapshot's name, or (0, 0) if the name is not valid."""
    match = NAME.fullmatch(name)
    return (int(match[1]), int(match[2])) if match else (0, 0)
