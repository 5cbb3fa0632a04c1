"""The progress of a job as values and as lines of text; `picluster.jobs.commands.spread_view` draws it on a terminal."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from picluster.core.texts.amounts import duration
from picluster.jobs.slots import CONNECTING

TENTHS = 10


@dataclass(frozen=True, slots=True)
class NodeState:
    name: str
    slots: int
    done: int
    running: Sequence[tuple[str, float]] = ()
    """The names of its pieces, and for how many seconds they have been there."""
    note: str = ""
    """Why it gets less, or nothing."""


@dataclass(frozen=True, slots=True)
class State:
    """The job at one time."""

    total: int
    done: int
    earlier: int
    failed: int
    elapsed_s: float
    faster: float | None
    nodes: Sequence[NodeState]

    @property
    def left_s(self) -> float | None:
        """The remaining time, if the others take as long."""
        now = self.done - self.earlier
        return self.elapsed_s / now * (self.total - self.done) if now > 0 else None

    @property
    def words(self) -> str:
        """`3 min, about 4 min left  5.8 times as fast as one`."""
        left = "" if self.left_s is None or self.done >= self.total else f", about {duration(self.left_s)} left"
        failed = f"  {self.failed} failed" if self.failed else ""
        faster = "" if self.faster is None else f"  {self.faster:.1f} times as fast as one"
        return f"{duration(self.elapsed_s)}{left}{faster}{failed}"


class View:
    """Shows nothing: for `--json`."""

    def show(self, state: State) -> None:
        """Called several times a second."""

    def leave(self) -> None:
        """Other output follows."""


class LogView(View):
    """A line for each tenth of the job, and when a node comes or goes."""

    def __init__(self, emit: Callable[[str], None]) -> None:
        self._emit = emit
        self._tenth = 0
        self._notes: dict[str, str] = {}

    def show(self, state: State) -> None:
        for node in state.nodes:
            if node.note != CONNECTING and self._notes.get(node.name, "") != node.note:
                self._notes[node.name] = node.note
                self._emit(f"{node.name}: {node.note or 'well again'}")
        tenth = TENTHS * state.done // max(1, state.total)
        if tenth > self._tenth:
            self._tenth = tenth
            self._emit(f"{state.done} of {state.total} done  {state.words}")
