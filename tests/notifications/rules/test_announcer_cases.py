"""When alerts become messages: "One cause, one message" and "Flapping is summed up" of
docs/reference/alerts.md."""

import math
from dataclasses import replace

import pytest

from picluster.core.model.events import Severity
from picluster.notifications.rules.alert import Alert
from picluster.notifications.rules.alert_timers import AlertTimers
from picluster.notifications.rules.announcer import Announcer, Moment
from picluster.notifications.rules.ledger import Ledger

INFO, WARNING, BAD = Severity
WALL_S = 2_000_000_000


def bad(key, delay_s=0, severity=BAD, **more):
    return Alert(key, f"{key} fails", delay_s, severity, **more)


def good(key, delay_s=0):
    return Alert(key, f"{key} works", delay_s)


def after(looks, *, has_majority=True):
    """The announcer after it has seen these alerts, by their time."""
    ledger, timers = Ledger(), AlertTimers()
    for now_s, alerts in looks.items():
        timers.observe(alerts, now_s, [entry.key for entry in ledger.entries if entry.is_open])
        announcer = Announcer(ledger, timers, Moment(now_s, WALL_S + now_s, ("phone",), has_majority, "All is safe"))
        announcer.announce()
        ledger = announcer.ledger
    return announcer


def told(looks):
    return [(message.at_s - WALL_S, message.title) for message in after(looks).ledger.messages]


def during(times_s, *alerts):
    return dict.fromkeys(times_s, alerts)


def flaps(alert, begins_s, length_s=1):
    steps = ((0, alert), (length_s, alert), (length_s + 1, good(alert.key)))
    return {begin_s + later_s: [seen] for begin_s in begins_s for later_s, seen in steps}


DOWN, BACK, HOT = bad("node:pi2"), good("node:pi2"), bad("heat:pi1")
ALONE = bad("failover:wiki", 120)
STORIES = {
    "told once, after its delay": (during((0, 9, 10, 11), bad("heat", 10)), [(10, "heat fails")]),
    "too short": (during((0, 9), bad("heat", 10)) | during((10, 99), good("heat")), []),
    "held back": (during((0, 17, 18), bad("node", 10, hold_s=8)), [(18, "node fails")]),
    "over while held back": (
        during((0, 10), bad("node", 10, hold_s=8)) | during((11, 12, 13), good("node")),
        [(11, "node fails"), (12, "node works")],
    ),
    "an end has a delay too": (
        {0: [bad("heat")]} | during((5, 14, 15), good("heat", 10)),
        [(0, "heat fails"), (15, "heat works")],
    ),
    "no news is no end": ({0: [bad("heat")], 999: []}, [(0, "heat fails")]),
    "a warning becomes serious": (
        {0: [bad("heat", 0, WARNING)]} | during((5, 14, 15, 16), bad("heat", 10)),
        [(0, "heat fails"), (15, "heat fails")],
    ),
    "a shorter delay counts from now": (
        {0: [bad("heat", 99)]} | during((50, 59, 60), bad("heat", 10)),
        [(60, "heat fails")],
    ),
    "a longer one from the beginning": ({0: [bad("heat", 10)]} | during((5, 29, 30), bad("heat", 30)), [(30, "heat fails")]),
    "backups share a message": ({0: [bad("backup:a"), bad("backup:b")]}, [(0, "backup:a fails, and 1 more")]),
    "but not with one that has more time": ({0: [bad("backup:a"), bad("backup:b", 1)]}, [(0, "backup:a fails")]),
    "nodes do not": ({0: [DOWN, bad("node:pi3")]}, [(0, "node:pi2 fails"), (0, "node:pi3 fails")]),
    "a node explains its services": (
        {0: [bad("service:wiki"), replace(DOWN, explains=("service:wiki",))]},
        [(0, "node:pi2 fails")],
    ),
    "a lost majority explains nodes, not heat": (
        {0: [HOT, DOWN, bad("majority")]},
        [(0, "majority fails"), (0, "heat:pi1 fails")],
    ),
    "a return waits two minutes for successors": (
        {0: [DOWN, ALONE]} | during((10, 129, 130), BACK, ALONE) | {200: [BACK, good(ALONE.key)]},
        [(0, "node:pi2 fails"), (130, "node:pi2 works"), (200, "failover:wiki works")],
    ),
    "but not for one that another cause explains": (
        {0: [DOWN], 10: [BACK, bad("failover:wiki", math.inf)]},
        [(0, "node:pi2 fails"), (10, "node:pi2 works")],
    ),
    "nor for another node": (
        {0: [DOWN], 10: [BACK, ALONE, bad("node:pi3", 10)]},
        [(0, "node:pi2 fails"), (10, "node:pi2 works")],
    ),
    "an outage that is over explains nothing": (
        {0: [bad("majority")], 1: [good("majority")], 2: [DOWN]},
        [(0, "majority fails"), (1, "majority works"), (2, "node:pi2 fails")],
    ),
    "a majority waits for all nodes": (
        {0: [bad("majority")]} | during((10, 129, 130), good("majority"), DOWN),
        [(0, "majority fails"), (130, "majority works")],
    ),
    "what has left a shared message is on its own": (
        {0: [bad("card:a"), bad("card:b")]}
        | during((10, 129, 130), good("card:a"), bad("card:b"))
        | {140: [bad("card:a"), bad("card:b")], 150: [good("card:a"), bad("card:b")]},
        [(0, "card:a fails, and 1 more"), (130, "card:a works"), (140, "card:a fails"), (150, "card:a works")],
    ),
}


