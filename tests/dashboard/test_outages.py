"""No page shows an outage shorter than clients saw it."""

import re
from dataclasses import replace

import pytest
from hypothesis import given, strategies

from picluster.core.model.events import Severity
from picluster.core.model.messages import Cause
from picluster.core.model.snapshot import EventView, MoveView
from picluster.core.texts.services import describe_move, format_gap, format_outage
from picluster.dashboard.navigation import Navigation, Page, row_key
from picluster.dashboard.screen import View
from tests.dashboard.example import SCENES, past_of
from tests.dashboard.test_screen import screen

UNITS_MS = {"ms": 1, "s": 1e3, "min": 6e4, "h": 36e5, "d": 864e5}


@given(strategies.floats(0, 1e9))
def test_an_outage_is_rounded_up(outage_ms):
    for text in (format_gap(outage_ms), format_outage(outage_ms)):
        number, unit = text.split()
        assert outage_ms * 0.999_99 - 1e-6 <= float(number) * UNITS_MS[unit] <= outage_ms * 2 + 0.1


@pytest.mark.parametrize(
    ("cause", "start_ms"),
    [(Cause.EXPIRED, 0.0), (Cause.UNFIT, 0.0), (Cause.MOVED, 6_000.0), (Cause.SILENCE, 6_000.0), (Cause.SILENCE, None)],
)
def test_the_time_of_the_address_is_not_shown_if_clients_waited_longer(cause, start_ms):
    house = SCENES["house"]
    photos = replace(house.addresses[-1], last_move=MoveView("pi1", "pi3", cause.value, 2_700.0, 20, start_ms))
    event = EventView("03:11:38.0", Severity.INFO, describe_move(photos))
    snapshot = replace(house, addresses=(*house.addresses[:-1], photos), events=(event,))
    for page in (Page.OVERVIEW, Page.NODE):
        shown = screen(snapshot, 200, 50, View(browsing=Navigation(page, row_key("photos")), past=past_of(snapshot, 1)))
        assert "photos → pi3" in shown
        assert not re.search(r"2700 ms|2\.7 s", shown)
