"""Plays on Pis that really boot, with the agent as the service that its unit makes of it; a client and an auditor count who
answers, as in `tests.scenarios.stage`.

    @machines()
    def test_the_agent_is_killed(stage: MachineStage) -> None: ...

Each has a stack of its own, that has booted and is well when it begins. At its end two must never have answered at once.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import cast

import pytest

from picluster.lab.booted import control_groups
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware
from picluster.lab.booted.machine import Machine, find_booted_lab_obstacle
from picluster.lab.booted.machines import UNIT, MachineWorld, run_world
from tests.machines.support.journals import excerpts
from tests.own_network import outside
from tests.scenarios.stage import AFTERMATH_S, WEB, SceneWorld, Setting, Stage, act, conclude

WHOLE_S = 270.0
DROP_IN = f"/run/systemd/system/{UNIT}.d/test.conf"


class MachineStage(Stage):
    """A stack of booted Pis in full view."""

    def __init__(self, world: MachineWorld) -> None:
        # A stage asks for nothing but what scenes and machines have in common: a network, a client and its ledger.
        super().__init__(cast("SceneWorld", world))
        self.machines = world

    def pi(self, name: str) -> Machine:
        return self.machines.pi(name)

    def shown(self, name: str, what: str) -> str:
        """A property of the agent's unit, as its systemd knows it; empty while that does not answer yet."""
        return self.pi(name).run("systemctl", "show", "--value", f"--property={what}", UNIT, check=False)

    def until_shown(self, name: str, what: str, value: str) -> None:
        self.until(lambda: self.shown(name, what) == value, f"{what} of {name}'s agent is {value}")

    def remains(self, name: str) -> str:
        """What there is on a Pi of addresses that float, and of gates."""
        pi = self.pi(name)
        addresses = pi.run("ip", "-oneline", "address", "show", "to", f"{WEB}/32")
        return addresses + pi.run("nft", "list", "tables")

    def drop_in(self, name: str, *lines: str) -> None:
        """From its next start the unit says this as well, until the Pi boots again; without lines, no more."""
        pi = self.pi(name)
        file = pi.host_path_of(DROP_IN)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join(["[Service]", *lines, ""]))
        pi.run("systemctl", "daemon-reload")

    def wait_for(self, name: str) -> None:
        """Until its agent is back, and well in everybody's eyes."""
        self.until_shown(name, "ActiveState", "active")
        self.all_well()

    def in_turn(self, *parts: Body) -> None:
        """Short plays that share the boot of one stack. Each begins when all are well."""
        for part in parts:
            part(self)
            self.all_well()
            self.go_on(AFTERMATH_S)


Body = Callable[[MachineStage], None]


@functools.cache
def refused(*, memory: bool) -> str:
    return find_booted_lab_obstacle() or control_groups.find_control_group_obstacle(memory=memory)


def machines(
    *,
    begins: bool = True,
    memory: bool = False,
    network_manager: bool = False,
    kind: type[MachineWorld] = MachineWorld,
    hardware: Hardware = DEFAULT_HARDWARE,
) -> Callable[[Body], Callable[[Callable[[str, object], None]], None]]:
    """Decorates a test. `begins`: whether all Pis have booted and are well when it begins; `memory`: whether it limits their
    memory; `network_manager`: whether that sees to their network; `kind`: what the Pis are."""

    def decorate(body: Body) -> Callable[[Callable[[str, object], None]], None]:
        def test(record_property: Callable[[str, object], None]) -> None:
            if refused(memory=memory):
                pytest.skip(refused(memory=memory))
            with outside():
                hardware.prepare(print)  # once and for all; it is not to count as a test's time

            def steps(stage: MachineStage) -> None:
                if begins:
                    stage.director.start()
                body(stage)
                stage.all_well()
                stage.go_on(AFTERMATH_S)
                assert stage.ledger.double_ms == 0, f"two nodes answered for {stage.ledger.double_ms:.0f} ms"

            conclude(
                lambda told: run_world(
                    lambda place, prepared: kind(Setting(3), place, prepared, network_manager=network_manager),
                    lambda world: act(MachineStage(world), steps, told, WHOLE_S, excerpts),
                    print,
                    hardware,
                ),
                record_property,
            )

        test.__name__, test.__qualname__, test.__doc__ = body.__name__, body.__qualname__, body.__doc__
        test.__module__ = body.__module__
        return pytest.mark.machine(test)

    return decorate
