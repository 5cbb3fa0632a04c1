"""When a drill cuts nobody, and the reason that it gives."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from picluster.errors import ProvisionError
from picluster.power.drill import text
from picluster.power.drill.drill import CUT
from tests.controller.shells import inventory_of
from tests.power.drill.simulated_stack import WEB, Stack, measured


def voter_missing(stack: Stack) -> None:
    stack.gone.add("pi3")


def nobody_holds(stack: Stack) -> None:
    stack.holder = ""


def nobody_fit(stack: Stack) -> None:
    stack.states |= {"pi2": "standby", "pi3": "degraded"}


@pytest.mark.parametrize(
    ("happens", "said"),
    [
        (voter_missing, "without pi1 there is no majority"),
        (nobody_holds, "no node holds web"),
        (nobody_fit, "no node other than pi1 could hold web"),
    ],
)
def test_what_would_stay_dark_is_not_cut(happens: Callable[[Stack], None], said: str) -> None:
    stack = Stack()
    happens(stack)
    with pytest.raises(ProvisionError, match=said):
        stack.drill().survey(WEB)
    assert CUT not in stack.commands


def test_where_maintenance_would_keep_its_services_down_nobody_is_cut() -> None:
    stack, once = Stack(), replace(WEB, once=True)
    stack.maintained = {"pi1", "pi2"}
    assert stack.drill().survey(once).successors == ("pi2", "pi3"), "pi3 starts them"
    stack.maintained.add("pi3")
    assert stack.drill().survey(WEB).successors == ("pi2", "pi3"), "an address alone moves as ever"
    with pytest.raises(
        ProvisionError, match=r"pi2 and pi3 would not start the services of web: .* picluster maintenance off"
    ):
        stack.drill().survey(once)
    assert CUT not in stack.commands


def test_only_a_node_with_the_data_counts_as_a_successor() -> None:
    stack, copied = Stack(), replace(WEB, once=True, homes=("pi1", "pi3"))
    assert stack.drill().survey(copied).successors == ("pi3",)
    stack.states["pi3"] = "standby"
    with pytest.raises(ProvisionError, match="no node other than pi1 could hold web"):
        stack.drill().survey(copied)


def test_this_machine_is_not_cut() -> None:
    with pytest.raises(ProvisionError, match="this machine is pi1"):
        Stack().drill("pi1 1").survey(WEB)


def test_what_is_not_well_is_told_beforehand() -> None:
    stack = Stack(inventory_of("pi1", "pi2", "pi3", "pi4", voters=("pi1", "pi2", "pi3")))
    stack.gone.add("pi4")
    prospect = stack.drill().survey(WEB)
    assert any("no answer from pi4" in trouble for trouble in prospect.troubles)
    assert any("no answer from pi4" in line for line in text.describe_drill_plan(prospect))


def test_an_address_that_does_not_answer_here_is_not_measured_and_nobody_is_cut() -> None:
    stack = Stack()
    stack.answers = False
    with pytest.raises(ProvisionError, match="is unreachable from this machine"):
        measured(stack)
    assert CUT not in stack.commands


def test_a_node_that_cannot_be_cut_says_why() -> None:
    stack = Stack()
    stack.refusal = "sh: setsid: not found"
    with pytest.raises(ProvisionError, match=r"could not crash pi1: sh: setsid: not found"):
        measured(stack)
