"""How well a service was there, told by the nodes that ran it."""

from itertools import pairwise

import pytest

from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.history.holders import Span, State
from picluster.monitoring.history.service_availability import measure_service

S = 1_000_000
HELD, DARK, UNKNOWN = State.HELD, State.DARK, State.UNKNOWN


def told(at_s, by, kind, *, boot="1", service="home", **more):
    return EventRecord(round(at_s * S), by, Event(kind, Severity.INFO, "", service=service, **more), boot)


def up(at_s, by, boot="1"):
    return told(at_s, by, EventKind.SERVICE_UP, boot=boot)


def down(at_s, by):
    return told(at_s, by, EventKind.SERVICE_DOWN)


def spans(*story, since_s=0, **more):
    found = measure_service("home", sorted(story), since_s * S, 100 * S, **more).spans
    assert all(before.end_us == after.start_us for before, after in pairwise(found))
    return [(span.start_us / S, span.end_us / S, span.state, span.holder) for span in found]


def test_a_move_is_dark_from_the_end_here_to_the_start_there():
    story = up(10, "pi1"), down(50, "pi1"), up(52, "pi2")
    assert spans(*story) == [(0, 10, UNKNOWN, ""), (10, 50, HELD, "pi1"), (50, 52, DARK, ""), (52, 100, HELD, "pi2")]
    assert spans(*story, since_s=51) == [(51, 52, DARK, ""), (52, 100, HELD, "pi2")]
    measured = measure_service("home", story, 10 * S, 100 * S)
    assert (measured.moves, measured.ratio) == ({"pi1 to pi2": 1}, pytest.approx(88 / 90))


@pytest.mark.parametrize("kind", [EventKind.SERVICE_EXITED, EventKind.OUT_OF_MEMORY])
def test_the_cause_of_an_outage_does_not_end_it(kind):
    assert (50, 60, DARK, "") in spans(up(10, "pi1"), down(50, "pi1"), told(52, "pi1", kind), up(60, "pi1"))


def test_a_power_cut_is_when_the_others_missed_the_node():
    missed = told(43, "pi2", EventKind.PEER_DOWN, service="", node="pi1", ago_ms=3_000.0)
    back = told(90, "pi1", EventKind.STARTED, service="", boot="2")
    assert spans(up(10, "pi1"), missed, up(45, "pi2"), back, since_s=10) == [
        (10, 40, HELD, "pi1"),
        (40, 45, DARK, ""),
        (45, 100, HELD, "pi2"),
    ]


def test_without_the_word_of_a_node_a_gap_is_unknown_until_the_others_miss_it():
    story = up(10, "pi1"), down(50, "pi1"), up(52, "pi2"), down(80, "pi2")
    assert (50, 52, UNKNOWN, "") in spans(*story, absent=["pi3"])
    missed = told(73, "pi1", EventKind.PEER_DOWN, service="", node="pi3", ago_ms=3_000.0)
    assert spans(*story, missed, absent=["pi3"], since_s=50)[::2] == [(50, 52, UNKNOWN, ""), (80, 100, DARK, "")]
    back = told(90, "pi1", EventKind.PEER_UP, service="", node="pi3")
    assert spans(*story, missed, back, absent=["pi3"])[-1] == (80, 100, UNKNOWN, "")


def test_an_agent_that_was_killed_has_not_said_that_its_services_ended():
    """Its lease was lost, and the service runs elsewhere, though the node has not booted since."""
    restarted = told(51, "pi1", EventKind.STARTED, service="")
    assert spans(up(10, "pi1"), told(50, "pi1", EventKind.PEER_UP, service=""), restarted, up(55, "pi2"), since_s=10) == [
        (10, 50, HELD, "pi1"),
        (50, 55, DARK, ""),
        (55, 100, HELD, "pi2"),
    ]
    assert spans(up(10, "pi1"), restarted, up(53, "pi1"), since_s=10) == [(10, 100, HELD, "pi1")], "it has gone on"


def test_a_journal_that_has_forgotten_the_start_knows_of_the_end():
    first = told(20, "pi1", EventKind.PEER_UP, service="")
    assert spans(first, down(50, "pi1"), up(52, "pi2"), since_s=20)[0] == (20, 50, HELD, "pi1")
    failed = told(50, "pi1", EventKind.SERVICE_DOWN, reason="failed")
    assert spans(first, failed, up(52, "pi2"), since_s=20)[0] == (20, 52, UNKNOWN, ""), "it need not have run before"


def test_boots_that_overlap_by_a_wrong_clock_are_told_apart():
    """The second one had no time server: it ran on from an hour before the power cut."""
    first = [up(10, "pi1"), told(40, "pi1", EventKind.PEER_UP, service="")]
    second = [told(20, "pi1", EventKind.STARTED, service="", boot="2"), up(30, "pi1", boot="2")]
    assert spans(*first, *second, since_s=10) == [(10, 100, HELD, "pi1")]


def test_copies_that_run_at_one_time_are_there_as_long_as_one_of_them_is():
    assert spans(up(0, "pi1"), up(5, "pi2"), down(50, "pi1")) == [(0, 50, HELD, "pi1"), (50, 100, HELD, "pi2")]


def test_of_a_service_that_nobody_tells_of_nothing_is_known():
    assert measure_service("home", [], 0, 100 * S).spans == (Span(0, 100 * S, UNKNOWN),)


def test_when_all_lost_their_power_nobody_knows_how_long_it_ran():
    sign = told(40, "pi1", EventKind.PEER_UP, service="")
    later = [told(70, "pi1", EventKind.STARTED, service="", boot="2"), up(72, "pi1", boot="2")]
    assert spans(up(10, "pi1"), sign, *later, since_s=10) == [
        (10, 40, HELD, "pi1"),
        (40, 70, UNKNOWN, ""),
        (70, 72, DARK, ""),
        (72, 100, HELD, "pi1"),
    ]
