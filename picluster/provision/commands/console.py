"""Terminal output for verbs that work on many nodes: questions, log lines, a live display, prefixed output."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from dataclasses import replace

from picluster.core.console.dialogue import show_message, typed
from picluster.core.console.log_lines import plain_line
from picluster.core.model.inventory import Node
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.progress_table import ProgressTable

COLOURS = (36, 33, 35, 32, 34, 96, 93, 95)
"""The colours of the nodes' names before their lines, in turn (ECMA-48 SGR)."""


class Quiet:
    """Shows no progress, but records it and asks questions. The base of all watchers."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.ledger = ProgressTable(node.name for node in nodes)

    def hear(self, progress: Progress) -> None:
        self.ledger.hear(progress)

    def tick(self) -> None:
        """Nothing to update."""

    def answer(self, question: str, *, secret: bool) -> str:
        return typed(question, secret=secret)

    def leave(self) -> None:
        """Stop drawing: other output follows."""

    def interrupted(self, unfinished: Sequence[str]) -> None:
        """Called after Ctrl-C, when all connections are closed, with the nodes that had not finished."""


class InterruptReporter(Quiet):
    """Reports unfinished nodes after Ctrl-C."""

    def interrupted(self, unfinished: Sequence[str]) -> None:
        show_message("\ninterrupted; all connections are closed. Completed steps stay; run it again to continue")
        for line in self.ledger.unfinished(unfinished):
            show_message(line)


class LogWatcher(InterruptReporter):
    """A line for each progress message, for logs."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(nodes)
        self._last: dict[str, str] = {}

    def hear(self, progress: Progress) -> None:
        super().hear(progress)
        line = self._line(progress)
        if line and self._last.get(progress.node) != progress.text:
            self._last[progress.node] = progress.text
            show_message(f"{progress.node}: {line}")

    def _line(self, progress: Progress) -> str:
        match progress.kind:
            case Kind.STEP:
                count = f"{progress.done + 1}/{progress.of} " if progress.of else ""
                return f"{count}{progress.text}"
            case Kind.FAILED:
                return f"✗ {progress.text}"
            case Kind.STAGE | Kind.WAIT:
                return progress.text
        return ""


class LiveWatcher(InterruptReporter):
    """A live display, for terminals."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        from picluster.provision.nodes.progress_rows import ProgressView  # noqa: PLC0415  loaded only for a terminal

        super().__init__(nodes)
        self._view = ProgressView(self.ledger)

    def tick(self) -> None:
        self._view.draw()

    def answer(self, question: str, *, secret: bool) -> str:
        self._view.leave()
        return typed(question, secret=secret)

    def leave(self) -> None:
        self._view.leave()


class Prefixed(Quiet):
    """The output of commands, each line prefixed by its node."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(nodes)
        self._width = max((len(node.name) for node in nodes), default=0)
        self._numbers = {node.name: number for number, node in enumerate(nodes)}
        self._colours = sys.stdout.isatty() and "NO_COLOR" not in os.environ

    def hear(self, progress: Progress) -> None:
        super().hear(progress)
        if progress.kind is Kind.OUTPUT:
            print(f"{self._before(progress.node)} {progress.text}", flush=True)
        elif progress.kind is Kind.FAILED:
            show_message(f"{progress.node:<{self._width}} ✗ {progress.text}")

    def _before(self, node: str) -> str:
        name = f"{node:<{self._width}}"
        if not self._colours:
            return f"{name} │"
        return f"\x1b[{COLOURS[self._numbers.get(node, 0) % len(COLOURS)]}m{name} │\x1b[0m"


class JournalLines(Prefixed):
    """The output of `journalctl --all`."""

    def hear(self, progress: Progress) -> None:
        super().hear(replace(progress, text=plain_line(progress.text)) if progress.kind is Kind.OUTPUT else progress)


def watcher_for(nodes: Sequence[Node], *, quiet: bool = False) -> Quiet:
    """A live display on a terminal, otherwise lines."""
    if quiet:
        return Quiet(nodes)
    on_terminal = sys.stderr is not None and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
    return LiveWatcher(nodes) if on_terminal else LogWatcher(nodes)
