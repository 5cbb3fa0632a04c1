"""Who sends what, and when again: "How messages get through" of docs/reference/alerts.md."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.model.events import Severity
from picluster.notifications.rules.alert import join_sentences, shorten_to_one_line
from picluster.notifications.rules.ledger import Entry, Ledger, Message
from picluster.notifications.rules.reports import (
    Peers,
    Report,
    Turn,
    Visibility,
    decode_sealed_report,
    encode_sealed_report,
    notifier_port_of,
)
from picluster.notifications.rules.sender_choice import Action, Outbox, combine_messages
from picluster.notifications.settings import Kind, Receiver

INFO, WARNING, BAD = Severity
PHONE = Receiver("phone", Kind.NTFY, "a", "https://example.org/topic")
PING = Receiver("ping", Kind.PING, "b", "https://example.org/")
MESSAGES = [Message(f"m{number}", "title", "text", INFO, number, ("heat",)) for number in range(41)]
REPORT = Report("pi1", "first run", 10.0)


def begin(outbox, now_s, waiting=1, *, is_first=True, has_majority=True):
    return outbox.begin(MESSAGES[:waiting], now_s, is_first=is_first, has_majority=has_majority)


def hearing(*reports):
    peers = Peers(("pi1", "pi2", "pi3"), 0)
    for report in reports:
        assert peers.accept_report(report, 100)
    return peers


@pytest.mark.parametrize(
    ("receiver", "waiting", "situation", "expected"),
    [
        (PHONE, 0, {}, None),
        (PHONE, 5, {}, (Action.SEND, 1)),
        (PHONE, 6, {}, (Action.SEND, 6)),
        (PHONE, 1, {"is_first": False}, None),
        (PHONE, 1, {"has_majority": False}, (Action.CONNECT, 0)),
        (PING, 0, {}, (Action.PING, 0)),
        (PING, 0, {"is_first": False}, None),
        (PING, 0, {"has_majority": False}, None),
    ],
)
def test_what_is_attempted_and_one_at_a_time(receiver, waiting, situation, expected):
    outbox = Outbox(receiver)
    attempt = begin(outbox, 0, waiting, **situation)
    assert (attempt and (attempt.action, len(attempt.messages))) == expected
    assert begin(outbox, 999, waiting, **situation) is None


@pytest.mark.parametrize(
    ("receiver", "errors", "pause_s"),
    [
        (PHONE, [""], 0),
        (PING, [""], 50),
        (PHONE, ["down"] * 9, 60),
        (PHONE, ["down"] * 2, 10),
        (PHONE, ["down", "", "down"], 5),
    ],
)
def test_the_pause_after_an_attempt(receiver, errors, pause_s):
    outbox, now_s = Outbox(receiver), 0
    for error in errors:
        now_s += 100
        outbox.finish(begin(outbox, now_s), error, {}, now_s)
    assert (outbox.error, outbox.attempts) == (errors[-1], len(errors))
    assert begin(outbox, now_s + pause_s - 0.1) is None
    assert begin(outbox, now_s + pause_s)


@pytest.mark.parametrize(("error", "then"), [("", Action.SEND), ("no route", Action.CONNECT)])
def test_a_node_without_a_majority_sends_only_a_while_after_it_has_reached_the_receiver(error, then):
    outbox = Outbox(PHONE)
    outbox.finish(begin(outbox, 0, has_majority=False), error, {}, 0)
    assert begin(outbox, 3, has_majority=False) is None
    assert begin(outbox, 5, has_majority=False).action is then


def test_a_test_pings_once_out_of_turn():
    outbox = Outbox(PING)
    outbox.hurry()
    outbox.finish(begin(outbox, 0, 0, is_first=False, has_majority=False), "", {}, 0)
    assert begin(outbox, 99, 0, is_first=False) is None


@pytest.mark.parametrize(
    ("others", "error", "is_first"),
    [
        ({"pi3": Turn("a")}, "", True),
        ({"pi1": Turn("a")}, "", False),
        ({"pi1": Turn("a", 1)}, "", True),
        ({"pi3": Turn("a", busy=True)}, "", False),
        ({"pi3": Turn("a", 7)}, "no internet", False),
        ({}, "no internet", True),
    ],
)
def test_whether_pi2_sends_next(others, error, is_first):
    outbox = Outbox(PHONE)
    outbox.finish(begin(outbox, 0), error, others, 0)
    assert outbox.is_first("pi2", others) is is_first


@pytest.mark.parametrize(("count", "warns"), [(39, False), (40, True)])
def test_a_summary_has_the_worst_severity_and_fits_a_message_of_ntfy(count, warns):
    messages = [replace(one, title="ä" * 150, severity=BAD if one.at_s == 3 else INFO) for one in MESSAGES[:count]]
    summary = combine_messages(messages, ["12:00"] * count)
    assert (summary.id, summary.at_s, summary.severity, summary.about) == (f"m{count - 1}", count - 1, BAD, ("heat",))
    assert ("dropped" in summary.text) is warns
    assert len(summary.text.encode()) < 4_096


def test_the_latest_forty_messages_wait_in_their_order():
    ledger = Ledger()
    for message in MESSAGES:
        ledger = ledger.with_message(message, "a")
    assert [message.at_s for message in ledger.waiting_for("a")] == list(range(1, 41))


@pytest.mark.parametrize(
    ("here", "there", "waiting", "text"), [("", "", ("a", "b"), "text"), ("a", "", ("b",), "text"), ("a", "b", (), "")]
)
def test_what_any_node_has_delivered_stays_delivered(here, there, waiting, text):
    ledger = Ledger().with_message(MESSAGES[0], "ab")
    one, other = ledger.mark_delivered(["m0"], list(here)), ledger.mark_delivered(["m0"], list(there))
    assert one.merge(other) == other.merge(one)
    assert [(message.waiting, message.text) for message in one.merge(other).messages] == [(waiting, text)]
    assert (one.digest == other.digest) is (here == there)


@pytest.mark.parametrize(
    ("winner", "loser"),
    [
        (Entry("heat", 2), Entry("heat", 1, BAD)),
        (Entry("heat", 1, BAD), Entry("heat", 1, since_s=9)),
        (Entry("heat", 1, BAD, since_s=10), Entry("heat", 1, BAD, since_s=9)),
    ],
)
def test_which_entry_counts_in_either_order(winner, loser):
    one, other = Ledger((winner,)), Ledger((loser,))
    assert one.merge(other) == other.merge(one) == one


@pytest.mark.parametrize(
    ("before", "report", "counts"),
    [
        ([], replace(REPORT, node="stranger"), False),
        ([REPORT], REPORT, True),
        ([REPORT], replace(REPORT, running_s=9.9), False),
        ([REPORT], Report("pi1", "second run", 0), True),
        ([REPORT, Report("pi1", "second run", 0)], replace(REPORT, running_s=99), False),
    ],
)
def test_late_and_foreign_reports_do_not_count(before, report, counts):
    assert hearing(*before).accept_report(report, 101) is counts


@pytest.mark.parametrize(
    ("own", "other", "later_s", "leads"),
    [
        ({}, {}, 6.9, False),
        ({}, {}, 7, True),
        ({}, {"stopping": True}, 0, True),
        ({}, {"node": "pi3"}, 0, True),
        ({"leading": True}, {}, 0, True),
        ({"insight": Visibility.NO_MAJORITY}, {"leading": True}, 0, True),
        ({"insight": Visibility.NEW}, {"insight": Visibility.NO_MAJORITY}, 0, True),
        ({"insight": Visibility.STEADY}, {"insight": Visibility.NEW}, 0, True),
    ],
)
def test_whether_pi2_leads_beside_pi1(own, other, later_s, leads):
    assert hearing(replace(REPORT, **other)).is_leader(Report("pi2", "run", 0, **own), 100 + later_s) is leads


@pytest.mark.parametrize(("stopping", "later_s", "is_settled"), [(False, 4.9, False), (False, 5, True), (True, 1, True)])
def test_only_the_first_report_of_a_notifier_that_joins_makes_all_wait(stopping, later_s, is_settled):
    report = replace(REPORT, stopping=stopping)
    peers = hearing(report)
    peers.accept_report(report, 101)
    assert peers.is_settled(100 + later_s) is is_settled


def test_each_receiver_has_its_own_queue():
    assert hearing(replace(REPORT, turns=(Turn("a", 1), Turn("b", 2)))).turns("a", 100) == {"pi1": Turn("a", 1)}


@pytest.mark.parametrize(("key", "end", "report"), [("key", None, REPORT), ("other", None, None), ("key", -1, None)])
def test_only_a_whole_datagram_with_the_same_key_is_read(key, end, report):
    assert decode_sealed_report(encode_sealed_report(REPORT, "key")[:end], key) == report


def test_the_port_is_that_of_the_manual():
    assert notifier_port_of(SimpleNamespace(port=7654)) == 7657


@pytest.mark.parametrize(
    ("parts", "text"),
    [
        (("",), ""),
        (("One", "", "Two.", "One"), "One. Two."),
        (("One", "See: picluster status"), "One. See: picluster status"),
    ],
)
def test_sentences_end_with_a_full_stop_and_commands_do_not(parts, text):
    assert join_sentences(*parts) == text


@pytest.mark.parametrize(
    ("text", "line"), [("a\r\n\x1bb ", "a b"), ("abcdef", "abcdef"), ("abcdefg", "abc…"), ("ääää", "ä…")]
)
def test_a_line_of_six_bytes(text, line):
    assert shorten_to_one_line(text, 6) == line
