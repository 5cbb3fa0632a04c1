"""The columns of the table of nodes, from left to right, each with its rank for the available width."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from rich.style import Style

from picluster.core.console.canvas import Align, Frame, Piece, width_of
from picluster.core.console.palette import BAD, NAME, PLAIN, QUIET, WARNING
from picluster.core.console.recent_history import JITTER, JOBS, LOAD, MEMORY, TEMPERATURE, TRIP, Measure
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import NodeView
from picluster.core.texts.amounts import duration
from picluster.core.texts.links import AWAY, LOSSY_PERCENT
from picluster.core.vitals import Verdict
from picluster.core.vitals.card_wear import describe_writes, is_heavy
from picluster.dashboard.panels.links import strip
from picluster.dashboard.panels.node_rows import Entry
from picluster.dashboard.panels.sparkline import course

COURSE_CELLS = (20, 15, 12, 10)
"""The widths of a graph: numbers of equal parts of five minutes."""
VERDICTS = {Verdict.WARNING: WARNING, Verdict.BAD: BAD}


@dataclass(frozen=True)
class Column:
    """A column with a text for each node."""

    title: str
    rank: int
    """Columns with lower ranks are shown first."""
    text: Callable[[NodeView], str]
    align: Align = "right"
    style: Callable[[Entry], Style] = lambda _entry: PLAIN
    gap: int = 2
    """Cells before it."""

    def cells(self, entries: Sequence[Entry], frame: Frame) -> int:
        """The width that it needs; 0 if it is empty."""
        longest = max(width_of(self.text(entry.node)) for entry in entries)
        return min(max(len(self.title), longest), max(len(self.title), frame.inner // 4)) if longest else 0

    def pieces(self, entry: Entry, cells: int, frame: Frame) -> Iterable[Piece]:
        yield frame.fit(self.text(entry.node), cells, self.align), self.style(entry)


@dataclass(frozen=True)
class Course(Column):
    """A graph of a reading over the last minutes, beside the column with its value."""

    measure: Measure = TRIP
    gap: int = 1

    def cells(self, entries: Sequence[Entry], frame: Frame) -> int:
        known = frame.past.slices and any(self.measure.read(entry.node) is not None for entry in entries)
        return COURSE_CELLS[-1] if known else 0

    def pieces(self, entry: Entry, cells: int, frame: Frame) -> Iterable[Piece]:
        yield course(entry.node.name, self.measure, frame, cells), QUIET


@dataclass(frozen=True)
class Links(Column):
    """The node's line of the matrix of links."""

    def cells(self, entries: Sequence[Entry], _frame: Frame) -> int:
        return max(len(entries[0].ways), len(self.title)) if any(entry.node.hears for entry in entries) else 0

    def pieces(self, entry: Entry, cells: int, frame: Frame) -> Iterable[Piece]:
        yield from strip(entry.node, entry.ways, frame)
        yield " " * (cells - len(entry.ways)), PLAIN


def role(node: NodeView) -> str:
    if node.role is Role.MEMBER:
        return "voter" if node.voter else "member"
    return str(node.role.value)


def _loss(node: NodeView) -> str:
    if node.state in AWAY or (node.loss_to_percent is None and node.loss_from_percent is None):
        return ""
    both = ("?" if loss is None else str(loss) for loss in (node.loss_to_percent, node.loss_from_percent))
    return "/".join(both) + " %"


def _loss_style(entry: Entry) -> Style:
    worst = max(entry.node.loss_to_percent or 0, entry.node.loss_from_percent or 0)
    return WARNING if worst >= LOSSY_PERCENT else PLAIN


def card_style(entry: Entry) -> Style:
    return WARNING if is_heavy(entry.node.card_mb_a_day) else QUIET


def _nothing(_node: NodeView) -> str:
    return ""


def _quiet(_entry: Entry) -> Style:
    return QUIET


def _name(_entry: Entry) -> Style:
    return NAME


def _value(title: str, rank: int, measure: Measure, reading: str = "") -> Column:
    """A column with the present value, in the colour of the verdict on that reading."""

    def text(node: NodeView) -> str:
        value = measure.read(node)
        return "" if value is None else measure.words(value)

    return Column(title, rank, text, style=lambda entry: VERDICTS.get(entry.verdict(reading), PLAIN))


COLUMNS = (
    Column("holds", 0, lambda node: ", ".join(node.holds), "left", _name),
    Links("links", 3, _nothing, "left"),
    _value("jobs", 1, JOBS),
    _value("temp", 1, TEMPERATURE, "temperature"),
    Course("", 5, _nothing, measure=TEMPERATURE),
    _value("load", 4, LOAD, "load"),
    Course("", 7, _nothing, measure=LOAD),
    _value("memory", 10, MEMORY, "memory"),
    Column("card", 6, lambda node: describe_writes(node.card_mb_a_day), "right", card_style),
    _value("trip", 2, TRIP),
    _value("jitter", 8, JITTER),
    Course("", 9, _nothing, measure=JITTER),
    Column("loss", 6, _loss, "right", _loss_style),
    Column("role", 11, role, "left", _quiet),
    Column("up for", 12, lambda node: "" if node.uptime_s is None else duration(node.uptime_s), "right", _quiet),
    Column("version", 13, lambda node: node.version, "left", _quiet),
    Column("endpoint", 14, lambda node: node.endpoint, "left", _quiet),
)
