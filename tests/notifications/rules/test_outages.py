"""What the owner is told when nodes and services fail, and what not."""

from dataclasses import replace

import pytest

from picluster.core.model.services import ServiceState
from picluster.notifications.rules.notifier import Memory, Notifier, Start
from tests.notifications.rules.house import INVENTORY, NAMES, House

pytestmark = pytest.mark.slow


def test_a_night_with_a_dead_pi_gives_two_messages():
    house = House()
    house.cut("pi2")
    house.run(600)
    house.plug("pi2")
    house.run(60)
    assert house.titles == ["pi2 is down", "pi2 is back"]
    assert house.texts == [
        "assistant moved to pi1 and was down for 9 s. No failover left until pi2 is back. "
        "Check its power supply and network cable.",
        "All services have a successor again. The fault lasted 10 min.",
    ]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("start_s", [5, 100])
def test_a_pulled_plug_is_told_within_half_a_minute_also_if_it_is_the_leaders(name, start_s):
    house = House()
    house.move(name)
    house.run(20)
    house.start_s = start_s
    house.cut(name)
    house.run(24)
    assert house.titles == [f"{name} is down"]
    house.run(120)
    assert len(house.titles) == 1


def test_a_node_that_returns_while_its_message_waits_for_a_service_is_told():
    house = House()
    house.start_s = 40
    house.cut("pi2")
    house.run(14)
    house.plug("pi2")
    house.run(120)
    assert house.titles == ["pi2 is down", "pi2 is back"]


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(("fault", "value"), [("cable", False), ("frozen", True), ("agent", False)])
def test_a_node_that_was_cut_off_does_not_blame_the_others(name, fault, value):
    house = House()
    setattr(house.pis[name], fault, value)
    house.run(150)
    setattr(house.pis[name], fault, not value)
    house.run(60)
    assert house.titles == [f"{name} is down", f"{name} is back"]
    assert ("its agent is not running" in house.texts[0]) == (fault == "agent")


def test_the_last_node_tells_without_a_majority():
    house = House()
    house.cut("pi1", "pi2")
    house.run(28)
    assert house.titles == ["No majority, pi3 cannot reach pi1 and pi2"]
    assert "picluster recover" in house.texts[0]
    house.plug("pi1")
    house.run(30)
    house.plug("pi2")
    house.run(200)
    assert house.titles[1:] == ["The cluster has a majority again"]


def test_a_node_that_stays_down_after_the_majority_is_back_has_its_own_end():
    house = House()
    house.cut("pi1", "pi2")
    house.run(60)
    house.plug("pi1")
    house.run(300)
    house.plug("pi2")
    house.run(60)
    assert house.titles[1:] == ["The cluster has a majority again", "pi2 is back"]
    assert "Still unresolved: pi2 is down" in house.texts[1]


def test_a_dead_switch_is_told_once_when_it_is_back():
    house = House()
    for cable in (False, True):
        for pi in house.pis.values():
            pi.cable = cable
        house.run(200)
    assert house.titles == ["The cluster had no majority for a while"]
    assert "The fault lasted 3 min" in house.texts[0]
    assert "recover" not in house.texts[0]
    assert not any(message.waiting for pi in house.pis.values() for message in pi.notifier.ledger.messages)


@pytest.mark.parametrize("gap_s", [0, 10, 60])
def test_a_power_cut_of_all_gives_one_message(gap_s):
    house = House()
    house.cut(*NAMES)
    house.run(100)
    for name in reversed(NAMES):
        house.plug(name)
        house.run(gap_s)
    house.run(400)
    assert (house.titles, house.texts) == (["All Pis lost power"], ["All services have a successor again."])


def test_a_pi_that_does_not_survive_a_power_cut_is_named_in_its_message():
    house = House()
    house.cut(*NAMES)
    house.plug("pi1", "pi2")
    house.run(400)
    house.plug("pi3")
    house.run(300)
    assert house.titles == ["pi1 and pi2 lost power", "pi3 is back"]
    assert house.texts[0] == "Still unresolved: pi3 is down."


