"""When the owner hears of the nightly run."""

from dataclasses import replace

import pytest

from picluster.core.measures import DAY_S
from picluster.core.model.nightly import LastRun, Nightly, NightResult
from picluster.core.model.vitals import Vitals
from picluster.dashboard.commands.status import describe_nightly_run
from picluster.nightly.rules.memory import choose_backup_to_test
from picluster.nightly.rules.report import RUN, Note, NoteKind, count_nights, summarize_night
from picluster.notifications.rules.ledger import Ledger
from picluster.notifications.rules.nightly_alerts import judge_runs, record_run, record_switch
from tests.core.conditions.snapshots import cluster
from tests.notifications.rules.house import EPOCH_S, House

TESTED = Note(NoteKind.TESTED, "wiki", "The backup of wiki works")
INSTALLED = Note(NoteKind.INSTALLED, "wiki", "wiki has the new wiki:1")
UNDONE = Note(NoteKind.UNDONE, "photos", "photos was rolled back")
FAILED = Note(NoteKind.FAILED, "pi2", "The system update of pi2 has failed")
SKIPPED = Note(NoteKind.SKIPPED, "radio", "radio did not get the new radio:1")
HELD = Note(NoteKind.HELD, RUN, "The run ended early because pi2 is down")
ON = Nightly("pi1")


def list_told_nights(*nights):
    counts = {}
    told = []
    for number, notes in enumerate(nights, 1):
        counts = count_nights(counts, notes)
        if summarize_night(notes, counts, 0.0).title:
            told.append(number)
    return told


@pytest.mark.parametrize(
    ("nights", "told"),
    [
        ([[], [TESTED]], []),
        ([[INSTALLED], [UNDONE], [FAILED], [FAILED]], [1, 2, 3, 4]),
        ([[SKIPPED]] * 32, [1, 31]),
        ([[SKIPPED], [HELD], [SKIPPED], [], [SKIPPED]], [1, 5]),
        ([[SKIPPED], [replace(HELD, subject="radio:1")], [SKIPPED]], [1]),
        ([[SKIPPED], [replace(SKIPPED, text="for another reason")]], [1, 2]),
        ([[HELD]] * 17, [3, 10, 17]),
        ([[HELD], [replace(HELD, text="for another reason")], [HELD]], [3]),
        ([[HELD], [HELD], [], [HELD], [HELD]], []),
    ],
)
def test_only_news_gets_a_message(nights, told):
    assert list_told_nights(*nights) == told


@pytest.mark.parametrize(
    ("notes", "title", "result"),
    [
        ([TESTED, SKIPPED], "The nightly run has skipped radio", NightResult.COMPLETE),
        ([SKIPPED, INSTALLED, replace(INSTALLED, subject="pi1")], "Updated wiki, pi1", NightResult.COMPLETE),
        ([INSTALLED, HELD], "Updated wiki", NightResult.HELD_BACK),
        ([INSTALLED, UNDONE], "The nightly update of photos was undone", NightResult.FAILED),
        ([UNDONE, FAILED], "The nightly run needs your attention", NightResult.FAILED),
    ],
)
def test_one_message_has_the_whole_night_with_the_worst_first(notes, title, result):
    run = summarize_night(notes, count_nights({}, notes), 5.0)
    assert (run.title, run.result, sorted(run.lines)) == (title, result, sorted(note.text for note in notes))
    assert run.lines[0] == min(notes, key=lambda note: list(NoteKind).index(note.kind)).text


def test_each_backup_has_its_turn():
    assert choose_backup_to_test(["a", "b", "c"], ["b", "a"]) == "c"
    assert choose_backup_to_test(["a", "b", "c"], ["gone", "b", "c", "a"]) == "b"
    assert choose_backup_to_test([], ["a"]) == ""


def test_a_run_is_announced_once_by_a_node_that_does_not_lead():
    house = House()
    run = LastRun(int(EPOCH_S), NightResult.COMPLETE, ("wiki has the new wiki:1", "pi2 has rebooted"), "Updated wiki")
    for announced in (run, run, replace(run, ended_s=run.ended_s + 1, title="")):
        house.pis["pi3"].notifier.announce_nightly_run(announced, EPOCH_S + house.now_s)
        house.run(20)
    assert (house.titles, house.texts) == (["Updated wiki"], ["wiki has the new wiki:1. pi2 has rebooted."])


@pytest.mark.parametrize(
    ("days", "are_stopped"),
    [
        ("o.", [False]),
        ("o..", [False]),
        ("o...", [True]),
        ("o..r..", [False]),
        ("or...", [True]),
        ("o...f", []),
        ("o...fo", [False]),
    ],
)
def test_the_owner_is_told_when_runs_have_stopped(days, are_stopped):
    """On each day the run is turned on, turned off, or made, or nothing happens."""
    ledger = Ledger()
    settings = None
    for number, day in enumerate(days):
        wall_s = EPOCH_S + number * DAY_S
        settings = {"o": ON, "f": None}.get(day, settings)
        ledger = record_switch(ledger, settings, wall_s)
        if day == "r":
            ledger = record_run(ledger, LastRun(int(wall_s), NightResult.COMPLETE), ["phone"], wall_s)
    assert [alert.is_problem for alert in judge_runs(ledger, settings, wall_s)] == are_stopped


@pytest.mark.parametrize(
    ("age_s", "result", "words"),
    [
        (7_200, NightResult.COMPLETE, "✓ the nightly run 2 h ago was complete"),
        (7_200, NightResult.HELD_BACK, "! the nightly run 2 h ago was held back"),
        (7_200, NightResult.FAILED, "! the nightly run 2 h ago had a failure"),
        (300_000, NightResult.COMPLETE, "! nightly runs have stopped"),
    ],
)
def test_status_shows_the_last_run(age_s, result, words):
    assert describe_nightly_run(cluster(pi1={"vitals": Vitals()})) == ""
    assert describe_nightly_run(cluster(pi2={"vitals": Vitals(nightly_age_s=age_s, nightly_result=result)})).startswith(
        words
    )
