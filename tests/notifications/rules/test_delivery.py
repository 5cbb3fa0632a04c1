"""Messages arrive once, also when senders die, the internet is down, and reports get lost."""

from dataclasses import replace
from itertools import pairwise, permutations
from random import Random

import pytest

from picluster.core.model.events import Severity
from picluster.notifications.http_requests import prepare_outgoing_message
from picluster.notifications.rules.ledger import MOST_MESSAGES, Entry, Ledger, Message
from picluster.notifications.rules.reports import Report, decode_sealed_report, encode_sealed_report
from picluster.notifications.rules.sender_choice import Action, Attempt
from tests.household.history import Fault
from tests.household.message_judge import Notification, judge_messages
from tests.notifications.rules.house import NAMES, PHONE, WATCHDOG, House

pytestmark = pytest.mark.slow

MESSAGE = Message("a", "title", "text", Severity.BAD, 1.0)


def set_internet(house, *, works):
    for pi in house.pis.values():
        pi.internet = works


def test_messages_wait_for_the_internet_in_order_also_over_a_reboot_of_all():
    house = House()
    set_internet(house, works=False)
    house.cut("pi1")
    house.run(60)
    house.plug("pi1")
    house.run(300)
    house.shut_down(*NAMES)
    house.plug(*NAMES)
    house.run(200)
    set_internet(house, works=True)
    house.run(80)
    assert house.titles == ["pi1 is down", "pi1 is back"]


def test_another_node_sends_if_the_first_has_no_internet():
    house = House()
    house.pis["pi1"].internet = False
    house.cut("pi3")
    house.run(24)
    assert [(sender, message.title) for _, sender, message in house.received] == [("pi2", "pi3 is down")]


def test_a_message_whose_sender_dies_with_it_is_sent_by_the_next():
    house = House()
    house.answer_s = 10
    house.cut("pi3")
    while not house.pis["pi1"].attempts:
        house.run(2)
    house.cut("pi1")
    house.run(90)
    assert house.titles == ["pi3 is down", "No majority, pi2 cannot reach pi1 and pi3"]


def test_a_node_that_returns_does_not_repeat_a_message_under_way():
    house = House()
    house.answer_s = 14
    house.cut("pi1")
    while not house.pis["pi2"].attempts:
        house.run(2)
    house.plug("pi1")
    house.run(90)
    assert house.titles == ["pi1 is down", "pi1 is back"]


def cut_off(name):
    """Until it has failed to tell that it has no majority."""
    house = House()
    house.pis[name].cable = False
    house.run(30)
    assert [message.minority for message in house.pis[name].notifier.ledger.waiting_for(PHONE.id)] == [True]
    return house, house.pis[name]


def test_a_node_whose_agent_rejoins_before_its_notifier_withdraws_its_message():
    house, pi = cut_off("pi3")
    pi.notifier.outboxes[PHONE.id].hurry()
    pi.cable, house.loss = True, 1.0
    house.run(2)
    house.loss = 0.0
    house.run(90)
    assert house.titles == ["pi3 is down", "pi3 is back"]


@pytest.mark.parametrize("arrives", [True, False])
def test_a_message_that_was_under_way_at_the_return_has_its_end(arrives):
    house, pi = cut_off("pi3")
    pi.notifier.finish_attempt(Attempt(PHONE, Action.CONNECT), "", house.now_s)
    house.answer_s = 40
    while not pi.attempts:
        house.run(2)
    pi.cable, pi.internet, house.answer_s = True, arrives, 0
    house.run(150)
    alone = ["No majority, pi3 cannot reach pi1 and pi2", "The cluster has a majority again"]
    alone = alone if arrives else ["The cluster had no majority for a while"]
    assert sorted(house.titles) == sorted(["pi3 is down", "pi3 is back", *alone])


@pytest.mark.parametrize("end", [House.cut, House.shut_down])
def test_a_node_that_boots_after_it_was_cut_off_withdraws_its_message(end):
    house, pi = cut_off("pi3")
    end(house, "pi3")
    house.run(10)
    pi.cable = True
    house.plug("pi3")
    house.run(90)
    assert house.titles == ["pi3 is down", "pi3 is back"]


def test_a_node_that_boots_withdraws_nothing_that_was_true():
    house = House()
    for pi in house.pis.values():
        pi.cable = pi.internet = False
    house.run(30)
    house.cut("pi3")
    for pi in house.pis.values():
        pi.cable = True
    house.run(200)
    house.plug("pi3")
    house.run(60)
    set_internet(house, works=True)
    house.run(90)
    assert house.titles[0] == "The cluster had no majority for a while"


