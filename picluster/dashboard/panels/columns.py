"""The rows of the table of nodes, and its columns from left to right, each with its rank for the available width."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache

from rich.style import Style

from picluster.core.conditions.link_faults import LOSSY_PERCENT, NOT_SENDING_STATES, PathState, judge_paths
from picluster.core.console.canvas import Align, Frame, Piece, measure_text_width
from picluster.core.console.palette import BAD, NAME, PLAIN, QUIET, WARNING
from picluster.core.console.recent_history import JITTER, JOBS, LOAD, MEMORY, TEMPERATURE, TRIP, Measure
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.amounts import format_duration
from picluster.core.vitals import Rating, Reading, judge, troubles
from picluster.core.vitals.card_wear import describe_writes, is_heavy
from picluster.dashboard.panels.graphs import describe_scale, draw_sparkline
from picluster.dashboard.panels.links import draw_link_symbols
from picluster.lights.lamp_glyphs import draw_state_lamp
from picluster.lights.state_colours import Light, light_of

GRAPH_WIDTHS = (20, 15, 12, 10)
"""The widths of a graph: numbers of equal parts of five minutes."""
VERDICT_STYLES = {Rating.WARNING: WARNING, Rating.BAD: BAD}


@frozen_dataclass
class NodeRow:
    """A node, with the states of its links and its bad sensor readings."""

    node: NodeView
    ways: tuple[PathState, ...]
    """The states of its links from each node, in the snapshot's order."""
    troubles: Sequence[Reading]
    """Readings of its board that are a warning or bad, the bad ones first."""

    @property
    def light(self) -> Light:
        """The pattern that the LEDs of the node's board show."""
        return light_of(self.node, unhealthy=bool(self.troubles) and self.troubles[0].verdict is Rating.BAD)

    def draw_leds(self, frame: Frame, width: int = 0) -> list[Piece]:
        """Return the LEDs of the node's board, or the glyph of its state if they are not known, and spaces up to `width`."""
        leds = frame.leds.get(self.node.name) or [draw_state_lamp(self.node.state, self.light, frame)]
        return [*leds, (" " * (1 + max(0, width - len(leds))), PLAIN)]

    def verdict_on(self, name: str) -> Rating:
        """Return whether the node's sensor reading of this name is good, a warning or bad. A missing one counts as good."""
        return next((reading.verdict for reading in self.troubles if reading.name == name), Rating.GOOD)


def measure_leds_width(frame: Frame) -> int:
    """Return the width of a column with the LEDs of all nodes, without the space after it."""
    return max(1, max(map(len, frame.leds.values()), default=0))


@lru_cache(maxsize=4)
def build_node_rows(snapshot: ClusterSnapshot) -> tuple[NodeRow, ...]:
    """The rows are in the snapshot's order. They are cached, since several panels need them, each for its height first."""
    return tuple(
        NodeRow(node, ways, troubles(judge(node.vitals, snapshot.slack_ms)))
        for node, ways in zip(snapshot.nodes, judge_paths(snapshot), strict=True)
    )


