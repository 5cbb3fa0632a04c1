"""The present state of each node's work, from its progress messages; for the live display, and after an interruption."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from picluster.provision.nodes.progress import Progress, ProgressKind


@dataclass(slots=True)
class ProgressRow:
    """The state of the work on one node."""

    node: str
    began_s: float
    """The time at which the work began, on the table's clock."""
    doing: str = ""
    note: str = ""
    """Why it waits, or a command's last line of output."""
    done: int = 0
    of: int = 0
    kind: ProgressKind = ProgressKind.STAGE
    ended_s: float | None = None
    due_s: float = 0.0
    """When the present stage ends, or 0."""
    farewell: str = ""

    @property
    def is_running(self) -> bool:
        return self.kind not in {ProgressKind.ENDED, ProgressKind.FAILED}

    def elapsed_s(self, now_s: float) -> float:
        """Return how many seconds the node has worked, until its end or until now."""
        return (now_s if self.ended_s is None else self.ended_s) - self.began_s


class ProgressTable:
    """A row for each node, in the order of the inventory."""

    def __init__(self, nodes: Iterable[str], now_s: Callable[[], float] = time.monotonic) -> None:
        self.now_s = now_s
        began_s = now_s()
        self.rows = {node: ProgressRow(node, began_s) for node in nodes}

    def record(self, progress: Progress) -> None:
        """Messages of nodes without a row are ignored."""
        row = self.rows.get(progress.node)
        if row is None or progress.kind is ProgressKind.NOTE:
            return  # as for another node, which was only asked for its state
        row.kind = progress.kind
        row.ended_s = None
        row.due_s = progress.lasts_s and self.now_s() + progress.lasts_s
        row.farewell = progress.farewell
        match progress.kind:
            case ProgressKind.OUTPUT | ProgressKind.WAIT:
                row.note = progress.text
            case ProgressKind.STAGE | ProgressKind.STEP:
                row.doing = progress.text
                row.note = ""
                row.done = progress.done
                row.of = progress.of
            case ProgressKind.ENDED:
                row.done = row.of
                row.note = ""
                row.ended_s = self.now_s()
            case ProgressKind.FAILED:
                row.note = progress.text
                row.ended_s = self.now_s()

    def describe_unfinished(self, nodes: Iterable[str]) -> list[str]:
        """Return a line for each of these nodes that says how far it got before an interruption."""
        return [f"{node}: {_describe_progress(self.rows[node])}" for node in nodes if node in self.rows]


def _describe_progress(row: ProgressRow) -> str:
    """Return a phrase that says how far a node got before an interruption."""
    if row.of:
        return f"{row.done} of {row.of} steps are done; the node will finish the current one: {row.doing}"
    return f"stopped while {row.doing}" if row.doing else "nothing was done"
