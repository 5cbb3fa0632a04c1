"""Counts how often addresses and services have moved, and how long addresses had no holder, from successive snapshots.

Prometheus usually asks the holder of a floating address, so the counters have to be the same on all nodes: one that falls
when the address moves looks like a restarted counter. All nodes see the same moves; a node that missed some while it was
off adopts the others' counts.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import TypeVar

from picluster.core.model.serialization import Plain, plain, rebuilt
from picluster.core.model.services import Run
from picluster.core.model.snapshot import ClusterSnapshot, MoveView

Counted = TypeVar("Counted")

SAME_MOVE_S = 5.0
"""The time of a move is derived from heartbeats and cached snapshots, so it differs a little each time. Two reports within
this time, with equal nodes and an equal outage, mean the same move."""
ARRIVAL_S = 1.0
"""A move that seems to be so shortly after the first snapshot may have been before it."""
MOST = 1 << 32


@dataclass(frozen=True, slots=True)
class Count:
    """The moves and outages of one address."""

    moves: int = 0
    outage_s: float = 0.0
    """Seconds in which nobody held it, all moves together."""
    last: MoveView | None = None
    """The last move that was seen, counted or not; its age is that of the last snapshot."""

    def __post_init__(self) -> None:
        if not 0 <= self.moves < MOST or not 0 <= self.outage_s < MOST:
            raise ValueError("this cannot have been counted")


@dataclass(frozen=True, slots=True)
class ServiceCount:
    """The moves of one service that runs once."""

    moves: int = 0
    node: str = ""
    """Where it ran last; empty while that is not known."""

    def __post_init__(self) -> None:
        if not 0 <= self.moves < MOST:
            raise ValueError("this cannot have been counted")


class MoveCounters:
    """All counters. Of several moves between two snapshots only the last is counted."""

    def __init__(self) -> None:
        self._counts: dict[str, Count] = {}
        self._moved_s: dict[str, float] = {}
        """When the last move of each address was."""
        self._since_s: float | None = None
        self._services: dict[str, ServiceCount] = {}

    @property
    def moves(self) -> Mapping[str, int]:
        """By the address's name."""
        return {name: count.moves for name, count in self._counts.items()}

    @property
    def outage_s(self) -> Mapping[str, float]:
        """Seconds in which nobody held it, all moves together, by the address's name."""
        return {name: count.outage_s for name, count in self._counts.items()}

    @property
    def service_moves(self) -> Mapping[str, int]:
        """By the name of a service that runs once."""
        return {name: count.moves for name, count in self._services.items()}

    def look(self, snapshot: ClusterSnapshot, now_s: float) -> None:
        """`now_s`: seconds of any clock that only goes forward."""
        first = self._since_s is None
        if self._since_s is None:
            self._since_s = now_s
        for floating in snapshot.addresses:
            # Present from the first snapshot on: Prometheus would miss the first move of a counter that begins at 1.
            count = self._counts.setdefault(floating.name, Count())
            move = floating.last_move
            if move is None or not move.previous:
                continue
            moved_s = now_s - move.ago_s
            if not self._is_last(floating.name, move, moved_s):
                counts = not first and moved_s > self._since_s + ARRIVAL_S
                more = Count(count.moves + counts, count.outage_s + counts * move.outage_ms / 1e3, move)
                self._counts[floating.name] = more
                self._moved_s[floating.name] = moved_s
        for service in snapshot.services:
            if service.run is Run.ONCE:
                known = self._services.setdefault(service.name, ServiceCount())
                for node in service.runs_on[:1]:
                    self._services[service.name] = ServiceCount(known.moves + (known.node not in {"", node}), node)

    def told(self, now_s: float) -> Plain:
        """The counters as other nodes receive them."""
        addresses = {
            name: replace(count, last=count.last and replace(count.last, ago_s=now_s - self._moved_s[name]))
            for name, count in self._counts.items()
        }
        return plain({"addresses": addresses, "services": self._services})

    def hear(self, told: Plain, now_s: float) -> None:
        """Adopt another node's counts where they are higher. Malformed ones are ignored."""
        for name, count in _understood(told, "addresses", Count):
            if name in self._counts and count.moves > self._counts[name].moves:
                self._counts[name] = count
                if count.last is not None:
                    self._moved_s[name] = now_s - count.last.ago_s
        for name, service in _understood(told, "services", ServiceCount):
            if name in self._services and service.moves > self._services[name].moves:
                self._services[name] = service

    def _is_last(self, name: str, move: MoveView, moved_s: float) -> bool:
        last = self._counts[name].last
        same = last is not None and replace(last, ago_s=0.0) == replace(move, ago_s=0.0)
        return same and abs(moved_s - self._moved_s[name]) < SAME_MOVE_S


def _understood(told: Plain, key: str, kind: type[Counted]) -> Iterator[tuple[str, Counted]]:
    found = told.get(key) if isinstance(told, dict) else None
    for name, words in found.items() if isinstance(found, dict) else ():
        try:
            yield name, rebuilt(kind, words)
        except (TypeError, ValueError):
            continue
