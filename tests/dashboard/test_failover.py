"""A failover looks like the success that it is, and the screen claims nothing that was not measured."""

import re
from dataclasses import replace

import pytest

from picluster.core.console.canvas import Frame
from picluster.core.console.palette import AMBER, GREEN, RED
from picluster.core.console.recent_history import RecentHistory
from picluster.core.model.events import Severity
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, MoveView, NodeState, QuorumView, ServiceNodeView
from picluster.core.model.vitals import Vitals
from picluster.core.texts.headlines import list_headlines
from picluster.dashboard.panels import timeline
from picluster.dashboard.panels.banner import draw_large_letters
from picluster.dashboard.screen import View, draw_screen
from picluster.lights.board_glyphs import draw_led_row
from picluster.lights.boards import BOARDS, Colour, Wiring
from picluster.lights.lamp_glyphs import LAMPS, apply_blinking
from picluster.lights.worker.leds import LedController
from tests.dashboard.example import PIS, SCENES, WEB, after_cut, hearing, node, past_of, ten_apps
from tests.dashboard.test_screen import text

S = 1_000_000_000
CUT = SCENES["house-cut"]
TRAFFIC_LIGHT = Wiring("traffic-light", BOARDS["traffic-light"].lamps)
DOWN = {"state": NodeState.SILENT, "heard_s": 5.2}


def three(holder="pi3", pi1=DOWN, **move):
    """Three Pis and one address, which has come from pi1."""
    view = replace(MoveView("pi1", holder, "silence", 140.0, 5.0), **move)
    nodes = (node(1, **pi1), node(2), node(3, NodeState.HOLDER))
    alive = tuple(pi.name for pi in nodes if pi.state not in (NodeState.SILENT, NodeState.NO_QUORUM))
    web = replace(WEB, holder=holder, held_for_s=view.ago_s, last_move=view if holder else None, successors=("pi2",))
    return ClusterSnapshot("home", "12:00:00", nodes, (web,), QuorumView(PIS, alive, 2))


def with_mqtt(state):
    addresses = tuple(
        replace(one, last_move=replace(one.last_move, start_ms=None)) if one.name == "mqtt" else one for one in CUT.addresses
    )
    services = tuple(
        replace(one, nodes=(ServiceNodeView("pi1", state),)) if one.name == "mqtt" else one for one in CUT.services
    )
    return replace(CUT, addresses=addresses, services=services)


HEADLINES = {
    "MOVED pi1 is down. web moved to pi3 in 0.14 s.": [three(), three(ago_s=9e4, pi1=DOWN | {"heard_s": 9e4})],
    "MOVED pi1 is down. web moved to pi3.": [
        three(cause="expired"),
        three(pi1=DOWN | {"heard_s": 1.0}),
        three(outage_ms=0.4),
        three(start_ms=None),
    ],
    "MOVED pi1 is cut off. web moved to pi3 in 0.14 s.": [three(pi1={"state": NodeState.NO_QUORUM})],
    "MOVED web moved to pi3.": [three(pi1={}), three(pi1={}, cause="moved", start_ms=900.0)],
    "MOVED pi1 is on standby. web moved to pi3 in 4.2 ms.": [
        three(pi1={"state": NodeState.STANDBY}, cause="standby", outage_ms=4.2)
    ],
    "OK pi1 is down. Everything is running.": [three(ago_s=9e4), three(previous="")],
    "OK pi1 is back. web is now on pi3.": [three(pi1={"uptime_s": 3.0}), three(pi1={"uptime_s": 3.0}, ago_s=9e4)],
    "SAFE Any one Pi can fail: the others take over everything.": [three(pi1={}, ago_s=61.0)],
    "DOWN pi1 is down. web is down.": [three(holder=None)],
    "MOVED pi2 is down. home-assistant and mqtt moved to pi1 in 9.3 s.": [CUT],
    "WAIT pi2 is down. home-assistant moved to pi1 in 9.3 s. mqtt is starting on pi1.": [with_mqtt(ServiceState.STARTING)],
    "DOWN pi2 is down. home-assistant moved to pi1 in 9.3 s. mqtt is down.": [with_mqtt(ServiceState.FAILED)],
    "UNKNOWN The agent is not responding. This is the last known state.": [replace(CUT, outdated=True)],
}


