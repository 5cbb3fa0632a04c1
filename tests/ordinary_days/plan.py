"""The events of a run. They follow from the seed alone, so the cluster and its twin get the same ones."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from picluster.lab.booted.machines import LONGEST_STALL_S

T = TypeVar("T")

DAEMONS = {
    "agent": "picluster.service",
    "executor": "picluster-executor.service",
    "replicator": "picluster-volumes.service",
    "companion": "picluster-companion.service",
    "notifier": "picluster-notifier.service",
}
ROLES = ("holder", "successor", "third")
"""The Pi that runs the diary when the event begins, the one with its copy, and the one with the backups."""
MINUTES = 25
"""A run of this length has every kind."""
GAPS_S = (0.5, 2.0, 8.0)


@dataclass(frozen=True)
class Kind:
    lengths_s: tuple[float, ...] = (0,)
    """The first is the default."""
    weight: int = 1
    allotted_s: float = 25
    """What it counts for in the minutes of a run, beside its length."""
    has_role: bool = False
    has_daemon: bool = False
    has_gap: bool = False


KINDS = {
    "switch": Kind((6, 2, 20, 60, 180), weight=4, has_role=True, has_gap=True),
    "card": Kind((5, 2, 10), weight=2, has_role=True),
    "restart": Kind(weight=5, has_role=True, has_daemon=True),
    "standstill": Kind((2, 0.3, 1.3, 8), weight=5, has_role=True, has_daemon=True),
    "large-file": Kind(allotted_s=150),
    "download": Kind(allotted_s=100),
    "recorder": Kind(allotted_s=150),
    "full-card": Kind(allotted_s=60),
    "leak": Kind(allotted_s=60),
    "logs": Kind(),
    "backup": Kind(allotted_s=50),
    "edit": Kind(allotted_s=60),
    "power": Kind((5, 20), allotted_s=80, has_role=True, has_gap=True),
}


@dataclass(frozen=True)
class Event:
    kind: str
    seconds: float = 0
    role: str = "holder"
    """The Pi that it hits. After `switch` and `power`, the one that returns last."""
    daemon: str = "executor"
    gap_s: float = 1
    """Between the Pis that return."""

    def __str__(self) -> str:
        kind = KINDS[self.kind]
        words = (
            self.kind,
            kind.has_daemon and self.daemon,
            self.seconds and f"{self.seconds:g}",
            kind.has_role and self.role,
            kind.has_gap and f"gap={self.gap_s:g}",
        )
        return ":".join(word for word in words if isinstance(word, str))


def seeded_events(seed: int, minutes: float, kinds: Sequence[str] = tuple(KINDS)) -> list[Event]:
    """Kinds, lengths and daemons are dealt like cards, so that a run has all of them before it has more of one."""
    chance = random.Random(seed)
    names = _dealt(chance, [name for name in sorted(kinds) for _ in range(_kind(name).weight)])
    lengths = {name: _dealt(chance, KINDS[name].lengths_s) for name in kinds}
    daemons = {name: _dealt(chance, tuple(DAEMONS)) for name in kinds}
    events = []
    left_s = minutes * 60
    while left_s > 0:
        name = next(names)
        [role] = chance.choices(ROLES, (8, 1, 1))
        drawn = Event(name, next(lengths[name]), role, next(daemons[name]), chance.choice(GAPS_S))
        events.append(parse_event(str(drawn)))  # without what its kind does not have
        left_s -= drawn.seconds + KINDS[name].allotted_s
    return events


def parse_event(text: str) -> Event:
    """The reverse of `str`; all but the kind may be left out. Raises ValueError."""
    name, *words = text.split(":")
    kind = _kind(name)
    event = Event(name, kind.lengths_s[0])
    for word in words:
        if kind.has_role and word in ROLES:
            event = replace(event, role=word)
        elif kind.has_daemon and word in DAEMONS:
            event = replace(event, daemon=word)
        elif kind.has_gap and word.startswith("gap=") and _is_number(word.removeprefix("gap=")):
            event = replace(event, gap_s=float(word.removeprefix("gap=")))
        elif event.seconds and _is_number(word) and float(word) > 0:
            event = replace(event, seconds=float(word))
        else:
            raise ValueError(f"{text}: {word!r} means nothing for this event. Write it like {event}")
    if name == "card" and event.seconds > LONGEST_STALL_S:
        raise ValueError(f"{text}: a card pauses for at most {LONGEST_STALL_S:g} s")
    return event


def _is_number(word: str) -> bool:
    return word.replace(".", "", 1).isdecimal()


def _kind(name: str) -> Kind:
    if name not in KINDS:
        raise ValueError(f"there is no event {name!r}. There are: {', '.join(KINDS)}")
    return KINDS[name]


def _dealt(chance: random.Random, cards: Sequence[T]) -> Iterator[T]:
    while True:
        yield from chance.sample(cards, len(cards))
