"""The past as lines and as a picture."""

from __future__ import annotations

import time
from collections.abc import Iterator
from xml.etree import ElementTree

import pytest

from picluster.core.console.glyphs import ASCII
from picluster.monitoring.history.availability import Availability
from picluster.monitoring.history.holders import Span, State
from picluster.monitoring.history.timeline import (
    choose_time_ticks,
    draw_timeline,
    draw_timelines_svg,
    summarise_availability,
)

HOUR = 3_600_000_000
BEGAN_US = 1_764_547_200_000_000
"""2025-12-01, midnight UTC."""


@pytest.fixture(autouse=True)
def place(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("TZ", "Europe/Berlin")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


def spans(*pieces: tuple[float, str]) -> tuple[Span, ...]:
    """So many hours of each: a holder's name, `dark` or `unknown`."""
    row, at_us = [], BEGAN_US
    for hours, what in pieces:
        end_us = at_us + round(hours * HOUR)
        state = State(what) if what in {"dark", "unknown"} else State.HELD
        row.append(Span(at_us, end_us, state, what if state is State.HELD else ""))
        at_us = end_us
    return tuple(row)


MINUTE = 1 / 60
WEB = Availability("web", spans((4, "unknown"), (10, "pi1"), (MINUTE, "dark"), (10 - MINUTE, "pi2")), {"silence": 1})


def test_each_holder_has_a_line_and_a_short_outage_is_seen() -> None:
    assert draw_timeline(WEB, 35, ASCII) == [
        "  pi1          ##########",
        "  pi2                    ##########",
        "  nobody                 x",
        "  unknown  ????",
        "                      |12:00",
    ]


def test_the_figures_are_said_in_words() -> None:
    assert list(summarise_availability(WEB)) == [
        "available 99.917 % of 20 h; another 4 h has no records",
        "unavailable once, longest 60 s, on 2025-12-01 15:00:00",
        "moved 1×: silence 1",
        "held by pi1 10 h (50%), pi2 9 h (50%)",
    ]
    assert list(summarise_availability(Availability("web", spans((1, "unknown")), {}))) == [
        "there are no records of its holders"
    ]
    assert list(summarise_availability(Availability("web", spans((1, "pi1")), {}))) == [
        "available 100 % of 60 min",
        "held by pi1 60 min (100%)",
    ]


def test_marks_of_time_are_round_here_also_on_the_day_on_which_the_clock_changes() -> None:
    march_us = 1_774_652_400_000_000  # 2026-03-28, midnight in Berlin; the night after it has an hour less
    found = choose_time_ticks(march_us, march_us + 71 * HOUR, 6)
    assert [label for _, label in found] == ["28 Mar", "12:00", "29 Mar", "12:00", "30 Mar", "12:00"]
    assert [(at_us - march_us) // HOUR for at_us, _ in found] == [0, 12, 24, 35, 47, 59]
    assert choose_time_ticks(BEGAN_US, BEGAN_US + 60 * HOUR // 3_600, 6)[1][1] == "01:00:15"


def test_the_picture_shows_every_span_with_its_times() -> None:
    tree = ElementTree.fromstring(draw_timelines_svg([WEB, WEB]))  # noqa: S314 (our own)
    titles = [title.text or "" for title in tree.iter("{http://www.w3.org/2000/svg}title")]
    assert titles[0] == "The holders of web and web, and the outages"
    assert len(titles) == 1 + 2 * len(WEB.spans)
    assert "dark for 60 s from 2025-12-01 15:00:00" in titles
    [dark, _] = [box for box in tree.iter("{http://www.w3.org/2000/svg}rect") if box.get("class") == "dark"]
    assert float(dark.get("width", 0)) >= 2.0, "wide enough to be seen"
