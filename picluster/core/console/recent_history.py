"""The dashboard's own history: the last minutes of every node's readings, and the moves of every address. Pure.

It is collected from successive snapshots, so agents neither store nor send it. Time is divided into slices, the same for
all nodes, and the worst reading of each slice counts. So peaks stay visible, and a graph changes only every few seconds,
which saves output on slow connections.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache

from picluster.core.console.timelines import Timeline, extend_timeline
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView, NodeView
from picluster.core.model.vitals import Vitals
from picluster.core.texts.amounts import format_bytes_per_second, format_milliseconds

SLICE_NS = 5 * NS_PER_S
SLICES_KEPT = 60
"""The number of slices in five minutes."""
MOVES_KEPT = 8
"""The most moves that are stored for each address."""
SAME_MOVE_NS = 5 * NS_PER_S
"""How much the time of one move may differ between two snapshots."""


@frozen_dataclass
class Measure:
    """A value of a node that is drawn as a graph."""

    title: str
    read: Callable[[NodeView], float | None]
    words: Callable[[float], str]
    """The function that formats a reading for people."""
    low: float
    """The bottom of its graph."""
    high: float
    """The top of its graph, unless a reading was higher."""


def _make_sensor_reader(read: Callable[[Vitals], float | None]) -> Callable[[NodeView], float | None]:
    """Return a function that applies `read` to a node's sensor readings, or gives None if the node has none."""
    return lambda node: None if node.vitals is None else read(node.vitals)


def _format_percent(value: float) -> str:
    return f"{value:.0f} %"


BUSY_LINK_BYTES_PER_S = 1e6
"""The top of the graphs of traffic. picluster's own traffic is a hundredth of it."""
TEMPERATURE = Measure(
    "temperature", _make_sensor_reader(lambda vitals: vitals.temperature_c), lambda value: f"{value:.0f} °C", 30, 85
)
LOAD = Measure("load", _make_sensor_reader(lambda vitals: vitals.load_percent), _format_percent, 0, 100)
MEMORY = Measure("memory", _make_sensor_reader(lambda vitals: vitals.memory_percent), _format_percent, 0, 100)
TRIP = Measure("round trip", lambda node: node.round_trip_ms, format_milliseconds, 0, 5)
JITTER = Measure("jitter", lambda node: node.jitter_ms, format_milliseconds, 0, 5)
LOSS_TO = Measure("loss to it", lambda node: node.loss_to_percent, _format_percent, 0, 20)
LOSS_FROM = Measure("loss from it", lambda node: node.loss_from_percent, _format_percent, 0, 20)
RECEIVED = Measure(
    "received",
    _make_sensor_reader(lambda vitals: vitals.received_bytes_per_s),
    format_bytes_per_second,
    0,
    BUSY_LINK_BYTES_PER_S,
)
SENT = Measure(
    "sent", _make_sensor_reader(lambda vitals: vitals.sent_bytes_per_s), format_bytes_per_second, 0, BUSY_LINK_BYTES_PER_S
)
JOBS = Measure("jobs", _make_sensor_reader(lambda vitals: vitals.job_pieces), lambda value: f"{value:.0f}", 0, 4)
MEASURES = (JOBS, TEMPERATURE, LOAD, MEMORY, TRIP, JITTER, LOSS_TO, LOSS_FROM, RECEIVED, SENT)

Readings = tuple[float | None, ...]
"""A node's reading for each of `MEASURES`."""


@frozen_dataclass
class _Slice:
    number: int
    worst: Mapping[str, Readings]
    """The highest readings in this slice of time, by node."""


@frozen_dataclass
class _Move:
    view: MoveView
    at_ns: int

    @classmethod
    def reported_at(cls, view: MoveView, now_ns: int) -> _Move:
        return cls(view, now_ns - round(view.ago_s * NS_PER_S))

    def is_same(self, other: _Move) -> bool:
        """Tell whether both records are of one move of an address, taken from snapshots of different age."""
        is_alike = replace(self.view, ago_s=other.view.ago_s, start_ms=other.view.start_ms) == other.view
        return is_alike and abs(self.at_ns - other.at_ns) < SAME_MOVE_NS