def test_crashes_of_one_node_after_the_other_are_no_power_cut():
    house = House()
    for name in NAMES:
        house.cut(name)
        house.run(4)
        house.plug(name)
        house.run(10)
    house.run(300)
    assert house.titles == []


@pytest.mark.parametrize("last_heartbeat", [True, False])
def test_planned_work_is_silent(last_heartbeat):
    house = House()
    house.start_s = 100
    for names in (["pi1"], ["pi2"], ["pi3"], NAMES):
        house.shut_down(*names, last_heartbeat=last_heartbeat)
        house.run(200)
        for name in names:
            house.plug(name)
            house.run(40)
    house.run(100)
    house.move("pi3")
    house.run(150)
    house.pis["pi1"].standby = house.pis["pi2"].standby = True
    house.run(300)
    house.stopped = True
    house.run(300)
    assert house.titles == []


def test_a_pi_that_does_not_come_back_from_a_reboot_is_told():
    house = House()
    house.shut_down("pi3")
    house.run(880)
    assert house.titles == []
    house.run(40)
    assert house.titles == ["pi3 is down"]


def test_a_plug_may_be_pulled_during_maintenance():
    house = House()
    house.maintenance = True
    house.run(4)
    house.cut("pi3")
    house.run(920)
    assert house.titles == []


def test_a_crash_during_another_nodes_reboot_is_no_planned_work():
    house = House()
    house.shut_down("pi3")
    house.cut("pi2")
    house.run(28)
    assert house.titles == ["No majority, pi1 cannot reach pi2 and pi3"]


def test_a_service_that_fails_is_told_with_its_reason_as_plain_text():
    house = House()
    house.pis["pi2"].state, house.pis["pi2"].note = ServiceState.FAILED, "exited\r\nX-Priority: 5\x1b[2J"
    house.run(300)
    house.pis["pi2"].state = None
    house.run(20)
    assert house.titles == ["assistant is down", "assistant is running again on pi2"]
    assert "failed on pi2: exited X-Priority: 5 [2J" in house.texts[0]
    assert house.texts[0].endswith("picluster services logs assistant")


def test_a_restart_that_ends_a_warning_is_not_told_as_an_outage():
    house = House()
    house.pis["pi3"].state = ServiceState.FAILED
    house.run(600)
    house.pis["pi3"].state, house.pis["pi2"].state = None, ServiceState.STARTING
    house.run(20)
    house.pis["pi2"].state = None
    house.run(20)
    assert house.titles == ["assistant is failing on pi3", "assistant is running again on pi2"]


def test_a_service_that_cannot_follow_is_part_of_the_message_about_its_node():
    house = House()
    house.pis["pi1"].state = ServiceState.MISSING
    house.cut("pi2")
    house.run(300)
    house.plug("pi2")
    house.pis["pi1"].state = None
    house.run(60)
    assert house.titles == ["pi2 is down", "pi2 is back"]
    assert house.received[0][2].about == ("node:pi2", "service:assistant")


def test_a_service_that_was_starting_and_never_comes_up_is_told():
    house = House()
    house.start_s = 10_000
    house.cut("pi2")
    house.run(300)
    assert house.titles == ["pi2 is down", "assistant is down"]


def test_a_lost_successor_is_told():
    house = House()
    for state in (ServiceState.MISSING, None):
        house.pis["pi1"].state = house.pis["pi3"].state = state
        house.run(200)
    assert house.titles == ["No failover for assistant", "assistant has a successor again"]


def test_a_service_that_never_had_a_successor_is_no_fault():
    house = House()
    house.pis["pi1"].state = house.pis["pi3"].state = ServiceState.MISSING
    house.shut_down(*NAMES)
    for pi in house.pis.values():
        pi.disk = Memory()
    house.plug(*NAMES)
    house.change = lambda snapshot: replace(snapshot, addresses=(replace(snapshot.addresses[0], holder=None),))
    house.run(4)
    house.change = lambda snapshot: snapshot
    house.run(200)
    assert house.titles == []


