"""What a large screen has besides: the outlook in large letters, graphs of all nodes, and quiet where all is over."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.console.canvas import Frame, Line
from picluster.core.console.glyphs import ASCII
from picluster.core.console.palette import BAD, WARNING
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, EventView, NodeState
from picluster.dashboard.navigation import Navigation, Page
from picluster.dashboard.panels import events
from picluster.dashboard.panels.banner import draw_large_letters
from picluster.dashboard.screen import View, draw_screen
from tests.dashboard.example import DEMO_KEYS, HEALTHY, SILENT, WEB, past_of


def text(drawn: list[Line]) -> list[str]:
    return ["".join(segment.text for segment in line).rstrip() for line in drawn]


def screen(snapshot: ClusterSnapshot, width: int, height: int) -> list[str]:
    return text(draw_screen(snapshot, width, height, View(keys=DEMO_KEYS, past=past_of(snapshot))))


@pytest.mark.parametrize(("width", "height"), [(200, 50), (100, 60)])
def test_a_large_screen_is_used(width: int, height: int) -> None:
    drawn = screen(HEALTHY, width, height)
    assert sum(not line for line in drawn) < height / 2
    assert sum(line.count("│ temp ") for line in drawn) == 4
    assert any(len(line) > width - 5 and "▂" in line for line in drawn)


@pytest.mark.parametrize("page", [Page.OVERVIEW, Page.LINKS])
def test_a_reading_that_no_board_has_gets_no_column(page: Page) -> None:
    bare = replace(HEALTHY, nodes=tuple(replace(node, vitals=None) for node in HEALTHY.nodes))
    drawn = "\n".join(text(draw_screen(bare, 200, 50, View(past=past_of(bare), browsing=Navigation(page)))))
    assert "ping" in drawn
    assert "temp" not in drawn


def test_large_letters_are_those_of_the_word() -> None:
    assert draw_large_letters("at", "#", 1) == [" #  ###", "# #  # ", "###  # ", "# #  # ", "# #  # "]
    assert draw_large_letters("t", "#", 2)[0] == "######"


@pytest.mark.parametrize(
    ("change", "word"), [({"addresses": (replace(WEB, holder=None),)}, "DOWN"), ({"outdated": True}, "UNKNOWN")]
)
def test_bad_news_is_in_large_red_letters(change, word: str) -> None:
    drawn = draw_screen(replace(HEALTHY, **change), 200, 50, View(glyphs=ASCII))
    assert [line[1].text for line in drawn[2:7] if line[1].style == BAD] == draw_large_letters(word, "#", 2)


def red(snapshot: ClusterSnapshot, event: EventView, style=BAD) -> bool:
    drawn = events.PANEL.draw(replace(snapshot, events=(event,)), Frame(100), 5)
    return any(piece.style == style and "fell" in piece.text for line in drawn for piece in line)


def test_what_is_over_is_quiet() -> None:
    """By the clocks of both: it is 12:03:41."""
    old, new = (EventView(clock, Severity.BAD, "pi1 fell silent") for clock in ("11:20:00.0", "12:03:30.0"))
    assert not red(HEALTHY, old), "pi1 is back"
    assert not red(HEALTHY, new), "nothing is down"
    assert red(HEALTHY, new, WARNING), "somebody may just have turned round"
    assert not red(HEALTHY, old, WARNING)
    assert red(SILENT, old), "pi1 is silent still"
    assert not red(SILENT, replace(old, text="pi2 fell silent")), "pi2 is well, whatever ails pi1"
    assert SILENT.nodes[0].state is NodeState.SILENT