@dataclass(frozen=True, eq=False)
class RecentHistory:
    """The immutable history up to one moment. `with_snapshot` returns the next one."""

    at_ns: int = 0
    slices: tuple[_Slice, ...] = ()
    moves: Mapping[str, tuple[_Move, ...]] = field(default_factory=dict)
    """The moves of each address, the oldest first."""
    timelines: Mapping[str, Timeline] = field(default_factory=dict)
    """Which nodes answered at each address."""

    def with_snapshot(self, snapshot: ClusterSnapshot, now_ns: int) -> RecentHistory:
        """Return a new history with this snapshot added at `now_ns` of a monotonic clock."""
        slice_number = now_ns // SLICE_NS
        readings_by_node = {node.name: tuple(measure.read(node) for measure in MEASURES) for node in snapshot.nodes}
        older_slices = self.slices
        if older_slices and older_slices[-1].number == slice_number:
            earlier_readings = older_slices[-1].worst
            readings_by_node = {
                name: _merge_peak_readings(readings, earlier_readings.get(name))
                for name, readings in readings_by_node.items()
            }
            older_slices = older_slices[:-1]
        slices = tuple(period for period in older_slices if period.number > slice_number - SLICES_KEPT)
        moves = {floating.name: self._merge_last_move(floating, now_ns) for floating in snapshot.addresses}
        timelines = {
            floating.name: extend_timeline(
                self.timelines.get(floating.name, ()),
                snapshot,
                floating,
                now_ns,
                has_moved=self._has_moved(floating, now_ns),
            )
            for floating in snapshot.addresses
        }
        return RecentHistory(now_ns, (*slices, _Slice(slice_number, readings_by_node)), moves, timelines)

    def _has_moved(self, floating: FloatingView, now_ns: int) -> bool:
        """Tell whether the address's last move is not stored yet."""
        stored_moves = self.moves.get(floating.name, ())
        move = floating.last_move
        return move is not None and not (stored_moves and stored_moves[-1].is_same(_Move.reported_at(move, now_ns)))

    def _merge_last_move(self, floating: FloatingView, now_ns: int) -> tuple[_Move, ...]:
        """Return the stored moves of the address, with its last move added or updated."""
        stored_moves = self.moves.get(floating.name, ())
        if floating.last_move is None:
            return stored_moves
        move = _Move.reported_at(floating.last_move, now_ns)
        if not self._has_moved(floating, now_ns):
            # The latest report counts: over days, clocks drift apart by more than the time between two moves.
            return (*stored_moves[:-1], move)
        return (*stored_moves, move)[-MOVES_KEPT:]

    def list_earlier_moves(self, floating: FloatingView) -> tuple[MoveView, ...]:
        """Return the moves of the address before its last one, the latest first, with their present ages."""
        stored_moves = self.moves.get(floating.name, ())
        earlier_moves = stored_moves[:-1] if floating.last_move is not None else stored_moves
        return tuple(replace(move.view, ago_s=(self.at_ns - move.at_ns) / NS_PER_S) for move in reversed(earlier_moves))

    def compute_series(self, node: str, measure: Measure, parts: int) -> tuple[float | None, ...]:
        """Return a node's graph of the last minutes as `parts` points, oldest first: each the highest reading, or None."""
        return _compute_series(self, node, measure, parts)

    def find_node_peak(self, node: str, measure: Measure) -> float | None:
        """Return the node's highest reading in the whole history, or None if it has none."""
        index = MEASURES.index(measure)
        readings = (period.worst[node][index] for period in self.slices if node in period.worst)
        return max((reading for reading in readings if reading is not None), default=None)

    def find_cluster_peak(self, measure: Measure) -> float:
        """Return the highest reading of all nodes, so that their graphs can have the same scale."""
        return _find_cluster_peak(self, measure)


@lru_cache(maxsize=1024)
def _compute_series(past: RecentHistory, node: str, measure: Measure, parts: int) -> tuple[float | None, ...]:
    """Return a node's highest reading, or None, in each of `parts` periods of the history, oldest first.

    The result is cached, since the screen is drawn eight times a second, but the history grows once.
    """
    index = MEASURES.index(measure)
    slices_per_part = -(-SLICES_KEPT // parts)
    last_part = past.at_ns // SLICE_NS // slices_per_part
    peaks: list[float | None] = [None] * parts
    for period in past.slices:
        part = parts - 1 - (last_part - period.number // slices_per_part)
        reading = period.worst.get(node, ())[index : index + 1]
        if part >= 0 and reading and reading[0] is not None:
            peaks[part] = max(reading[0], peaks[part] or 0.0)
    return tuple(peaks)


@lru_cache(maxsize=64)
def _find_cluster_peak(past: RecentHistory, measure: Measure) -> float:
    """Return the highest reading of any node in the history, or the bottom of the graph if there is none."""
    index = MEASURES.index(measure)
    readings = (readings[index] for period in past.slices for readings in period.worst.values())
    return max((reading for reading in readings if reading is not None), default=measure.low)


def _merge_peak_readings(now: Readings, before: Readings | None) -> Readings:
    """Return the higher of the two readings for each measure, ignoring missing ones."""
    if before is None:
        return now
    pairs = zip(now, before, strict=True)
    return tuple(max((reading for reading in pair if reading is not None), default=None) for pair in pairs)