@dataclass(frozen=True)
class Column:
    """A column with a text for each node."""

    title: str
    rank: int
    """Columns with lower ranks are shown first."""
    text: Callable[[NodeView], str]
    align: Align = "right"
    style: Callable[[NodeRow], Style] = lambda _entry: PLAIN
    gap: int = 2
    """The number of empty cells before the column."""

    def measure_width(self, entries: Sequence[NodeRow], frame: Frame) -> int:
        """Return the width that the column needs for these nodes, up to a quarter of the line; 0 if it is empty."""
        longest = max(measure_text_width(self.text(entry.node)) for entry in entries)
        return min(max(len(self.title), longest), max(len(self.title), frame.inner_width // 4)) if longest else 0

    def describe(self, _frame: Frame) -> str:
        return self.title

    def draw_cell(self, entry: NodeRow, width: int, frame: Frame) -> Iterable[Piece]:
        yield frame.fit(self.text(entry.node), width, self.align), self.style(entry)


@dataclass(frozen=True)
class GraphColumn(Column):
    """A graph of a reading over the last minutes, beside the column with its value."""

    measure: Measure[NodeView] = TRIP
    gap: int = 1

    def describe(self, frame: Frame) -> str:
        return describe_scale("", self.measure, frame)

    def measure_width(self, entries: Sequence[NodeRow], frame: Frame) -> int:
        """Return the smallest width of a graph, or 0 if there are no readings to draw."""
        has_readings = frame.past.slices and any(self.measure.read(entry.node) is not None for entry in entries)
        return GRAPH_WIDTHS[-1] if has_readings else 0

    def draw_cell(self, entry: NodeRow, width: int, frame: Frame) -> Iterable[Piece]:
        yield draw_sparkline(entry.node.name, self.measure, frame, width)


@dataclass(frozen=True)
class LinksColumn(Column):
    """The node's line of the matrix of links."""

    def measure_width(self, entries: Sequence[NodeRow], _frame: Frame) -> int:
        """Return the width for one symbol per node, or for the title if that is longer; 0 if no node reports its links."""
        return max(len(entries[0].ways), len(self.title)) if any(entry.node.hears for entry in entries) else 0

    def draw_cell(self, entry: NodeRow, width: int, frame: Frame) -> Iterable[Piece]:
        """Yield the symbols for what the node receives from each node, padded to `width`."""
        yield from draw_link_symbols(entry.node, entry.ways, frame)
        yield " " * (width - len(entry.ways)), PLAIN


def describe_role(node: NodeView) -> str:
    """Return the node's role in a word, such as `witness`. For an ordinary member it says whether it votes."""
    if node.role is Role.MEMBER:
        return "votes" if node.voter else "no vote"
    return str(node.role.value)


def _format_loss(node: NodeView) -> str:
    """Return the loss of datagrams to and from the node, such as `2/0 %`; empty if it is unknown or the node is away."""
    if node.state in NOT_SENDING_STATES or (node.loss_to_percent is None and node.loss_from_percent is None):
        return ""
    percentages = ("?" if loss is None else str(loss) for loss in (node.loss_to_percent, node.loss_from_percent))
    return "/".join(percentages) + " %"


def _choose_loss_style(entry: NodeRow) -> Style:
    worst = max(entry.node.loss_to_percent or 0, entry.node.loss_from_percent or 0)
    return WARNING if worst >= LOSSY_PERCENT else PLAIN


def choose_card_writes_style(entry: NodeRow) -> Style:
    return WARNING if is_heavy(entry.node.card_mb_a_day) else QUIET


def _get_empty_text(_node: NodeView) -> str:
    """Return an empty string, as the text of a column that draws its cells in another way."""
    return ""


def _get_quiet_style(_entry: NodeRow) -> Style:
    return QUIET


def _get_name_style(_entry: NodeRow) -> Style:
    return NAME


def _build_measure_column(title: str, rank: int, measure: Measure[NodeView], reading: str = "") -> Column:
    """Return a column with each node's present value of a measure, coloured by the verdict on the sensor `reading`.

    Where not all columns fit, those with a lower `rank` get room first.
    """

    def format_value(node: NodeView) -> str:
        value = measure.read(node)
        return "" if value is None else measure.words(value)

    return Column(title, rank, format_value, style=lambda entry: VERDICT_STYLES.get(entry.verdict_on(reading), PLAIN))


COLUMNS = (
    Column("serves", 0, lambda node: ", ".join(node.holds), "left", _get_name_style),
    LinksColumn("links", 3, _get_empty_text, "left"),
    _build_measure_column("jobs", 1, JOBS),
    _build_measure_column("temp", 1, TEMPERATURE, "temperature"),
    GraphColumn("", 5, _get_empty_text, measure=TEMPERATURE),
    _build_measure_column("load", 4, LOAD, "load"),
    GraphColumn("", 7, _get_empty_text, measure=LOAD),
    _build_measure_column("memory", 10, MEMORY, "memory"),
    Column("card", 6, lambda node: describe_writes(node.card_mb_a_day), "right", choose_card_writes_style),
    _build_measure_column("ping", 2, TRIP),
    _build_measure_column("jitter", 8, JITTER),
    GraphColumn("", 9, _get_empty_text, measure=JITTER),
    Column("loss", 6, _format_loss, "right", _choose_loss_style),
    Column("role", 11, describe_role, "left", _get_quiet_style),
    Column(
        "up for", 12, lambda node: "" if node.uptime_s is None else format_duration(node.uptime_s), "right", _get_quiet_style
    ),
    Column("version", 13, lambda node: node.version, "left", _get_quiet_style),
    Column("IP address", 14, lambda node: node.endpoint, "left", _get_quiet_style),
)