def test_the_end_of_an_outage_does_not_promise_a_successor_that_is_missing():
    house = House()
    house.cut("pi3")
    house.run(30)
    house.plug("pi3")
    for state in (ServiceState.MISSING, None):
        house.pis["pi1"].state = house.pis["pi3"].state = state
        house.run(300)
    assert house.titles == ["pi3 is down", "pi3 is back", "assistant has a successor again"]
    assert house.texts[1].startswith("Still unresolved: No failover for assistant")


def flap(house, times, down_s):
    for _ in range(times):
        house.cut("pi3")
        house.run(down_s)
        house.plug("pi3")
        house.run(40)


def test_flapping_is_summed_up():
    house = House()
    flap(house, 6, 20)
    assert house.titles == [*["pi3 is down", "pi3 is back"] * 3, "pi3 is down (repeatedly)"]
    house.run(1800)
    assert house.titles[7:] == ["pi3 is back"]


def test_short_dropouts_add_up_and_a_final_death_is_still_told():
    house = House()
    flap(house, 7, 6)
    assert house.titles == ["pi3 is down (repeatedly)"]
    house.cut("pi3")
    house.run(700)
    assert house.titles[1:] == ["pi3 is down, now for 5 min"]


def test_a_service_that_runs_again_has_its_end_although_a_node_remembers_its_failure():
    house = House()
    house.pis["pi2"].state = ServiceState.FAILED
    house.run(100)
    house.change = lambda snapshot: replace(
        snapshot,
        services=tuple(
            replace(service, nodes=tuple(replace(report, for_s=int(house.now_s) - 30) for report in service.nodes))
            for service in snapshot.services
        ),
    )
    house.move("pi1")
    house.run(400)
    assert house.titles == ["assistant is down", "assistant is running again on pi1"]


def test_a_fault_of_a_service_that_is_removed_has_an_end():
    house = House()
    house.pis["pi2"].state = ServiceState.FAILED
    house.run(100)
    house.change = lambda snapshot: replace(snapshot, services=())
    for pi in house.pis.values():  # as after `up`
        start = Start(pi.name, "anew", house.now_s)
        pi.notifier = Notifier(replace(INVENTORY, services=()), house.settings, pi.notifier.memory, start)
    house.run(60)
    assert house.titles == ["assistant is down", "The problem with assistant is no longer monitored"]
    assert house.received[-1][2].resolved


def test_an_app_has_one_message_under_its_name():
    house = House()
    [service] = INVENTORY.services
    parts = tuple(replace(service, name=name, app="album") for name in ("assistant", "database"))
    house.change = lambda snapshot: replace(
        snapshot, services=tuple(replace(snapshot.services[0], name=part.name, app="album") for part in parts)
    )
    for pi in house.pis.values():
        start = Start(pi.name, "anew", house.now_s)
        pi.notifier = Notifier(replace(INVENTORY, services=parts), house.settings, Memory(), start)
    for state in (None, ServiceState.FAILED, None):
        house.pis["pi2"].state = state
        house.run(60)
    house.cut("pi2")
    house.run(60)
    assert house.titles == ["album is down", "album is running again on pi2", "pi2 is down"]
    assert house.received[0][2].about == ("service:album",)
    assert house.texts[-1].startswith("album moved to pi1 and was down for 9 s. No failover")


def test_a_successor_that_lacks_an_update_is_told_only_when_a_trial_would_be_over():
    house = House()
    house.pis["pi1"].note = house.pis["pi3"].note = "has missed an update"
    house.run(600)
    assert house.titles == []
    house.run(320)
    assert house.titles == ["No failover for assistant"]


def test_an_app_behind_a_silent_executor_is_not_called_down():
    house = House()
    holder = house.pis[house.holder]
    holder.state, holder.note = ServiceState.MISSING, "no executor answers on this node"
    house.run(60)
    assert house.titles == ["The state of assistant is unknown"]
