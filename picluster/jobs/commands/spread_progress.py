"""The progress of a job as values and as lines of text; `picluster.jobs.commands.spread_view` draws it on a terminal."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.amounts import format_duration
from picluster.jobs.slots import CONNECTING

TENTHS = 10


@frozen_dataclass
class NodeProgress:
    """The progress of one node at one time."""

    name: str
    slots: int
    done: int
    running: Sequence[tuple[str, float]] = ()
    """The name of each piece on the node, and for how many seconds it has been there."""
    note: str = ""
    """The reason why the node gets fewer pieces than usual, or none at all."""


@frozen_dataclass
class JobProgress:
    """The progress of the whole job at one time."""

    total: int
    done: int
    earlier: int
    """The number of done pieces that an earlier run has finished."""
    failed: int
    elapsed_s: float
    faster: float | None
    """How many times as fast as one node the job is, or None if that is not known yet."""
    nodes: Sequence[NodeProgress]

    @property
    def left_s(self) -> float | None:
        """The estimated seconds until the job ends at its present pace, or None until this run has finished a piece."""
        done_in_this_run = self.done - self.earlier
        return self.elapsed_s / done_in_this_run * (self.total - self.done) if done_in_this_run > 0 else None

    @property
    def summary(self) -> str:
        """The times, speed-up and failures as text, such as `3 min, about 4 min left  5.8 times as fast as one`."""
        remaining = "" if self.left_s is None or self.done >= self.total else f", about {format_duration(self.left_s)} left"
        failed = f"  {self.failed} failed" if self.failed else ""
        faster = "" if self.faster is None else f"  {self.faster:.1f} times as fast as one"
        return f"{format_duration(self.elapsed_s)}{remaining}{faster}{failed}"


class View:
    """The base of all displays of progress. It shows nothing, and so serves for `--json`."""

    def show(self, state: JobProgress) -> None:
        """Show the job's progress; this base class does nothing. It is called several times a second."""

    def leave(self) -> None:
        """Make room for other output that follows; this base class does nothing."""


class LogView(View):
    """A line for each tenth of the job, and when a node comes or goes."""

    def __init__(self, emit: Callable[[str], None]) -> None:
        self._emit = emit
        self._tenth = 0
        self._notes: dict[str, str] = {}

    def show(self, state: JobProgress) -> None:
        """Log a line if a node's note has changed, or another tenth of the job is done. That a node is connecting is not
        logged."""
        for node in state.nodes:
            if node.note != CONNECTING and self._notes.get(node.name, "") != node.note:
                self._notes[node.name] = node.note
                self._emit(f"{node.name}: {node.note or 'healthy again'}")
        tenth = TENTHS * state.done // max(1, state.total)
        if tenth > self._tenth:
            self._tenth = tenth
            self._emit(f"{state.done} of {state.total} done  {state.summary}")