@pytest.mark.parametrize(("expected", "snapshots"), HEADLINES.items(), ids=range(len(HEADLINES)))
def test_the_first_headline_says_what_happened(expected, snapshots):
    assert {f"{first.word} {first.text}" for first, *_ in map(list_headlines, snapshots)} == {expected}


@pytest.mark.parametrize("snapshot", [three(), CUT, with_mqtt(ServiceState.STARTING), with_mqtt(ServiceState.FAILED)])
def test_that_no_further_pi_may_fail_comes_second_in_amber(snapshot):
    _, second = list_headlines(snapshot)
    assert (second.word, second.severity) == ("AT RISK", Severity.WARNING)


def in_colour(lines, colour):
    return [
        piece.text for line in lines for piece in line if piece.style and getattr(piece.style.color, "name", "") == colour
    ]


@pytest.mark.parametrize("size", [(60, 15), (80, 24), (200, 50)])
@pytest.mark.parametrize(("snapshot", "dead"), [(three(), "pi1"), (CUT, "pi2"), (hearing(after_cut(ten_apps())), "pi2")])
def test_after_a_failover_only_the_dead_pi_is_red(snapshot, dead, size):
    drawn = draw_screen(snapshot, *size, View(past=past_of(snapshot)))
    assert f"{dead} is down." in "".join(in_colour(drawn, GREEN))
    assert "No failover left" in "".join(in_colour(drawn, AMBER))
    red_words = set(re.findall(r"[A-Za-z]\w+", " ".join(in_colour(drawn, RED))))
    allowed = f"{dead} has been silent for Check its power and network cable last heard ago fell no or hung"
    allowed += " problem press to see all"
    assert red_words <= set(allowed.split())


@pytest.mark.parametrize(
    ("ago_s", "is_down", "word"), [(5.0, True, "at risk"), (900.0, True, "at risk"), (5.0, False, "moved")]
)
def test_good_news_has_the_large_letters_only_without_a_risk(ago_s, is_down, word):
    drawn = text(draw_screen(three(ago_s=ago_s, pi1=DOWN | {"heard_s": ago_s} if is_down else {}), 200, 50, View()))
    assert all(line[1:].startswith(row) for line, row in zip(drawn[2:7], draw_large_letters(word, "█", 2), strict=True))


def seen_at(second):
    """pi1 dies after 20 s, and pi3 takes over 0.14 s later. From 40 s on there is no holder."""
    if second < 20.14:
        return three("pi1", pi1={}, previous="", cause="first", outage_ms=0.0, ago_s=second)
    return three(ago_s=second - 20.14) if second < 41 else three(None)


def timeline_after(seconds, snapshot_at=seen_at, width=80):
    past = RecentHistory()
    for second in seconds:
        past = past.with_snapshot(snapshot_at(second), round((1_000 + second) * S))
    return timeline.PANEL.draw(snapshot_at(seconds[-1]), Frame(width, past=past), 1)


def labels(drawn):
    return " ".join(re.sub("[━·]", "", text(drawn)[0]).split())


@pytest.mark.parametrize("seconds", [range(41), range(0, 41, 8), [3, 40], [40]])
def test_the_timeline_has_the_measured_gap_however_seldom_it_looks(seconds):
    drawn = timeline_after(seconds)
    assert labels(drawn) == "web pi1 ✕ 0.14 s pi3"
    assert not in_colour(drawn, RED)


def test_the_timeline_is_to_scale_and_forgets():
    before, after = (part.count("━") for part in text(timeline_after(range(31)))[0].split("✕"))
    assert before / after == pytest.approx(2, abs=0.2)
    assert labels(timeline_after(range(0, 400, 5), lambda second: three(ago_s=second + 1))) == "web pi3"


