"""The keys of the demo, on real agents where they do something, and on a world that lacks something where they cannot."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from dataclasses import replace

import pytest

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.lab.backend import mount_memory_directory
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.keys import BUSY_NOTICE, DemoOperator, blame_computer_for_lateness
from picluster.lab.fake_sensors import IDLE_BOARD
from picluster.lab.loopback import LoopbackWorld
from picluster.lab.namespaces import NamespaceWorld
from picluster.lab.world import Fault, World
from tests import patience
from tests.dashboard.example import SCENES
from tests.support.isolation import isolated

pytestmark = pytest.mark.slow


def at_work(world: World) -> DemoOperator:
    """With all Pis under power."""
    for name in world.stack.names:
        world.plug(name)
    return DemoOperator(world)


def until(operator: DemoOperator, condition: Callable[[ClusterSnapshot], bool]) -> ClusterSnapshot:
    """Look at the dashboard until it shows this; then what it shows."""
    shown = operator.snapshot()

    def met() -> bool:
        nonlocal shown
        shown = operator.snapshot()
        return condition(shown)

    patience.until(met, lambda: f"the dashboard shows {shown}")
    return shown


def answered_by(snapshot: ClusterSnapshot) -> str:
    assert snapshot.client is not None
    return snapshot.client.answered_by


def recent(snapshot: ClusterSnapshot) -> str:
    assert snapshot.client is not None
    return snapshot.client.recent


def all_know_each_other(snapshot: ClusterSnapshot) -> bool:
    states = [node.state for node in snapshot.nodes]
    return sorted(state.value for state in states) == ["holder", "ready", "ready"] and bool(answered_by(snapshot))


@isolated
@pytest.mark.scenario
def test_a_digit_pulls_the_holders_cable_and_the_client_says_what_it_cost() -> None:
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        operator = at_work(world)
        holder = answered_by(until(operator, all_know_each_other))
        operator.press(holder[-1])
        assert operator.prompt == f"{holder}: power cable pulled"
        dark = until(operator, lambda seen: recent(seen) != "")
        assert re.fullmatch(rf"{holder} → pi\d: no answer for [\d.]+ m?s, [\d,]+ requests lost", recent(dark))
        assert {node.name: node.note for node in dark.nodes}[holder] == "no power"
        operator.press(holder[-1])
        assert operator.prompt == f"{holder}: plugged in"
        until(operator, all_know_each_other)
        operator.close()


@isolated
@pytest.mark.scenario
def test_commands_go_to_the_holders_agent_and_a_frozen_one_is_not_waited_for() -> None:
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        operator = at_work(world)
        first = answered_by(until(operator, all_know_each_other))
        operator.press("m")
        said = operator.prompt
        second = answered_by(until(operator, lambda seen: answered_by(seen) not in ("", first)))
        assert said == f"{first}: hands web to {second}"
        operator.press("s")
        until(operator, lambda seen: NodeState.STANDBY in [node.state for node in seen.nodes])
        third = answered_by(until(operator, lambda seen: answered_by(seen) not in ("", second)))
        operator.press("f")
        assert world.frozen == {third}
        operator.press("m")
        assert "cannot receive commands" in operator.prompt
        assert {node.name: node.note for node in operator.snapshot().nodes}[third] == "agent frozen"
        operator.press("f")
        assert world.frozen == set()
        operator.close()


def test_without_namespaces_every_key_works_too() -> None:
    with LoopbackWorld(Stack(3)) as world:
        operator = at_work(world)
        first = answered_by(until(operator, all_know_each_other))
        operator.press("p")
        assert operator.prompt == f"{first}: cut off from the others"
        second = answered_by(until(operator, lambda seen: answered_by(seen) not in ("", first)))
        assert {node.name: node.note for node in operator.snapshot().nodes}[first] == "cut off"
        operator.press("p")
        assert operator.prompt == "the network is restored"
        until(operator, all_know_each_other)
        operator.press("l")
        assert operator.prompt == "20 % of the packets between the Pis are dropped"
        until(operator, lambda seen: any((node.loss_to_percent or 0) > 0 for node in seen.nodes))
        operator.press("l")
        assert world.loss_percent == 0
        third = answered_by(until(operator, lambda seen: answered_by(seen) != ""))
        operator.press("f")
        assert operator.prompt == f"{third}: agent frozen"
        until(operator, lambda seen: answered_by(seen) == "")
        operator.press("f")
        after = until(operator, all_know_each_other)
        assert after.client is not None
        assert after.client.double_ms == 0
        assert second != first
        operator.close()


def test_what_a_world_cannot_do_its_keys_say() -> None:
    with LoopbackWorld(Stack(3)) as world:
        world.cannot = dict.fromkeys(Fault, "it is a test")
        operator = DemoOperator(world)
        for key, word in (("p", "partition"), ("f", "freeze"), ("l", "loss")):
            operator.press(key)
            assert operator.prompt.startswith(f"no {word} here: ")
        operator.press("7")
        assert operator.prompt.startswith("there is no pi7 here")
        operator.press("m")
        assert operator.prompt == "no Pi holds web at the moment"
        operator.press("x")
        assert operator.prompt == "no Pi holds web at the moment"
        assert [key.keys for key in operator.key_meanings] == ["1-3", "s", "m", "p", "f", "l", "h"]
        # What the help page has beside the key, in a terminal of 80 columns.
        assert all(len(key.meaning) <= 65 for key in operator.key_meanings)
        assert not world.directory.joinpath("pi1", "agent.sock").exists()
        operator.close()
    assert not world.directory.exists()


def test_a_pi_that_is_plugged_in_again_is_starting_and_the_next_key_is_named() -> None:
    with LoopbackWorld(Stack(3)) as world:
        operator = at_work(world)
        assert "to pull the plug of" in until(operator, all_know_each_other).notices[0]
        operator.press("1")
        dark = until(operator, lambda seen: seen.nodes[0].state is NodeState.SILENT)
        assert dark.notices[0] == "Press 1 to plug pi1 in again."
        operator.press("1")
        assert operator.snapshot().nodes[0].state is not NodeState.SILENT
        operator.close()


@pytest.mark.parametrize(
    ("lateness_ms", "load", "notices"), [(1, 0.5, ()), (900, 0.5, (BUSY_NOTICE,)), (1, 3, (BUSY_NOTICE,))]
)
def test_a_busy_computer_is_no_fault_of_the_pis(lateness_ms, load, notices) -> None:
    vitals = replace(IDLE_BOARD, lateness_ms=lateness_ms)
    house = SCENES["house"]
    shown = blame_computer_for_lateness(replace(house, nodes=tuple(replace(pi, vitals=vitals) for pi in house.nodes)), load)
    assert (list_cluster_problems(shown), shown.notices) == ((), notices)


def test_the_screen_goes_on_while_a_pi_boots_slowly() -> None:
    may_boot = threading.Event()

    class SlowWorld(LoopbackWorld):
        def plug(self, name):
            assert may_boot.wait(patience.PATIENCE_S)
            super().plug(name)

    with SlowWorld(Stack(3)) as world:
        operator = DemoOperator(world)
        operator.press("1")
        operator.press("2")
        assert [node.note for node in operator.snapshot().nodes] == ["", "", "no power"]
        may_boot.set()
        operator.press("1")
        assert list(world.powered) == ["pi2"]
        operator.close()
