"""Drills that switch the holder's outlet off, and on again whatever happens."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.model.power import Commands
from picluster.errors import PowerError, ProvisionError
from picluster.power.drill import text
from picluster.power.drill.drill import CUT, SYNC
from tests.controller.shells import inventory_of
from tests.power.drill.simulated_stack import BOOT_S, MS, WEB, Plug, S, Stack, measured, plugged

STRIP = Commands(("strip", "off"), ("strip", "on"), ("strip",))


def test_a_holder_whose_power_can_be_switched_loses_it_and_gets_it_back() -> None:
    stack, plug = plugged()
    drill = stack.drill()
    prospect, seen = measured(stack, drill)
    assert (prospect.by, seen.verdict.met, seen.holder) == ("power", True, "pi2")
    assert stack.commands.count(SYNC) == 1
    assert CUT not in stack.commands
    assert [on for on, _ in plug.orders] == [False, True]
    (_, off_ns), (_, on_ns) = plug.orders
    assert on_ns - off_ns > 4 * S, "its capacitors are empty by then"
    assert seen.dark is not None
    assert (seen.dark.off_ns - seen.ordered_ns, seen.dark.trouble) == (40 * MS, "")
    returned = drill.wait_for_return(prospect, seen, stack.now_ns)
    assert returned.is_healthy
    assert returned.back_s is not None
    assert returned.back_s > (on_ns - off_ns) / S + BOOT_S


def test_a_person_may_choose_the_way() -> None:
    stack, plug = plugged()
    prospect = stack.drill().survey(WEB, "sysrq")
    assert prospect.by == "sysrq"
    stack.drill().measure(prospect, stack)
    assert CUT in stack.commands
    assert plug.orders == []
    with pytest.raises(PowerError, match="has no outlet for pi1"):
        Stack().drill().survey(WEB, "power")


def test_an_outlet_that_is_off_is_somebody_else_s() -> None:
    stack, plug = plugged(on=False)
    with pytest.raises(PowerError, match="the plug, outlet 0 is off, but pi1 is running"):
        stack.drill().survey(WEB)
    assert plug.orders == []


def test_two_voters_at_one_outlet_are_not_cut_and_one_that_does_not_vote_is_told() -> None:
    def at_one_outlet(*names: str) -> Stack:
        inventory = inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3"))
        wired = [replace(one, power=STRIP) if one.name in names else one for one in inventory.nodes]
        stack = Stack(replace(inventory, nodes=tuple(wired)))
        stack.plug = Plug(stack)
        return stack

    with pytest.raises(ProvisionError, match="without pi1 and pi2 there is no majority"):
        at_one_outlet("pi1", "pi2").drill().survey(WEB)
    assert at_one_outlet("pi1", "pi2").drill().survey(WEB, "sysrq").successors == ("pi2", "pi3")
    prospect = at_one_outlet("pi1", "pi4").drill().survey(WEB)
    assert (prospect.successors, prospect.going_too) == (("pi2", "pi3"), ("pi4",))
    assert "pi4 on the same outlet will lose power too" in text.describe_drill_plan(prospect)


def test_an_outlet_that_does_not_answer_is_told_before_anything_is_done() -> None:
    stack, plug = plugged()
    stack.answers_of_plug = False
    with pytest.raises(PowerError, match="not reached; to run the drill without switching the outlet, use --by sysrq"):
        stack.drill().survey(WEB)
    assert plug.orders == []


def test_an_outlet_that_refuses_leaves_all_as_it_was() -> None:
    stack, plug = plugged()
    plug.refuses = {False}
    with pytest.raises(PowerError, match="the plug does not answer"):
        measured(stack)
    assert plug.on
    assert stack.told == ["turning pi1 back on …", "pi1 has power"]


@pytest.mark.scenario
def test_an_outlet_that_feeds_another_one_proves_nothing() -> None:
    stack, plug = plugged()
    plug.feeds = ""
    _, seen = measured(stack)
    assert (seen.outage, seen.verdict.met, plug.on) == (None, None, True)
    assert "every request was answered although the plug, outlet 0 was off" in seen.verdict.reason


@pytest.mark.parametrize("at_ms", [1_030, 1_500, 4_000])
def test_ctrl_c_does_not_leave_a_node_without_power(at_ms: int) -> None:
    """While the plug switches, while it is dark, and while its power comes back."""
    stack, plug = plugged()
    prospect = stack.drill().survey(WEB)
    stack.interrupted_at_ns = stack.now_ns() + at_ms * MS
    with pytest.raises(KeyboardInterrupt):
        stack.drill().measure(prospect, stack)
    assert [on for on, _ in plug.orders][:1] == [False]
    assert plug.on
    assert stack.told[-1] == "pi1 has power"


def test_one_that_gets_no_power_back_is_told_with_what_to_do() -> None:
    stack, plug = plugged()
    plug.refuses = {True}
    drill = stack.drill()
    prospect = drill.survey(WEB)
    stack.interrupted_at_ns = stack.now_ns() + 20 * S  # it would insist for half a minute of real time
    stack.presses = 2
    with pytest.raises(KeyboardInterrupt):
        drill.measure(prospect, stack)
    assert stack.told[-1].startswith(
        "pi1 may have no power: turning it back on was interrupted. Turn it on with picluster power pi1 on"
    )
    assert not plug.on


def test_it_is_not_waited_for_who_has_no_power() -> None:
    prospect, seen = measured(plugged()[0])
    assert seen.dark is not None
    dark = replace(seen.dark, trouble="pi1 may have no power: …")
    returned = Stack().drill().wait_for_return(prospect, replace(seen, dark=dark), lambda: 0)
    assert (returned.back_s, returned.troubles) == (None, ("pi1 may have no power: …",))
    assert not any("has power again" in line for line in text.describe_timeline(prospect, replace(seen, dark=dark)))
