"""What one notifier decides by itself: incidents, power cuts, withdrawals, and faults of things that were removed."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.model.events import EventKind, Severity
from picluster.core.model.inventory import Configuration
from picluster.core.model.services import RunMode, Service
from picluster.notifications.rules.ledger import Entry, Ledger, Message
from picluster.notifications.rules.notifier import Memory, Notifier, Start, Withdrawals
from picluster.notifications.rules.reports import Report, Visibility
from picluster.notifications.settings import Kind, Receiver, Settings
from tests.notifications.rules.snapshots import NAMES, SILENT, cluster, wiki

WALL_S, BEGAN_S = 2_000_000_000, 100
INVENTORY = SimpleNamespace(
    nodes=NAMES,
    node_names=NAMES,
    services=(Service("wiki", "wiki.service", RunMode.ONCE, app="notes"),),
    configuration=Configuration(1, NAMES, ()),
    backup=None,
    setting=lambda _kind: None,
)
SETTINGS = Settings(
    "key", tuple(Receiver(kind.value, kind, kind.value, "https://example.org/") for kind in (Kind.NTFY, Kind.PING))
)
WELL, CUT_OFF = cluster(), cluster(pi2=SILENT, pi3=SILENT)


def notifier(*entries, **start):
    return Notifier(INVENTORY, SETTINGS, Memory(Ledger(entries)), Start("pi1", "run", BEGAN_S, **start))


def looking(one, snapshot, times_s, *heard):
    for time_s in times_s:
        for report in heard:
            one.receive_report(replace(report, running_s=report.running_s + time_s), BEGAN_S + time_s)
        one.observe_cluster(snapshot, BEGAN_S + time_s, WALL_S + time_s)
    return one


def titles(one):
    return [message.title for message in one.ledger.messages]


@pytest.mark.parametrize(
    ("snapshot", "times_s", "insight", "attempts"),
    [
        (None, (0, 5), Visibility.NO_AGENT, ["connect"]),
        (CUT_OFF, (0, 5), Visibility.NO_MAJORITY, ["connect"]),
        (WELL, (4, 8), Visibility.NEW, []),
        (WELL, (0, 5, 10, 15, 19), Visibility.NEW, ["send", "ping"]),
        (WELL, (0, 5, 10, 15, 20), Visibility.STEADY, ["send", "ping"]),
        (WELL, (0, 5, 10, 15, 21), Visibility.NEW, []),  # it was frozen
        (CUT_OFF, (0, 6), Visibility.NO_MAJORITY, []),
    ],
)
def test_how_well_it_sees_and_what_it_sends(snapshot, times_s, insight, attempts):
    one, now_s = looking(notifier(), snapshot, times_s), BEGAN_S + times_s[-1]
    one.queue_test_message("test", WALL_S)
    report = one.build_report(now_s)
    assert (report.insight, report.running_s) == (insight, times_s[-1])
    assert [turn.receiver for turn in report.turns] == (["ntfy", "ping"] if snapshot is WELL else ["ntfy"])
    assert list(one.begin_attempts(now_s + 6)) == []
    assert [attempt.action.value for attempt in one.begin_attempts(now_s)][: len(report.turns)] == attempts


@pytest.mark.parametrize(("error", "waiting"), [("", ()), ("no route", ("ntfy",))])
def test_a_message_waits_until_its_receiver_confirms_it(error, waiting):
    one = looking(notifier(), WELL, (0, 5))
    one.queue_test_message("test", WALL_S)
    one.finish_attempt(next(one.begin_attempts(BEGAN_S + 5)), error, BEGAN_S + 5)
    assert (one.ledger.messages[0].waiting, one.outboxes["ntfy"].error) == (waiting, error)


@pytest.mark.parametrize(
    ("kind", "service", "key"),
    [
        (EventKind.UPDATE_UNDONE, "wiki", "update:notes"),
        (EventKind.UPDATE_UNDONE, "dns", "update:dns"),
        (EventKind.DATA_KEPT, "", "data:pi1"),
        (EventKind.DATA_DAMAGED, "", "damage:pi1"),
        (EventKind.STORAGE_FAILED, "", "storage:pi1"),
    ],
)
def test_an_incident_is_told_at_once_and_once_in_ten_minutes(kind, service, key):
    one = notifier()
    for later_s in (0, 0, 599, 600, -1):  # at last the clock is set back
        one.announce_incident(kind, service, "it broke", WALL_S + later_s)
    told = [(message.id, message.at_s - WALL_S) for message in one.ledger.messages]
    assert told == [(f"{key}#1", 0), (f"{key}#2", 600), (f"{key}#3", -1)]


def test_an_app_that_leaks_is_named_once_a_day():
    one = notifier()
    for hour in range(25):
        one.announce_incident(EventKind.OUT_OF_MEMORY, "wiki", "it was killed", WALL_S + 3_600 * hour)
    assert [message.title for message in one.ledger.messages] == ["notes ran out of memory"] * 2


@pytest.mark.parametrize(
    ("crashed", "others", "expected"),
    [
        (False, [], []),
        (True, [("pi2", 9, 0), ("pi3", 0, 0)], ["All Pis lost power"]),
        (True, [("pi2", 0, 0), ("pi3", 0, None)], ["pi1 and pi2 lost power"]),
        (True, [("pi2", 9, None)], []),
        (False, [("pi2", 9, 0), ("pi3", 0, None)], ["pi2 lost power"]),
        (False, [("pi2", 0, 0)], []),
    ],
)
def test_a_power_cut_is_told_unless_a_node_was_running_meanwhile(crashed, others, expected):
    heard = [Report(node, node, earlier_s, untold_cut=cut) for node, earlier_s, cut in others]
    assert titles(looking(notifier(crashed=crashed), WELL, (0, 5, 7), *heard)) == expected


@pytest.mark.parametrize("late", [("pi2",), ("pi2", "pi3")])
def test_a_power_cut_waits_for_the_notifiers_of_all_running_nodes(late):
    heard = [Report(node, node, 0, untold_cut=0) for node in ("pi2", "pi3")]
    one = looking(notifier(crashed=True), WELL, range(0, 20, 2), *(report for report in heard if report.node not in late))
    assert titles(one) == []
    assert titles(looking(one, WELL, range(20, 30, 2), *heard)) == ["All Pis lost power"]


def test_a_notifier_that_never_starts_only_delays_the_message():
    assert titles(looking(notifier(crashed=True), WELL, range(0, 182, 2)))[:1] == ["pi1 lost power"]


@pytest.mark.parametrize(
    ("key", "stays"),
    [
        *((key, True) for key in ("majority", "heat:pi3", "service:notes", "failover:notes", "rehearsal:notes")),
        *((key, False) for key in ("heat:pi4", "service:wiki", "backup:notes", "volume:pages", "certificate")),
    ],
)
def test_a_fault_ends_when_the_inventory_lacks_its_subject(key, stays):
    assert looking(notifier(Entry(key, 1, Severity.BAD, key)), WELL, (0, 5)).ledger.entry(key).is_open is stays


@pytest.mark.parametrize(("majority_s", "waiting"), [(1, ("ntfy",)), (2, ())])
def test_a_node_that_was_only_cut_off_drops_its_message(majority_s, waiting):
    one = looking(looking(notifier(), WELL, (0,)), CUT_OFF, (5, 10, 15))
    one.receive_report(Report("pi2", "run", 99, majority_s), BEGAN_S + 16)
    assert [message.waiting for message in one.ledger.messages] == [waiting]


@pytest.mark.parametrize(
    ("down_s", "waiting", "under_way", "is_ended", "is_withdrawn"),
    [
        (9, "ab", (), False, True),
        (10, "ab", (), False, False),
        (None, "ab", (), False, False),
        (9, "a", (), False, False),
        (9, "ab", ("lost",), False, False),
        (9, "ab", (), True, False),
    ],
)
def test_a_message_from_before_a_boot_is_withdrawn_if_refuted_and_wholly_untold(
    down_s, waiting, under_way, is_ended, is_withdrawn
):
    lost = Message("lost", "", "", Severity.BAD, 10, ("majority",), minority=True)
    ledger = Ledger((Entry("node:pi1", 1, Severity.BAD, since_s=down_s),) if down_s else ()).with_message(lost, waiting)
    ledger = ledger.with_message(replace(lost, id="later", resolved=is_ended, minority=False), "ab")
    withdrawals = Withdrawals("pi1", ("a", "b"), ledger)
    ledger = withdrawals.apply(ledger, 0, under_way)
    assert [bool(message.waiting) for message in ledger.messages] == [not is_withdrawn, True]
    assert withdrawals.awaits_peers(ledger) is (not is_withdrawn)


def test_a_ledger_is_passed_on_only_while_the_copies_differ():
    one, other = notifier(), Ledger((Entry("heat:pi2", 1),))
    one.receive_report(Report("pi2", "run", 0, digest=other.digest, ledger=other), BEGAN_S)
    one.receive_report(Report("pi3", "run", 0), BEGAN_S)
    assert [one.build_report(BEGAN_S, to).ledger for to in NAMES] == [None, None, other]


def test_it_remembers_who_was_alive_and_what_had_a_successor():
    assert looking(notifier(), cluster(wiki()), (0,)).memory == Memory(Ledger(), NAMES, ("wiki",))
