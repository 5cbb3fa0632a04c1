"""Plays on Pis that really boot, with the agent as the service that its unit makes of it; a client and an auditor count who
answers, as in `tests.scenarios.stage`.

    @machines()
    def test_the_agent_is_killed(stage: MachineStage) -> None: ...

Each has a stack of its own, that has booted and is well when it begins. At its end two must never have answered at once.
"""

from __future__ import annotations

import functools
import json
import os
import signal
import traceback
from collections.abc import Callable
from types import FrameType
from typing import cast

import pytest

from picluster.lab.booted import control_groups
from picluster.lab.booted.hardware import USUAL, Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import UNIT, MachineWorld, machines_refused, run_world
from picluster.lab.demo import report as demo_report
from tests.conftest import ROWS
from tests.own_network import outside
from tests.scenarios.stage import AFTERMATH_S, WEB, SceneWorld, Setting, Stage, Told, pause_ms, until_it_counts

__all__ = ["WEB", "MachineStage", "machines"]

WHOLE_S = 90.0
LOG_LINES = 60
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
        file = pi.inside(DROP_IN)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join(["[Service]", *lines, ""]))
        pi.run("systemctl", "daemon-reload")

    def wait_for(self, name: str) -> None:
        """Until its agent is back, and well in everybody's eyes."""
        self.until_shown(name, "ActiveState", "active")
        self.all_well()


Body = Callable[[MachineStage], None]


@functools.cache
def refused(*, memory: bool) -> str:
    return machines_refused() or control_groups.why_not(memory=memory)


def machines(
    *,
    begins: bool = True,
    memory: bool = False,
    network_manager: bool = False,
    kind: type[MachineWorld] = MachineWorld,
    hardware: Hardware = USUAL,
) -> Callable[[Body], Callable[[Callable[[str, object], None]], None]]:
    """Decorates a test. `begins`: whether all Pis have booted and are well when it begins; `memory`: whether it limits their
    memory; `network_manager`: whether that sees to their network; `kind`: what the Pis are."""

    def decorate(body: Body) -> Callable[[Callable[[str, object], None]], None]:
        def test(record_property: Callable[[str, object], None]) -> None:
            if refused(memory=memory):
                pytest.skip(refused(memory=memory))
            with outside():
                hardware.prepare(print)  # once and for all; it is not to count as a test's time
            rows, failure = until_it_counts(
                lambda: _played(
                    Setting(3), body, begins=begins, network_manager=network_manager, kind=kind, hardware=hardware
                )
            )
            record_property(ROWS, json.dumps(rows))
            if failure:
                pytest.fail(failure, pytrace=False)

        test.__name__, test.__qualname__, test.__doc__ = body.__name__, body.__qualname__, body.__doc__
        test.__module__ = body.__module__
        return pytest.mark.machine(test)

    return decorate


def _played(
    setting: Setting, body: Body, *, begins: bool, network_manager: bool, kind: type[MachineWorld], hardware: Hardware
) -> Told:
    with os.fdopen(os.memfd_create("machines"), "r+", encoding="utf-8") as told:
        code = run_world(
            lambda place, prepared: kind(setting, place, prepared, network_manager=network_manager),
            lambda world: _act(world, body, told.fileno(), begins=begins),
            print,
            hardware,
        )
        told.seek(0)
        words = told.read()
    if not words:
        return [], f"the test ended with code {code}, and said nothing", 0.0
    rows, failure, paused_ms = json.loads(words)
    return rows, failure, paused_ms


def _act(world: MachineWorld, body: Body, told: int, *, begins: bool) -> int:
    signal.signal(signal.SIGALRM, _too_long)
    signal.setitimer(signal.ITIMER_REAL, WHOLE_S)
    stage = MachineStage(world)
    failure = ""
    try:
        if begins:
            stage.director.start()
        body(stage)
        stage.all_well()
        stage.go_on(AFTERMATH_S)
        assert stage.ledger.double_ms == 0, f"two nodes answered for {stage.ledger.double_ms:.0f} ms"
    except BaseException:  # an assertion as well as an error belongs into the report of the process outside
        failure = f"{traceback.format_exc()}\n{demo_report.last_words(world.logs, LOG_LINES)}"
    signal.setitimer(signal.ITIMER_REAL, 0)
    os.write(told, json.dumps([stage.rows, failure, pause_ms(stage.ledger)]).encode())
    return 0


def _too_long(_number: int, _frame: FrameType | None) -> None:
    raise TimeoutError(f"the test took more than {WHOLE_S:.0f} s")