def test_one_node_pings_every_minute_as_long_as_there_is_a_majority():
    house = House(receivers=(PHONE, WATCHDOG))
    house.run(300)
    assert {later - earlier for earlier, later in pairwise(house.pings)} <= {50, 52}
    assert len(house.pings) == 7
    house.cut("pi1")
    house.run(300)
    assert max(later - earlier for earlier, later in pairwise([*house.pings, house.now_s])) <= 60
    house.cut("pi2")
    before = list(house.pings)
    house.run(300)
    assert house.pings == before


@pytest.mark.parametrize("seed", [33, 135, *(pytest.param(seed, marks=pytest.mark.scenario) for seed in range(3))])
def test_seeded_faults_satisfy_the_judge_of_the_household(seed):
    check_seed(seed)


def check_seed(seed):
    house, random, faults = House(seed, loss=0.05), Random(seed), []
    for _ in range(8):
        kind = random.choice(["power", "power", "cable", "freeze", "power-all", "reboot"])
        names = NAMES if kind == "power-all" else (random.choice(NAMES),)
        pi, start_s, house.start_s = house.pis[names[0]], house.now_s, random.choice([2, 10, 40])
        pi.cable, pi.frozen = kind != "cable", kind == "freeze"
        if kind not in ("cable", "freeze"):
            (house.shut_down if kind == "reboot" else house.cut)(*names)
        house.run(random.uniform(2, 60))
        faults += [Fault(kind, names, start_s, house.now_s)] * (kind != "reboot")
        if kind == "cable" and random.random() < 0.5:  # its owner pulls the plug as well
            house.cut(pi.name)
        pi.cable, pi.frozen = True, False
        for name in random.sample(names, len(names)):
            if not house.pis[name].powered:
                house.plug(name)
                house.run(random.uniform(0, 20))
        house.run(80)
    told = [Notification(at_s, note.id, note.about, note.resolved, note.title) for at_s, _, note in house.received]
    assert judge_messages(faults, told) == [], (faults, told)


def test_copies_of_the_ledger_merge_in_any_order():
    base = Ledger().with_message(MESSAGE, "xy")
    copies = [
        base.mark_delivered("a", "x").with_entries([Entry("node:pi1", severity=Severity.BAD)]),
        base.mark_delivered("a", "y").with_message(replace(MESSAGE, id="b"), "x"),
        base.with_message(replace(MESSAGE, id="b", title="other words"), "x").with_entries([Entry("node:pi1")]),
    ]
    [merged] = {first.merge(second).merge(third) for first, second, third in permutations(copies)}
    assert [message.waiting for message in merged.messages] == [(), ("x",)]
    assert merged.entry("node:pi1").is_open


def test_waiting_messages_are_bounded_and_fit_one_datagram_and_one_message():
    ledger, random = Ledger(), Random(1)
    for number in range(3 * MOST_MESSAGES):
        text = random.randbytes(500).hex()
        ledger = ledger.with_message(replace(MESSAGE, id=str(number), title="ä" * 75, text=text), "x")
    waiting = ledger.waiting_for("x")
    assert [int(message.id) for message in waiting] == list(range(2 * MOST_MESSAGES, 3 * MOST_MESSAGES))
    assert len(encode_sealed_report(Report("pi1", "run", 1.0, ledger=ledger), "key")) < 65_000
    summary = prepare_outgoing_message(waiting, "home", 1.0, lambda _s: "Dec 24 03:12")
    assert summary.title == "home: 40 delayed messages"
    assert "dropped" in summary.text
    assert len(summary.text.encode()) < 4_096


def test_a_late_message_says_when_it_was_written():
    assert prepare_outgoing_message([MESSAGE], "home", 100.0, str).text == "text"
    assert prepare_outgoing_message([MESSAGE], "home", 1000.0, str).text == "(Delayed, from 1.0.) text"


def test_only_reports_with_the_clusters_seal_count():
    report = Report("pi1", "run", 1.0, ledger=Ledger().with_message(MESSAGE, "x"))
    datagram = encode_sealed_report(report, "key")
    assert decode_sealed_report(datagram, "key") == report
    assert [
        decode_sealed_report(datagram, "other"),
        decode_sealed_report(datagram[:-1], "key"),
        decode_sealed_report(b"", "key"),
    ] == [None] * 3
