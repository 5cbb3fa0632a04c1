"""The dashboard's own history: the last minutes of every node's readings, and the moves of every address. Pure.

It is collected from successive snapshots, so agents neither store nor send it. Time is divided into slices, the same for
all nodes, and the worst reading of each slice counts. So peaks stay visible, and a graph changes only every few seconds,
which saves output on slow connections.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache

from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView, NodeView
from picluster.core.model.vitals import Vitals
from picluster.core.texts.amounts import bytes_per_second, milliseconds
from picluster.core.units import NS_PER_S

SLICE_NS = 5 * NS_PER_S
SLICES_KEPT = 60
"""Five minutes."""
MOVES_KEPT = 8
"""The most moves that are stored for each address."""
SAME_MOVE_NS = 5 * NS_PER_S
"""How much the time of one move may differ between two snapshots."""


@dataclass(frozen=True, slots=True)
class Measure:
    """A value of a node that is drawn as a graph."""

    title: str
    read: Callable[[NodeView], float | None]
    words: Callable[[float], str]
    low: float
    """The bottom of its graph."""
    high: float
    """The top of its graph, unless a reading was higher."""


def _of_board(read: Callable[[Vitals], float | None]) -> Callable[[NodeView], float | None]:
    return lambda node: None if node.vitals is None else read(node.vitals)


def _percent(value: float) -> str:
    return f"{value:.0f} %"


BUSY_LINK = 1e6
"""Bytes a second; picluster's own traffic is a hundredth of it."""
TEMPERATURE = Measure("temperature", _of_board(lambda vitals: vitals.temperature_c), lambda value: f"{value:.0f} °C", 30, 85)
LOAD = Measure("load", _of_board(lambda vitals: vitals.load_percent), _percent, 0, 100)
MEMORY = Measure("memory", _of_board(lambda vitals: vitals.memory_percent), _percent, 0, 100)
TRIP = Measure("round trip", lambda node: node.round_trip_ms, milliseconds, 0, 5)
JITTER = Measure("jitter", lambda node: node.jitter_ms, milliseconds, 0, 5)
LOSS_TO = Measure("loss to it", lambda node: node.loss_to_percent, _percent, 0, 20)
LOSS_FROM = Measure("loss from it", lambda node: node.loss_from_percent, _percent, 0, 20)
RECEIVED = Measure("received", _of_board(lambda vitals: vitals.received_bytes_per_s), bytes_per_second, 0, BUSY_LINK)
SENT = Measure("sent", _of_board(lambda vitals: vitals.sent_bytes_per_s), bytes_per_second, 0, BUSY_LINK)
JOBS = Measure("jobs", _of_board(lambda vitals: vitals.job_pieces), lambda value: f"{value:.0f}", 0, 4)
MEASURES = (JOBS, TEMPERATURE, LOAD, MEMORY, TRIP, JITTER, LOSS_TO, LOSS_FROM, RECEIVED, SENT)

Readings = tuple[float | None, ...]
"""One for each of `MEASURES`."""


@dataclass(frozen=True, slots=True)
class _Slice:
    number: int
    worst: Mapping[str, Readings]
    """By node."""


@dataclass(frozen=True, slots=True)
class _Move:
    view: MoveView
    at_ns: int

    def is_same(self, other: _Move) -> bool:
        """Whether both are the same move, from snapshots of different age."""
        alike = replace(self.view, ago_s=other.view.ago_s) == other.view
        return alike and abs(self.at_ns - other.at_ns) < SAME_MOVE_NS


@dataclass(frozen=True, eq=False)
class Past:
    """The immutable history up to one moment. `noted` returns the next one."""

    at_ns: int = 0
    slices: tuple[_Slice, ...] = ()
    moves: Mapping[str, tuple[_Move, ...]] = field(default_factory=dict)
    """By address, the oldest first."""

    def noted(self, snapshot: ClusterSnapshot, now_ns: int) -> Past:
        """The history with this snapshot added, at that moment of a monotonic clock."""
        number = now_ns // SLICE_NS
        seen = {node.name: tuple(measure.read(node) for measure in MEASURES) for node in snapshot.nodes}
        kept = self.slices
        if kept and kept[-1].number == number:
            before = kept[-1].worst
            seen = {name: _worse(readings, before.get(name)) for name, readings in seen.items()}
            kept = kept[:-1]
        slices = tuple(period for period in kept if period.number > number - SLICES_KEPT)
        moves = {floating.name: self._moves(floating, now_ns) for floating in snapshot.addresses}
        return replace(self, at_ns=now_ns, slices=(*slices, _Slice(number, seen)), moves=moves)

    def _moves(self, floating: FloatingView, now_ns: int) -> tuple[_Move, ...]:
        known = self.moves.get(floating.name, ())
        if floating.last_move is None:
            return known
        move = _Move(floating.last_move, now_ns - round(floating.last_move.ago_s * NS_PER_S))
        if known and known[-1].is_same(move):
            # The latest report counts: over days, clocks drift apart by more than the time between two moves.
            return (*known[:-1], move)
        return (*known, move)[-MOVES_KEPT:]

    def earlier(self, floating: FloatingView) -> tuple[MoveView, ...]:
        """The moves before its last one, the latest first, as old as they are now."""
        known = self.moves.get(floating.name, ())
        before = known[:-1] if floating.last_move is not None else known
        return tuple(replace(move.view, ago_s=(self.at_ns - move.at_ns) / NS_PER_S) for move in reversed(before))

    def course(self, node: str, measure: Measure, parts: int) -> tuple[float | None, ...]:
        """The last minutes in so many parts, the oldest first: the worst reading of each, None without one."""
        return _course(self, node, measure, parts)

    def peak(self, node: str, measure: Measure) -> float | None:
        """The worst reading of one node in the whole history."""
        index = MEASURES.index(measure)
        readings = (period.worst[node][index] for period in self.slices if node in period.worst)
        return max((reading for reading in readings if reading is not None), default=None)

    def highest(self, measure: Measure) -> float:
        """The highest reading of all nodes, so that their graphs have the same scale."""
        return _highest(self, measure)


@lru_cache(maxsize=1024)
def _course(past: Past, node: str, measure: Measure, parts: int) -> tuple[float | None, ...]:
    """Cached, since the screen is drawn eight times a second, but the history grows once."""
    index = MEASURES.index(measure)
    length = -(-SLICES_KEPT // parts)
    last = past.at_ns // SLICE_NS // length
    worst: list[float | None] = [None] * parts
    for period in past.slices:
        part = parts - 1 - (last - period.number // length)
        reading = period.worst.get(node, ())[index : index + 1]
        if part >= 0 and reading and reading[0] is not None:
            worst[part] = max(reading[0], worst[part] or 0.0)
    return tuple(worst)


@lru_cache(maxsize=64)
def _highest(past: Past, measure: Measure) -> float:
    index = MEASURES.index(measure)
    readings = (readings[index] for period in past.slices for readings in period.worst.values())
    return max((reading for reading in readings if reading is not None), default=measure.low)


def _worse(now: Readings, before: Readings | None) -> Readings:
    if before is None:
        return now
    return tuple(
        value if other is None else other if value is None else max(value, other)
        for value, other in zip(now, before, strict=True)
    )
