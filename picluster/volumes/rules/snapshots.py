"""Names of snapshots, and which of them are needed.

A snapshot is called `TURN-NUMBER`, by the turn in which it was made (`picluster.volumes.rules.record`). The same name means
the same content on every node.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

NAME = re.compile(r"([1-9]\d{0,17})-([1-9]\d{0,17})")


def sorted_names(names: Iterable[str]) -> list[str]:
    """The valid names, the oldest first."""
    return sorted((name for name in names if NAME.fullmatch(name)), key=_order)


def turn_of(name: str) -> int:
    return _order(name)[0]


def is_before(name: str, other: str) -> bool:
    """An empty name is before all others."""
    return _order(name) < _order(other)


def next_name(names: Iterable[str], turn: int) -> str:
    """The name for the next snapshot of this turn."""
    numbers = [_order(name)[1] for name in names if _order(name)[0] == turn]
    return f"{turn}-{max(numbers, default=0) + 1}"


def is_nearly_all(name: str, here: Iterable[str]) -> bool:
    """Whether this snapshot is the last of these, or the one before, since one may have been under way."""
    return bool(name) and not any(is_before(next_name([name], turn_of(name)), made) for made in here)


def parent_of(name: str, here: Collection[str], there: Collection[str]) -> str | None:
    """The newest older snapshot that both nodes have: only the difference to it has to be sent."""
    common = sorted_names(other for other in here if other in there and _order(other) < _order(name))
    return common[-1] if common else None


def obsolete(here: Iterable[str], needed: Iterable[str]) -> list[str]:
    """Snapshots that can be deleted. `needed` are the latest ones of other nodes, on which the next difference rests; the
    newest one of this node stays as well."""
    names = sorted_names(here)
    return [name for name in names[:-1] if name not in set(needed)]


def _order(name: str) -> tuple[int, int]:
    match = NAME.fullmatch(name)
    return (int(match[1]), int(match[2])) if match else (0, 0)
