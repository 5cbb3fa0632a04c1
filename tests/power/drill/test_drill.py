"""A drill on a simulated stack: the holder is cut, the outage is measured, and the old holder comes back."""

from __future__ import annotations

import pytest

from picluster.power.drill.drill import CUT
from tests.power.drill.simulated_stack import BOOT_S, MS, S, Stack, measured


def test_the_holder_is_cut_and_the_outage_measured() -> None:
    stack = Stack()
    prospect, seen = measured(stack)
    assert (prospect.holder.name, prospect.successors, prospect.troubles) == ("pi1", ("pi2", "pi3"), ())
    assert seen.outage is not None
    assert seen.outage.length_ms == 146.5
    assert (seen.verdict.met, seen.holder, round(seen.requests_a_second)) == (True, "pi2", 500)
    assert seen.move is not None
    assert (seen.move.previous, seen.move.cause) == ("pi1", "silence")
    assert stack.commands.count(CUT) == 1


def test_the_old_holder_is_waited_for_until_a_majority_hears_it() -> None:
    stack = Stack()
    drill = stack.drill()
    prospect, seen = measured(stack, drill)
    returned = drill.wait_for_return(prospect, seen, stack.now_ns)
    assert returned.is_healthy
    assert returned.back_s is not None
    assert returned.heard_s is not None
    assert BOOT_S < returned.back_s <= returned.heard_s


@pytest.mark.parametrize(
    ("obeys", "stranger", "said"), [(False, False, "has not rebooted"), (True, True, "another host key")]
)
@pytest.mark.scenario
def test_one_that_does_not_come_back_is_told(obeys: bool, stranger: bool, said: str) -> None:
    stack = Stack()
    stack.obeys, stack.stranger = obeys, stranger
    drill = stack.drill()
    prospect, seen = measured(stack, drill)
    returned = drill.wait_for_return(prospect, seen, stack.now_ns)
    assert (returned.back_s, returned.heard_s, returned.is_healthy) == (None, None, False)
    assert said in returned.troubles[0]


@pytest.mark.scenario
def test_one_that_does_not_go_down_proves_nothing() -> None:
    stack = Stack()
    stack.obeys = False
    _, seen = measured(stack)
    assert (seen.outage, seen.verdict.met) == (None, None)


def test_an_outage_that_is_too_long_is_told_with_its_reason() -> None:
    stack = Stack()
    stack.outage_ns, stack.took_ms = 900 * MS, 902.0
    _, seen = measured(stack)
    assert seen.verdict.met is False
    assert "pi2 did not take over until 902.0 ms after last hearing from pi1" in seen.verdict.reason


@pytest.mark.scenario
def test_where_nobody_answers_any_more_it_is_not_waited_for_ever() -> None:
    stack = Stack()
    stack.outage_ns = 3_600 * S
    _, seen = measured(stack)
    assert seen.outage is not None
    assert seen.outage.ended_ns is None
    assert seen.verdict.met is False
