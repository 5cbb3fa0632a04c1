"""On 80 by 24 cells with ten apps, nothing is cut off without a way to read it."""

from dataclasses import replace

import pytest

from picluster.core.console.canvas import Frame
from picluster.core.model.snapshot import NodeState
from picluster.dashboard.actions import ClusterActions
from picluster.dashboard.navigation import Navigation, Page
from picluster.dashboard.panels import events
from picluster.dashboard.panels.footer import COLUMN_MEANINGS
from picluster.dashboard.screen import View
from tests.dashboard.example import HEALTHY, STARTING, after_cut, event, hearing, ten_apps
from tests.dashboard.test_screen import screen, text

WELL = hearing(ten_apps())
CUT = hearing(after_cut(ten_apps()))


def read(snapshot, **view):
    return " ".join(screen(snapshot, 80, 24, View(keys=ClusterActions.keys, **view)).split())


def press(key, snapshot, chosen):
    actions = ClusterActions(pytest.fail)
    actions.press(key, snapshot, chosen)
    return actions.prompt


def test_ten_apps_fit_beside_the_cards():
    shown = read(replace(WELL, nodes=tuple(replace(pi, card_mb_a_day=900) for pi in WELL.nodes)))
    assert (shown.count(" running pi"), shown.count("if it dies")) == (10, 3)


@pytest.mark.parametrize("key", "rmsdi")
@pytest.mark.parametrize("chosen", ["pi1", "pi3", "row:mqtt"])
def test_every_question_is_shown_whole(key, chosen):
    prompt = press(key, CUT, chosen)
    assert prompt.count(" and ") <= 1
    assert read(CUT, prompt=prompt).endswith(" " + " ".join(prompt.split()))


def test_the_tenth_app_can_be_moved_too():
    on_one_pi = replace(WELL, addresses=tuple(replace(address, holder="pi1") for address in WELL.addresses))
    assert "a vaultwarden" in press("m", on_one_pi, "pi2")


def test_no_move_to_a_silent_pi_is_offered():
    assert press("m", CUT, "pi2").startswith("pi2 is not responding")


def test_the_help_scrolls_to_the_columns():
    shown = read(WELL, browsing=Navigation(Page.HELP).handle_key("down", []))
    assert [meaning for _, meaning in COLUMN_MEANINGS if meaning not in shown] == []


@pytest.mark.parametrize("page", [page for page in Page if page is not Page.OVERVIEW])
def test_every_page_names_the_way_back(page):
    assert "Esc back" in read(WELL, browsing=Navigation(page, "pi1"))


def test_a_filter_that_hides_apps_is_named():
    assert 'Esc show all, not only "mq"' in read(WELL, browsing=Navigation(filter="mq"))


def test_the_page_of_a_pi_has_all_its_addresses_or_its_last_sign():
    assert ", ".join(CUT.nodes[0].holds) in read(CUT, browsing=Navigation(Page.NODE, "pi1"))
    assert "last heard 18 s ago" in read(CUT, browsing=Navigation(Page.NODE, "pi2"))


def test_notices_that_do_not_fit_are_on_the_page_of_problems():
    snapshot = replace(WELL, notices=tuple(f"notice {number}" for number in range(15)))
    assert "notice 0 (! shows all)" in read(snapshot)
    assert "notice 14" in read(snapshot, browsing=Navigation(Page.PROBLEMS))


def test_a_long_event_does_not_leave_its_panel_empty():
    snapshot = replace(WELL, events=(event("03:11:00.0", "mqtt failed " * 10),))
    assert "mqtt failed" in text(events.PANEL.draw(snapshot, Frame(80), 2))[-1]


def test_the_result_of_a_fault_in_the_demo_is_shown_whole():
    result = "pi2: power cable pulled: nobody answered for 10.0 s, 10,000 of 10,000 requests lost"
    assert result in read(replace(HEALTHY, client=replace(HEALTHY.client, recent=result)))


def test_nothing_is_called_down_before_the_first_heartbeat():
    assert "✕" not in read(STARTING)


def test_a_voter_that_is_cut_off_is_no_reserve():
    nodes = (replace(WELL.nodes[0], state=NodeState.NO_QUORUM), *WELL.nodes[1:])
    assert "majority ●●● one cut off" in read(replace(WELL, nodes=nodes), browsing=Navigation(Page.LINKS))
