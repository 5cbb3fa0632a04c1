"""The live dashboard on a real pseudo-terminal, in a pipe, and what it sends."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from dataclasses import replace

import pytest
from rich.color import ColorSystem

from picluster.core.console.canvas import Line
from picluster.core.console.diff_renderer import DiffRenderer
from picluster.dashboard.live import select_significant_state
from picluster.dashboard.screen import View, draw_screen
from picluster.lights.lamp_glyphs import apply_blinking
from tests.dashboard.example import DEMO_KEYS, HEALTHY, SILENT
from tests.support.pty_jobs import DEADLINE_S, ROOT, job

pytestmark = pytest.mark.slow

LIVE = [sys.executable, "-m", "tests.dashboard.preview", "live"]
VIEW = View(keys=DEMO_KEYS)
COLOURED = re.compile(r"\x1b\[[0-9;]*(3[0-7]|38|9[0-7])[;m]")


class Screen:
    """The few commands that the painter uses, carried out."""

    def __init__(self, columns: int, rows: int) -> None:
        self.rows = [" " * columns for _ in range(rows)]

    def take(self, sent: str) -> None:
        for row, column, written in re.findall(r"\x1b\[(\d+);(\d+)H((?:[^\x1b]|\x1b\[[0-9;]*m)*)", sent):
            text, start, before = re.sub(r"\x1b\[[0-9;]*m", "", written), int(column) - 1, self.rows[int(row) - 1]
            self.rows[int(row) - 1] = before[:start] + text + before[start + len(text) :]


def text(drawn: list[Line]) -> list[str]:
    return ["".join(segment.text for segment in line) for line in drawn]


def test_only_what_differs_is_sent() -> None:
    painter, screen = DiffRenderer(ColorSystem.TRUECOLOR), Screen(80, 24)
    before, after = draw_screen(HEALTHY, 80, 24, VIEW), draw_screen(SILENT, 80, 24, VIEW)
    first = painter.paint(before)
    assert first.count(";1H") == 24
    screen.take(first)
    assert screen.rows == text(before)
    assert painter.paint(draw_screen(HEALTHY, 80, 24, VIEW)) == ""
    moved = draw_screen(
        replace(
            HEALTHY, addresses=(replace(HEALTHY.addresses[0], held_for_s=61), HEALTHY.addresses[1]), events=SILENT.events
        ),
        80,
        24,
        VIEW,
    )
    second = painter.paint(moved)
    assert 0 < len(second) < len(first) / 4
    screen.take(second)
    assert screen.rows == text(moved)
    screen.take(painter.paint(after))  # a problem moves all lines below it
    assert screen.rows == text(after)
    painter.forget()
    assert painter.paint(after).count(";1H") == 24


def test_a_calm_second_costs_a_slow_line_little() -> None:
    painter = DiffRenderer(ColorSystem.EIGHT_BIT)
    drawn = draw_screen(HEALTHY, 80, 24, VIEW)
    painter.paint(apply_blinking(drawn, 0))
    moments = range(125_000_000, 1_125_000_000, 125_000_000)
    assert 0 < sum(len(painter.paint(apply_blinking(drawn, now_ns))) for now_ns in moments) < 1_500


def test_without_colours_bold_and_dim_remain() -> None:
    sent = DiffRenderer(ColorSystem.TRUECOLOR, colours=False).paint(draw_screen(SILENT, 80, 24, VIEW))
    assert not COLOURED.search(sent)
    assert "\x1b[1m" in sent
    assert "\x1b[2m" in sent


def test_ages_and_counters_are_not_worth_a_new_plain_rendering() -> None:
    older = replace(HEALTHY, clock="12:03:42", nodes=tuple(replace(node, heard_s=0.5) for node in HEALTHY.nodes))
    assert select_significant_state(older) == select_significant_state(HEALTHY)
    assert select_significant_state(SILENT) != select_significant_state(HEALTHY)


def test_it_draws_listens_resizes_and_quits() -> None:
    with job(LIVE) as running:
        running.shows("Any one Pi can fail")
        running.type(b"3")
        running.shows("No majority: 2 of 5 votes")
        running.type(b"?")
        running.shows("cannot reach a majority, so holds no address")
        running.type(b"\x1b")
        running.shows("addresses")
        running.resize(200, 50)
        running.shows("\x1b[50;1H")
        running.type(b"q")
        assert running.hears("ended ") == "0"
        running.shows("\x1b[?1049l")
        assert running.modes() == running.before


@pytest.mark.parametrize(("environment", "coloured"), [({"NO_COLOR": "1"}, False), ({"COLORTERM": "truecolor"}, True)])
def test_no_color_is_obeyed(environment: dict[str, str], coloured: bool) -> None:
    with job(LIVE, environment) as running:
        running.until(lambda: "\x1b[24;1H" in running.output, "first drawing")
        assert bool(COLOURED.search(running.output)) is coloured
        running.type(b"q")
        running.hears("ended ")


def test_an_ascii_terminal_gets_ascii() -> None:
    with job(LIVE, {"PYTHONIOENCODING": "ascii"}) as running:
        running.until(lambda: "\x1b[24;1H" in running.output, "first drawing")
        assert running.output.isascii()


def test_a_dumb_terminal_gets_plain_lines() -> None:
    with job(LIVE, {"TERM": "dumb"}) as running:
        running.shows("Any one Pi can fail")
        running.shows("pi1 is back after 91 s")
        assert "\x1b" not in running.output
        running.type(b"\x03")
        running.hears("ended ")


def test_a_pipe_gets_plain_lines_whenever_something_changes_and_may_be_closed() -> None:
    program = """
import itertools, sys
from tests.dashboard.example import HEALTHY, SILENT
from picluster.dashboard.live import run
scenes = itertools.cycle([HEALTHY, HEALTHY, SILENT])
run(lambda: next(scenes))
"""
    environment = {**os.environ, "PYTHONIOENCODING": "utf-8"}
    command = [sys.executable, "-c", program]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, cwd=ROOT, env=environment) as running:
        assert running.stdout is not None
        assert running.stderr is not None
        heads: list[str] = []
        while len(heads) < 2:
            line = running.stdout.readline().decode()
            assert "\x1b" not in line
            heads += [line.split()[1]] if " home  " in line else []
        running.stdout.close()
        assert heads == ["healthy", "degraded"]
        assert running.wait(DEADLINE_S) == 0
        assert running.stderr.read() == b""
