"""The dashboard's own history: the last minutes of the readings of nodes and apps, and the moves of every address. Pure.

It is collected from successive snapshots, so agents neither store nor send it. Time is divided into slices, the same for
all nodes, and the worst reading of each slice counts. So peaks stay visible, and a graph changes only every few seconds,
which saves output on slow connections.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, Generic, TypeVar

from picluster.core.conditions.workloads import list_workloads
from picluster.core.console.timelines import Timeline, extend_timeline
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView, NodeView, ServiceView
from picluster.core.model.vitals import Vitals
from picluster.core.texts.amounts import format_bytes_per_second, format_milliseconds
from picluster.core.texts.usage import format_cpu, format_memory

SLICE_NS = 5 * NS_PER_S
SLICES_KEPT = 60
"""The number of slices in five minutes."""
MOVES_KEPT = 8
"""The most moves that are stored for each address."""
SAME_MOVE_NS = 5 * NS_PER_S
"""How much the time of one move may differ between two snapshots."""


Subject = TypeVar("Subject", NodeView, ServiceView)


@dataclass(frozen=True, eq=False)
class Measure(Generic[Subject]):
    """A value of a node, an app or a container that is drawn as a graph."""

    title: str
    read: Callable[[Subject], float | None]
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
TEMPERATURE: Measure[NodeView] = Measure(
    "temperature", _make_sensor_reader(lambda vitals: vitals.temperature_c), lambda value: f"{value:.0f} °C", 30, 85
)
LOAD: Measure[NodeView] = Measure("load", _make_sensor_reader(lambda vitals: vitals.load_percent), _format_percent, 0, 100)
MEMORY: Measure[NodeView] = Measure(
    "memory", _make_sensor_reader(lambda vitals: vitals.memory_percent), _format_percent, 0, 100
)
TRIP: Measure[NodeView] = Measure("ping", lambda node: node.round_trip_ms, format_milliseconds, 0, 5)
JITTER: Measure[NodeView] = Measure("jitter", lambda node: node.jitter_ms, format_milliseconds, 0, 5)
LOSS_TO: Measure[NodeView] = Measure("loss to it", lambda node: node.loss_to_percent, _format_percent, 0, 20)
LOSS_FROM: Measure[NodeView] = Measure("loss from it", lambda node: node.loss_from_percent, _format_percent, 0, 20)
RECEIVED: Measure[NodeView] = Measure(
    "received",
    _make_sensor_reader(lambda vitals: vitals.received_bytes_per_s),
    format_bytes_per_second,
    0,
    BUSY_LINK_BYTES_PER_S,
)
SENT: Measure[NodeView] = Measure(
    "sent", _make_sensor_reader(lambda vitals: vitals.sent_bytes_per_s), format_bytes_per_second, 0, BUSY_LINK_BYTES_PER_S
)
JOBS: Measure[NodeView] = Measure(
    "jobs", _make_sensor_reader(lambda vitals: vitals.job_pieces), lambda value: f"{value:.0f}", 0, 4
)
MEASURES = (JOBS, TEMPERATURE, LOAD, MEMORY, TRIP, JITTER, LOSS_TO, LOSS_FROM, RECEIVED, SENT)
APP_CPU: Measure[ServiceView] = Measure("CPU", lambda view: view.cpu_percent, format_cpu, 0, 100)
APP_MEMORY: Measure[ServiceView] = Measure(
    "memory", lambda view: view.memory_mb, lambda value: format_memory(round(value)), 0, 20
)
CONTAINER_CPU = replace(APP_CPU)
CONTAINER_MEMORY = replace(APP_MEMORY)
"""These are other measures than the apps', since a container may have the name of its app."""

Readings = Mapping[Measure[Any], Mapping[str, float]]
"""The readings of each measure, by the name of their node, app or container."""


@frozen_dataclass
class _Slice:
    number: int
    worst: Readings
    """The highest readings in this slice of time."""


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
        readings = _take_readings(snapshot)
        older_slices = self.slices
        if older_slices and older_slices[-1].number == slice_number:
            readings = _merge_peak_readings(readings, older_slices[-1].worst)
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
        return RecentHistory(now_ns, (*slices, _Slice(slice_number, readings)), moves, timelines)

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

    @property
    def slice_count(self) -> int:
        """How many slices the graphs span. They fill their width from the start, and are squeezed up to five minutes."""
        return self.slices[-1].number - self.slices[0].number + 1 if self.slices else 1

    def compute_series(self, name: str, measure: Measure[Any], parts: int) -> tuple[float | None, ...]:
        """Return a graph of the whole history as `parts` points, oldest first: each the highest reading, or None."""
        return _compute_series(self, name, measure, parts)

    def find_peak(self, name: str, measure: Measure[Any]) -> float | None:
        """Return the highest reading of this node, app or container in the whole history, or None if it has none."""
        return _find_peaks(self, measure).get(name)

    def find_cluster_peak(self, measure: Measure[Any]) -> float:
        """Return the highest of all readings of a measure, so that its graphs can have the same scale."""
        return max(_find_peaks(self, measure).values(), default=measure.low)


def _take_readings(snapshot: ClusterSnapshot) -> Readings:
    apps = {row.name: row.service for row in list_workloads(snapshot) if row.service}
    groups: tuple[tuple[tuple[Measure[Any], ...], Mapping[str, object]], ...] = (
        (MEASURES, {node.name: node for node in snapshot.nodes}),
        ((APP_CPU, APP_MEMORY), apps),
        ((CONTAINER_CPU, CONTAINER_MEMORY), {view.name: view for view in snapshot.services}),
    )
    return {
        measure: {name: value for name, subject in subjects.items() if (value := measure.read(subject)) is not None}
        for measures, subjects in groups
        for measure in measures
    }


@lru_cache(maxsize=1024)
def _compute_series(past: RecentHistory, name: str, measure: Measure[Any], parts: int) -> tuple[float | None, ...]:
    """Slices are grouped on a fixed grid, so that a full graph moves only when a group is over.

    The result is cached, since the screen is drawn eight times a second, but the history grows once.
    """
    slices_per_group = -(-past.slice_count // parts)
    peaks: list[float | None] = [None] * -(-past.slice_count // slices_per_group)
    last_group = past.at_ns // SLICE_NS // slices_per_group
    for period in past.slices:
        group = max(0, len(peaks) - 1 - (last_group - period.number // slices_per_group))
        if (reading := period.worst[measure].get(name)) is not None:
            peaks[group] = max(reading, peaks[group] or 0.0)
    return tuple(peaks[part * len(peaks) // parts] for part in range(parts))


@lru_cache(maxsize=64)
def _find_peaks(past: RecentHistory, measure: Measure[Any]) -> Mapping[str, float]:
    return _keep_highest(*(period.worst[measure] for period in past.slices))


def _merge_peak_readings(now: Readings, before: Readings) -> Readings:
    return {measure: _keep_highest(readings, before[measure]) for measure, readings in now.items()}


def _keep_highest(*all_readings: Mapping[str, float]) -> dict[str, float]:
    peaks: dict[str, float] = {}
    for readings in all_readings:
        for name, value in readings.items():
            peaks[name] = max(value, peaks.get(name, value))
    return peaks
