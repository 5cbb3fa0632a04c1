"""The events of a seed, and their names on the command line."""

import pytest

from tests.ordinary_days.plan import DAEMONS, KINDS, MINUTES, Event, parse_event, seeded_events


@pytest.mark.parametrize("seed", range(10))
def test_a_usual_run_has_every_kind_and_every_daemon(seed):
    events = seeded_events(seed, MINUTES)
    assert events == seeded_events(seed, MINUTES) != seeded_events(seed + 1, MINUTES)
    assert {event.kind for event in events} == set(KINDS)
    for kind in ("restart", "standstill"):
        assert {event.daemon for event in events if event.kind == kind} == set(DAEMONS)


def test_only_the_chosen_kinds_are_drawn():
    assert {event.kind for event in seeded_events(1, 20, ["card", "edit"])} == {"card", "edit"}


@pytest.mark.parametrize(
    ("text", "event"),
    [
        ("leak", Event("leak")),
        ("switch:20:third:gap=0", Event("switch", 20, "third", gap_s=0)),
        ("standstill:agent:1.3:successor", Event("standstill", 1.3, "successor", "agent")),
    ],
)
def test_an_event_can_be_played_again_by_its_name(text, event):
    assert parse_event(text) == event
    assert str(event) == text


@pytest.mark.parametrize("text", ["", "flood", "leak:5", "card:agent", "card:0", "card:500", "switch:nan", "switch:gap=-1"])
def test_a_wrong_event_is_refused(text):
    with pytest.raises(ValueError, match=r"There are|Write it like|at most"):
        parse_event(text)
