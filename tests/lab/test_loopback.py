"""Faults in the portable world, with real agents: what its processes can show of them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

import pytest

from picluster.agent.system.control import ask
from picluster.errors import ControlError, LabError
from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import Director
from picluster.lab.fake_sensors import THROTTLED_BITS, send_sensor_readings
from picluster.lab.loopback import LoopbackWorld
from tests.lab.stand_ins import until
from tests.patience import found

pytestmark = pytest.mark.slow

GIVEN_UP = "web given up: no majority"
TAKEN = "taken"
STILL_BOUND = "is still bound by another process"


class LongLeases(Stack):
    """Voters wait a hundredth of a lease longer than its holder, which needs a processor in that time to close its port."""

    def format_inventory(self, ports=None):
        return super().format_inventory(ports) + "[failover]\nlease_ms = 5000\nrenewal_ms = 64\n"


@pytest.fixture
def world(request: pytest.FixtureRequest) -> Iterator[LoopbackWorld]:
    with LoopbackWorld(getattr(request, "param", Stack(3))) as made:
        yield made


def answering(world: LoopbackWorld) -> str:
    return world.client.answering_node()


def holder(world: LoopbackWorld) -> str:
    return found(lambda: answering(world), "somebody answers", meanwhile=lambda: world.client.read_records(0.02))


def said(world: LoopbackWorld, name: str) -> str:
    return world.log(name).read_text(encoding="utf-8")


@pytest.mark.timed
@pytest.mark.parametrize("world", [LongLeases(3)], indirect=True, ids=["long leases"])
def test_a_holder_cut_off_lets_go_before_another_takes_over(world: LoopbackWorld) -> None:
    Director(world).start()
    alone = holder(world)
    world.partition([alone])
    successor = found(
        lambda: answering(world).replace(alone, ""), "another answers", meanwhile=lambda: world.client.read_records(0.02)
    )
    until(world, lambda: GIVEN_UP in said(world, alone) and TAKEN in said(world, successor))
    # A port has one owner: a successor that came too early would have been refused.
    assert not any(STILL_BOUND in said(world, name) for name in world.stack.names)
    assert world.client.ledger.double_ms == 0
    until(world, lambda: world.status(successor)[alone] == "silent")
    world.heal()
    until(world, lambda: sorted(world.status(successor).values()) == ["holder", "ready", "ready"])
    assert holder(world) == successor
    assert world.client.ledger.double_ms == 0


@pytest.mark.smoke
def test_another_agent_answers_after_the_holders_plug_is_pulled(world: LoopbackWorld) -> None:
    Director(world).start()
    first = holder(world)
    world.cut(first)
    until(world, lambda: answering(world) not in ("", first))
    until(world, lambda: TAKEN in said(world, holder(world)))
    assert world.client.ledger.double_ms == 0


def test_a_frozen_holder_keeps_its_port_and_lets_go_before_anything_else_when_it_thaws(world: LoopbackWorld) -> None:
    Director(world).start()
    frozen = holder(world)
    world.freeze(frozen)
    before = len(said(world, frozen))
    until(world, lambda: any(STILL_BOUND in said(world, name) for name in world.stack.names))
    until(world, lambda: answering(world) == "")
    world.thaw(frozen)
    until(world, lambda: answering(world) != "")
    until(world, lambda: len(said(world, frozen)) > before)
    assert "web given up: this node was" in said(world, frozen)[before:].splitlines()[0]
    assert world.client.ledger.double_ms == 0


def test_a_relay_that_died_is_said(world: LoopbackWorld) -> None:
    world._relay.kill()
    world._relay.wait()
    with pytest.raises(LabError, match="relay"):
        world.set_packet_loss(20)


def test_every_pi_feels_like_the_machine_that_they_all_are_but_one_that_is_heated(world: LoopbackWorld) -> None:
    Director(world).start()

    def felt(name: str) -> dict[str, object]:
        with suppress(ControlError):
            return ask(world.run_dir(name), {"do": "self"})["node"]["vitals"] or {}
        return {}

    def hot() -> list[str]:
        return [name for name in world.stack.names if felt(name).get("throttled") == THROTTLED_BITS]

    with send_sensor_readings(world):
        until(world, lambda: all(map(felt, world.stack.names)))
        assert hot() == []
        world.hot = frozenset({"pi2"})
        until(world, lambda: hot() == ["pi2"])
        world.hot = frozenset()
        until(world, lambda: hot() == [])
