"""The screen tells which app is busy, which has crashed, and why."""

import re
from dataclasses import replace

import pytest

from picluster.core.console.recent_history import RecentHistory
from picluster.core.model.snapshot import BackupState
from picluster.dashboard.navigation import Navigation, Page, row_key
from picluster.dashboard.screen import View, draw_screen, list_selectable
from tests.dashboard.example import BUSY_APPS, SCENES, past_of
from tests.dashboard.test_screen import screen

BUSY = BUSY_APPS
PAST = past_of(BUSY)
SIZES = [(80, 24), (120, 35), (200, 50)]
BARS = "[▁▂▃▄▅▆▇█]"
LAST_LINES = (*(f"line {number}" for number in range(9)), "KeyError: \x1b[2J'feed'")


def after(*keys):
    navigation = Navigation()
    for key in keys:
        navigation = navigation.handle_key(key, list_selectable(BUSY, navigation.filter, navigation.order))
    return navigation


def details(app, size, snapshot=BUSY):
    return screen(snapshot, *size, View(browsing=Navigation(Page.NODE, row_key(app)), past=PAST, last_lines=LAST_LINES))


@pytest.mark.parametrize("size", SIZES)
def test_the_list_has_the_cause_of_each_crash_and_the_usage(size):
    shown = screen(BUSY, *size, View(past=PAST))
    assert re.search(r"miniflux .* 2, code 3 +5.0 % .*181 MB", shown)
    assert re.search(r"immich .* 1, out of memory +7.0 % .*650 MB", shown)


@pytest.mark.parametrize("size", [(60, 24), *SIZES])
@pytest.mark.parametrize(("key", "column", "app"), [("C", "CPU", "node-red"), ("M", "memory", "immich")])
def test_a_key_sorts_the_list_and_the_arrows_follow_it(size, key, column, app):
    shown = screen(BUSY, *size, View(browsing=after(key), past=PAST))
    assert re.search(rf"↓{column}.*\n . {app} ", shown), shown
    assert after(key, "down").chosen == row_key(app)
    assert after(key, key) == Navigation()


def test_a_column_with_a_warning_is_not_left_out_for_the_usage():
    first, *others = BUSY.services
    failed = replace(first, data=replace(first.data, backup=BackupState.FAILED))
    assert re.search(r"gitea .* failed", screen(replace(BUSY, services=(failed, *others)), 80, 24))


@pytest.mark.parametrize("size", SIZES)
def test_the_details_have_the_exit_its_last_lines_and_each_container(size):
    shown = details("miniflux", size)
    assert "web exited with code 3 on pi1, 12 s ago (2 restarts)" in shown
    assert "line 8" in shown
    assert "KeyError: ?[2J'feed'" in shown
    assert re.search(rf"web +CPU +4.0 % {BARS}+ .*memory +151 MB {BARS}+", shown)
    assert re.search(rf"db +CPU +1.0 % {BARS}+ .*memory +30 MB {BARS}+", shown)
    assert "last lines" not in details("gitea", size)


def test_the_busiest_of_many_containers_are_shown_and_the_others_counted():
    parts = tuple(replace(view, app="all", last_exit=None) for view in BUSY.services[:-1])
    shown = details("all", (80, 24), replace(BUSY, services=parts))
    assert re.search(r"\d more not shown.*\n node-red-web +CPU +98 %", shown), shown


@pytest.mark.parametrize("snapshot", [SCENES["house"], BUSY], ids=["few apps", "many apps"])
def test_graphs_fill_a_large_screen_from_the_start_each_with_its_scale_and_colour(snapshot):
    view = View(past=RecentHistory().with_snapshot(snapshot, 0))
    shown = screen(snapshot, 200, 50, view)
    for title, top in (("temp", "85 °C"), ("load", "100 %"), ("memory", "100 %"), ("ping", "5.0 ms")):
        assert len(re.findall(rf"│ {title} .{{6,12}} {BARS}{{35,}} \d+ ", shown)) == 3
        assert shown.count(f" {top} ") >= 3
    segments = [segment for line in draw_screen(snapshot, 200, 50, view) for segment in line]
    assert len({style.color for text, style, _ in segments if re.fullmatch(BARS + "{35,}", text)} - {None}) == 4
    assert sum(not line.strip() for line in shown.splitlines()) <= 6


@pytest.mark.parametrize("size", [(200, 50), (240, 70), (200, 42)])
@pytest.mark.parametrize("count", [1, 4, 11])
def test_apps_get_at_least_as_many_lines_as_pis_in_a_large_window(count, size):
    addresses = BUSY.addresses[:count]
    services = tuple(view for view in BUSY.services if view.address in {floating.name for floating in addresses})
    lines = screen(replace(BUSY, addresses=addresses, services=services), *size, View(past=PAST)).splitlines()
    apps, top, bottom = (
        next(n for n, line in enumerate(lines) if line.startswith(f" {word}")) for word in ("services ─", "╭", "╰")
    )
    assert top - 1 - apps >= bottom + 1 - top, "\n".join(lines)
