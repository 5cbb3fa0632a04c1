"""Terminal output for verbs that work on many nodes: questions, log lines, a live display, prefixed output."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from picluster.core.console.dialogue import ONGOING, ask_at_terminal, show_message
from picluster.core.console.log_lines import clean_log_line
from picluster.core.console.progress_line import PROGRESS_LINE, REPEAT_S, RepetitionFilter, can_redraw
from picluster.core.model.inventory import Node
from picluster.core.texts.amounts import join_first_few
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.progress_table import ProgressTable

COLOURS = (36, 33, 35, 32, 34, 96, 93, 95)
"""The colours of the nodes' names before their lines, in turn (ECMA-48 SGR)."""
SLOW_LOGIN_S = 1.0
BRIEF_S = 2.0


class QuietWatcher:
    """A watcher that asks questions, and shows no progress but slow logins. It is the base class of all watchers."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.ledger = ProgressTable(node.name for node in nodes)
        self._logins_began_s: dict[str, float] = {}
        self._login_text = ""
        self._covered_text = ""
        """The command's own progress, which returns after the logins."""

    @contextmanager
    def time_login(self, node: str) -> Iterator[None]:
        """Any thread may call this."""
        self._logins_began_s[node] = time.monotonic()
        try:
            yield
        finally:
            self._logins_began_s.pop(node, None)

    def handle_progress(self, progress: Progress) -> None:
        """Record a node's progress message in the table, and print nothing."""
        self.ledger.record(progress)

    def tick(self) -> None:
        """In a terminal, name the nodes whose logins keep the command waiting, as those of dead Pis do."""
        slow_since_s = time.monotonic() - SLOW_LOGIN_S
        slow = sorted(node for node, began_s in self._logins_began_s.copy().items() if began_s < slow_since_s)
        text = f"connecting to {join_first_few(slow)}{ONGOING}" if slow and can_redraw(sys.stderr) else ""
        if text == self._login_text:
            return
        if PROGRESS_LINE.text != self._login_text or not self._login_text:
            self._covered_text = PROGRESS_LINE.text
        self._login_text = text
        if text or self._covered_text:
            PROGRESS_LINE.show(text or self._covered_text)
        else:
            PROGRESS_LINE.erase()

    def answer(self, question: str, *, secret: bool) -> str:
        """Ask the user a question at the terminal, and return the answer. A secret answer is not echoed."""
        return ask_at_terminal(question, secret=secret)

    def clear_display(self) -> None:
        """Remove the live display, if this watcher has one, so that other output can follow."""
        PROGRESS_LINE.erase()

    def report_interruption(self, unfinished: Sequence[str]) -> None:
        """Let a subclass report the nodes that had not finished at Ctrl-C. This is called after all connections are
        closed."""


class InterruptReporter(QuietWatcher):
    """Shows notes, and reports unfinished nodes after Ctrl-C."""

    def handle_progress(self, progress: Progress) -> None:
        super().handle_progress(progress)
        if progress.kind is ProgressKind.NOTE:
            self.clear_display()
            show_message(progress.text)

    def report_interruption(self, unfinished: Sequence[str]) -> None:
        """Tell the user that Ctrl-C has interrupted the work, and how far each unfinished node got."""
        if farewell := next((row.farewell for row in self.ledger.rows.values() if row.farewell), ""):
            show_message(f"\n{farewell}")
            return
        show_message("\ninterrupted; all connections are closed. Completed steps are kept; run the command again to resume")
        for line in self.ledger.describe_unfinished(unfinished):
            show_message(line)