@pytest.mark.parametrize(("looks", "messages"), STORIES.values(), ids=STORIES)
def test_which_messages_come_and_when(looks, messages):
    assert told(looks) == messages


@pytest.mark.parametrize(
    ("looks", "is_flapping"),
    [
        (flaps(HOT, (0, 10, 20)), False),
        (flaps(HOT, (0, 10, 20, 3_599)), True),
        (flaps(HOT, (0, 10, 20, 3_600)), False),
        (flaps(bad("node:pi2", 10), range(0, 50, 10), 2), False),
        (flaps(bad("node:pi2", 10), range(0, 60, 10), 2), True),
        (flaps(bad("node:pi2", 10), range(0, 3_601, 720), 2), False),
        (flaps(bad("node:pi2", 10), range(0, 60, 10), 1), False),  # busy moments
        (flaps(bad("node:pi2", 180), range(0, 60, 10), 2), False),  # excused
        (flaps(bad("heat:pi2", 10), range(0, 60, 10), 2), False),
    ],
)
def test_four_faults_or_six_dropouts_within_an_hour_are_flapping(looks, is_flapping):
    assert any(title.endswith("(repeatedly)") for _, title in told(looks)) is is_flapping


@pytest.mark.parametrize(
    ("looks", "messages"),
    [
        (flaps(HOT, (40, 50)), []),
        (during((32 + 1_799, 32 + 1_800), good(HOT.key)), [(32 + 1_800, "heat:pi1 works")]),
        (during((100, 399, 400, 900), HOT), [(400, "heat:pi1 fails, now for 5 min")]),
    ],
)
def test_what_follows_flapping(looks, messages):
    assert told(flaps(HOT, (0, 10, 20, 30)) | looks)[7:] == messages


@pytest.mark.parametrize(
    ("looks", "beginning"),
    [
        ({0: [bad("heat", text="It is hot", advice="Add a fan")]}, "It is hot. Add a fan."),
        (during((5, 15), bad("node", 10)) | during((45, 55), good("node", 10)), "All is safe. The fault lasted 40 s."),
        ({0: [DOWN]} | during((10, 130), BACK, ALONE), "Still unresolved: failover:wiki fails. The fault lasted 10 s."),
        ({0: [bad("card:a"), bad("card:b")], 1: [good("card:a"), good("card:b")]}, "card:b works. The fault lasted 1 s."),
        (flaps(replace(HOT, text="It is hot"), (0, 10, 20, 30)), "4 times within an hour."),
    ],
)
def test_the_text_of_the_last_message(looks, beginning):
    assert after(looks).ledger.messages[-1].text.startswith(beginning)


@pytest.mark.parametrize("has_majority", [True, False])
def test_the_fields_of_a_fault_and_its_end(has_majority):
    messages = after({0: [DOWN], 1: [BACK]}, has_majority=has_majority).ledger.messages
    assert [(one.id, one.severity, one.resolved, one.about, one.minority) for one in messages] == [
        ("node:pi2#1", BAD, False, ("node:pi2",), not has_majority),
        ("node:pi2#2", INFO, True, ("node:pi2",), not has_majority),
    ]


@pytest.mark.parametrize(
    ("alert", "running_s", "messages"),
    [
        (BACK, 30, [(WARNING, "All is safe.")]),
        (ALONE, 179, []),
        (ALONE, 180, [(BAD, "Still unresolved: failover:wiki fails.")]),
    ],
)
def test_a_power_cut_is_told_when_all_runs_or_after_three_minutes(alert, running_s, messages):
    announcer = after({0: [alert]})
    announcer.announce_power_cut("All Pis lost power", "", running_s)
    assert [(message.severity, message.text) for message in announcer.ledger.messages] == messages


def test_the_fault_of_what_was_removed_ends():
    announcer = after({0: [DOWN]})
    announcer.forget([DOWN.key])
    last = announcer.ledger.messages[-1]
    assert (last.id, last.title, last.resolved) == ("node:pi2#2", "The problem with pi2 is no longer monitored", True)
    assert not announcer.ledger.entry(DOWN.key).is_open