def test_only_a_gap_that_lasts_is_red():
    drawn = timeline_after(range(50))
    assert labels(drawn) == "web pi1 ✕ 0.14 s pi3 ✕ down"
    assert "0.14" not in "".join(in_colour(drawn, RED))
    assert "down" in "".join(in_colour(drawn, RED))


def test_a_gap_that_is_longer_than_the_move_does_not_get_its_time():
    def snapshot_at(second):
        return seen_at(second) if second < 50 else three("pi2", previous="pi3", ago_s=second - 49.5)

    assert labels(timeline_after(range(60), snapshot_at)) == "web pi1 ✕ 0.14 s pi3 ✕ gap pi2"
    assert labels(timeline_after(range(60), snapshot_at, width=36)).endswith("gap pi2")


def test_a_time_that_counts_from_a_rivals_claim_is_not_shown():
    def snapshot_at(second):
        return seen_at(second) if second < 20 else three(previous="pi2", ago_s=second - 19.9)

    assert labels(timeline_after(range(30), snapshot_at)) == "web pi1 ✕ gap pi3"


def test_a_time_without_news_is_no_gap():
    def snapshot_at(second):
        return replace(seen_at(second), observer_fault="no network" if 5 < second < 10 else "")

    assert labels(timeline_after(range(15), snapshot_at)) == "web pi1 ? pi1"


def test_ten_busy_pis_fit_a_large_screen_with_all_their_links():
    busy = hearing(replace(ten_apps(), nodes=tuple(node(number) for number in range(1, 11))))
    drawn = "\n".join(text(draw_screen(busy, 200, 50, View(past=past_of(busy)))))
    assert (drawn.count(" running  "), drawn.count("if it dies"), drawn.count("╲")) == (1 + 10, 10, 10)


def test_the_gap_of_an_app_ends_when_it_answers():
    drawn = "\n".join(text(timeline.PANEL.draw(CUT, Frame(80, past=past_of(CUT)), 3)))
    assert re.search(r"mqtt .*pi2 ━+ ✕ 9.3 s ·* pi1 ━", drawn), drawn


class Board:
    """Stands in for the agent and the LEDs of a Pi."""

    colours = (frozenset(TRAFFIC_LIGHT.lamps[0]),)

    def __init__(self, view):
        self.get_node_view = lambda: view

    def show(self, lit):
        [self.lit] = lit


@pytest.mark.parametrize("state", NodeState)
@pytest.mark.parametrize(
    "changes", [{}, {"identifying": True}, {"unwell_services": ("wiki",)}, {"vitals": Vitals(temperature_c=90.0)}]
)
def test_the_leds_on_the_screen_blink_like_those_on_the_board(state, changes):
    view = node(1, state, **changes)
    board = Board(view)
    controller = LedController(board, board)
    frame = Frame(20)
    row = frame.draw_row(*draw_led_row(view, TRAFFIC_LIGHT, [view], frame.glyphs))
    for now_ns in range(0, 3 * S, S // 8):
        controller.turn(now_ns)
        [line] = apply_blinking([row], now_ns)
        bright = {piece.style.color.name for piece in line if piece.text == "●" and not piece.style.dim}
        assert bright == {LAMPS[colour] for colour in Colour if colour in board.lit}


@pytest.mark.parametrize("size", [(60, 15), (80, 24), (200, 50)])
def test_each_pi_is_shown_with_its_own_leds(size):
    drawn = "\n".join(text(draw_screen(three(), *size, View(wirings={"pi1": TRAFFIC_LIGHT, "pi3": Wiring()}))))
    assert re.search(r"○○○ pi1\b", drawn)
    assert re.search(r"○● +pi3\b", drawn)


@pytest.mark.parametrize("height", range(20, 64, 3))
def test_the_matrix_of_links_is_whole_or_a_summary(height):
    drawn = "\n".join(text(draw_screen(SCENES["ten"], 200, height, View())))
    assert drawn.count("╲") in ((10,) if height >= 50 else (0, 10))
