"""The live dashboard: draws the latest snapshot several times a second, and reads the keyboard.

`diff_renderer` sends the changes, `navigation` has the visible page and the selection, and an `Operator` handles all other
keys.

Without a full terminal (a pipe, `TERM=dumb`), it prints plain text at every important change.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Hashable, Mapping
from dataclasses import replace
from typing import Protocol, TextIO

from picluster.core.conditions.workloads import list_workloads
from picluster.core.console.canvas import Line
from picluster.core.console.diff_renderer import DiffRenderer
from picluster.core.console.glyphs import choose_glyphs
from picluster.core.model.services import Exit
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.portable.terminal import Terminal
from picluster.dashboard.asciicast import Recording
from picluster.dashboard.export import render_plain_text
from picluster.dashboard.navigation import Navigation, Page
from picluster.dashboard.panels.footer import Key
from picluster.dashboard.screen import View, draw_screen, find_chosen_workload, list_selectable
from picluster.lights.boards import Wiring
from picluster.lights.lamp_glyphs import apply_blinking

Source = Callable[[], ClusterSnapshot]
"""Returns the latest snapshot without waiting. Another thread may produce it, since snapshots are immutable."""
Wirings = Callable[[], Mapping[str, Wiring]]
"""Returns the LEDs that the inventory now gives each node."""
LastLines = Callable[[Exit | None], tuple[str, ...]]
"""Returns the log before the exit that is on the screen, without waiting."""

REDRAW_S = 0.125
"""Eight frames a second: enough for every blink pattern."""
POLL_S = 0.25
"""The interval at which plain output checks for changes."""
REUSE_DRAWING_NS = 500_000_000
"""How long a drawing is reused, except for its lamps, while only ages and counters change."""
SAMPLE_INTERVAL_NS = 1_000_000_000
"""The interval of readings for the graphs."""


class Operator(Protocol):
    """The interface for keys that the dashboard itself does not handle."""

    def turn(self) -> None:
        """Do the work that needs no key, such as checking on a running command. This is called before each drawing."""
        ...

    @property
    def keys(self) -> tuple[Key, ...]:
        """The keys that the operator handles, as the footer and the help page list them."""

    @property
    def prompt(self) -> str:
        """A question or a message, shown in place of the keys; empty if there is none."""
        ...

    @property
    def report(self) -> tuple[str, ...]:
        """The output of the last command, if one line is not enough."""
        ...

    @property
    def asking(self) -> bool:
        """Whether a question is open: then all keys are part of the answer."""
        ...

    def press(self, key: str, snapshot: ClusterSnapshot, chosen: str) -> None:
        """Handle a key that the dashboard does not use itself. This must return at once, since it blocks the screen.

        `chosen` is the selected node or service, or empty.
        """
        ...


class ReadOnlyOperator:
    """Handles no keys: the dashboard is read-only."""

    keys: tuple[Key, ...] = ()
    prompt = ""
    report: tuple[str, ...] = ()
    asking = False

    def turn(self) -> None:
        """Do nothing, since a read-only dashboard has no work between drawings."""

    def press(self, key: str, snapshot: ClusterSnapshot, chosen: str) -> None:
        """Ignore the key, since the dashboard is read-only."""


def watch(
    source: Source,
    operator: Operator,
    tape: Recording | None = None,
    wirings: Wirings = dict,
    last_lines: LastLines | None = None,
) -> None:
    """Draw the live dashboard and handle keys until `q`, or until the terminal or the parent process ends. `source` gives
    the snapshots, `operator` handles the keys for actions, and `tape` records all that is drawn.

    Ctrl-C is a KeyboardInterrupt and SIGTERM the caller's own handler or SystemExit, after the terminal was restored.
    """
    view = View(glyphs=choose_glyphs(sys.stdout.encoding))
    renderer = DiffRenderer.for_this_terminal()
    sampled_ns = 0
    drawn_ns = 0
    screen_lines: list[Line] = []
    drawn_state: Hashable = None
    with Terminal() as terminal:
        while not terminal.closed:
            began_ns = time.monotonic_ns()
            columns, rows = terminal.size
            if terminal.take_redraw():
                renderer.forget()
                if tape is not None:
                    tape.resize(columns, rows)
            snapshot = source()
            operator.turn()
            view = replace(view, keys=operator.keys, prompt=operator.prompt, report=operator.report)
            if last_lines is not None:
                view = replace(view, last_lines=last_lines(_find_shown_exit(snapshot, view.browsing)))
            texts = (view.prompt, view.report, view.last_lines)
            current_state = (columns, rows, view.browsing, texts, select_significant_state(snapshot))
            if current_state != drawn_state or began_ns - sampled_ns > SAMPLE_INTERVAL_NS:
                sampled_ns = began_ns
                view = replace(view, past=view.past.with_snapshot(snapshot, began_ns), wirings=wirings())
            if current_state != drawn_state or began_ns - drawn_ns > REUSE_DRAWING_NS:
                screen_lines = draw_screen(snapshot, columns, rows, view)
                drawn_state = current_state
                drawn_ns = began_ns
            output = renderer.paint(apply_blinking(screen_lines, began_ns))
            terminal.write(output)
            if tape is not None:
                tape.write(output)
            spent_s = (time.monotonic_ns() - began_ns) / 1e9
            for key in terminal.keys(max(0.01, REDRAW_S - spent_s)):
                if key == "q" and not (operator.asking or view.browsing.typing):
                    return
                view = replace(view, browsing=_dispatch_key(key, view.browsing, operator, snapshot))


def _find_shown_exit(snapshot: ClusterSnapshot, navigation: Navigation) -> Exit | None:
    row = find_chosen_workload(snapshot, navigation.chosen) if navigation.page is Page.NODE else None
    return row.service.last_exit if row and row.service else None


def _dispatch_key(key: str, navigation: Navigation, operator: Operator, snapshot: ClusterSnapshot) -> Navigation:
    """Return the navigation after this key. Keys that it does not handle, and answers to questions, go to the operator."""
    names = list_selectable(snapshot, navigation.filter, navigation.order)
    is_answer = operator.asking or (key == "escape" and bool(operator.report))
    new_navigation = None if is_answer else navigation.handle_key(key, names)
    if new_navigation is None:
        operator.press(key, snapshot, navigation.chosen)
    return new_navigation or navigation


def select_significant_state(snapshot: ClusterSnapshot) -> Hashable:
    """Return the parts of a snapshot whose change causes new output, which leaves out ages, round trips and counters."""
    return (
        snapshot.cluster,
        tuple((node.name, node.state, node.holds, node.note) for node in snapshot.nodes),
        tuple((floating.name, floating.holder) for floating in snapshot.addresses),
        tuple((row.name, row.state, row.nodes, row.successor) for row in list_workloads(snapshot)),
        tuple(view.restarts for view in snapshot.services),
        snapshot.quorum.alive,
        snapshot.events[-1:],
        snapshot.notices,
    )


def print_on_change(source: Source, output: TextIO) -> None:
    """Print the dashboard as plain text now and after every significant change, until the output is closed or Ctrl-C."""
    glyphs = choose_glyphs(output.encoding)
    printed_state: Hashable = None
    while True:
        snapshot = source()
        current_state = select_significant_state(snapshot)
        try:
            if current_state != printed_state:
                output.write(render_plain_text(snapshot, glyphs=glyphs) + "\n")
                output.flush()
        except BrokenPipeError:
            # The interpreter flushes standard output at exit, which must not cause a second error.
            os.dup2(os.open(os.devnull, os.O_WRONLY), output.fileno())
            return
        printed_state = current_state
        time.sleep(POLL_S)


def run(
    source: Source,
    operator: Operator | None = None,
    tape: Recording | None = None,
    wirings: Wirings = dict,
    last_lines: LastLines | None = None,
) -> None:
    """Show the interactive dashboard on a terminal; without one, print plain text at every change."""
    if Terminal.usable():
        watch(source, operator or ReadOnlyOperator(), tape, wirings, last_lines)
    else:
        print_on_change(source, sys.stdout)