class LogWatcher(InterruptReporter):
    """Prints a few lines for a log: each stage of a node once, and a step only after a long silence, unless `verbose`.

    One that `is_brief` leaves out the stages that end within `BRIEF_S`.
    """

    def __init__(
        self,
        nodes: Sequence[Node],
        *,
        verbose: bool = False,
        is_brief: bool = False,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(nodes)
        self._verbose = verbose
        self._now_s = now_s
        self._repetitions = RepetitionFilter(now_s)
        self._logged_s = now_s()
        self._last_text_by_node: dict[str, str] = {}
        self._is_brief = is_brief and not verbose
        self._held: dict[str, tuple[Progress, float]] = {}
        """The stage of each node that is not logged yet, and when it began."""

    def handle_progress(self, progress: Progress) -> None:
        super().handle_progress(progress)
        earlier = self._held.pop(progress.node, None)
        if self._is_brief and progress.kind is ProgressKind.STAGE:
            self._held[progress.node] = earlier if earlier and earlier[0] == progress else (progress, self._now_s())
        else:
            self._log(progress)

    def tick(self) -> None:
        super().tick()
        for node, (progress, began_s) in list(self._held.items()):
            if self._now_s() >= began_s + BRIEF_S:
                del self._held[node]
                self._log(progress)

    def _log(self, progress: Progress) -> None:
        text = self._format_progress(progress)
        if not text or self._last_text_by_node.get(progress.node) == progress.text:
            return
        self._last_text_by_node[progress.node] = progress.text
        if self._verbose or self._repetitions.admit(f"{progress.node}: {text}"):
            self._logged_s = self._now_s()
            show_message(f"{progress.node}: {text}")

    def _format_progress(self, progress: Progress) -> str:
        """Return an empty string for a message that is not logged."""
        match progress.kind:
            case ProgressKind.STEP if self._verbose or self._now_s() >= self._logged_s + REPEAT_S:
                count = f"{progress.done + 1}/{progress.of} " if progress.of else ""
                return f"{count}{progress.text}"
            case ProgressKind.FAILED:
                return f"✗ {progress.text}"
            case ProgressKind.STAGE | ProgressKind.WAIT:
                return progress.text
        return ""


class LiveWatcher(InterruptReporter):
    """A watcher that shows each node's progress in a live display on the terminal."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        from picluster.provision.nodes.progress_rows import ProgressView  # noqa: PLC0415  loaded only for a terminal

        super().__init__(nodes)
        self._view = ProgressView(self.ledger)

    def tick(self) -> None:
        self._view.draw()

    def answer(self, question: str, *, secret: bool) -> str:
        """Remove the live display, ask the user a question, and return the answer. With `secret`, the answer is not
        echoed."""
        self._view.erase()
        return ask_at_terminal(question, secret=secret)

    def clear_display(self) -> None:
        self._view.erase()


class PrefixedOutput(QuietWatcher):
    """A watcher that prints the output of commands, with the node's name before each line."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(nodes)
        self._width = max((len(node.name) for node in nodes), default=0)
        self._index_by_node = {node.name: number for number, node in enumerate(nodes)}
        self._uses_colours = sys.stdout.isatty() and "NO_COLOR" not in os.environ

    def handle_progress(self, progress: Progress) -> None:
        """Record a progress message. If it is a line of output or a failure, print it after the node's name."""
        super().handle_progress(progress)
        if progress.kind is ProgressKind.OUTPUT:
            PROGRESS_LINE.erase()
            print(f"{self._format_prefix(progress.node)} {progress.text}", flush=True)
        elif progress.kind is ProgressKind.FAILED:
            show_message(f"{progress.node:<{self._width}} ✗ {progress.text}")

    def _format_prefix(self, node: str) -> str:
        """Return the prefix of a node's output lines: its padded name and a bar, coloured on a terminal."""
        name = f"{node:<{self._width}}"
        if not self._uses_colours:
            return f"{name} │"
        return f"\x1b[{COLOURS[self._index_by_node.get(node, 0) % len(COLOURS)]}m{name} │\x1b[0m"


class JournalLines(PrefixedOutput):
    """A watcher that prints the output of `journalctl --all` as plain text."""

    def handle_progress(self, progress: Progress) -> None:
        """Handle a progress message like the base class, but reduce a line of the journal to plain text first."""
        super().handle_progress(
            replace(progress, text=clean_log_line(progress.text)) if progress.kind is ProgressKind.OUTPUT else progress
        )


def choose_watcher(
    nodes: Sequence[Node], *, quiet: bool = False, verbose: bool = False, is_brief: bool = False
) -> QuietWatcher:
    """Return the watcher that shows progress: a silent one if `quiet`, a live display on a terminal, and otherwise log
    lines."""
    if quiet:
        return QuietWatcher(nodes)
    return LiveWatcher(nodes) if can_redraw(sys.stderr) else LogWatcher(nodes, verbose=verbose, is_brief=is_brief)
