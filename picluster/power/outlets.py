"""Switches the power of nodes, and verifies it.

A device may confirm a command without effect: its relay sticks, or the command was lost behind it. So a change counts only
when the outlet reports it afterwards. After a power cut, the node always gets its power back: after success, failure and
Ctrl-C.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Protocol, Self, TypeVar

from picluster.agent.clients.waiting import Wait
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.permissions import require_private, suggest_write_secret_command
from picluster.core.secret_files import decode_password_file
from picluster.errors import PiclusterError, PowerError
from picluster.provision.nodes.pool import MAX_PARALLEL_NODES, Outcome

Value = TypeVar("Value")

RETRY_S = 2.0


class Outlet(Protocol):
    """One outlet of a power device: `picluster.power.system.devices`. `str()` gives its name for messages."""

    device: str
    """The device, equal for all its outlets."""

    def turn(self, on: bool, /) -> None:
        """Switch the outlet on or off. Raises PowerError if the device refuses."""
        ...

    def is_on(self) -> bool:
        """Return whether the outlet reports to be on. Raises PowerError if the device does not answer."""
        ...


@frozen_dataclass
class SwitchTiming:
    """The time limits for switching an outlet, in seconds."""

    pause: Callable[[float], None] = time.sleep
    confirm_s: float = 10.0
    """How long an outlet may take to report the new state."""
    dark_s: float = 5.0
    """The shortest time without power: the supply's capacitors keep the board running for a moment, and a board with too
    low voltage and no reset may hang."""
    insist_s: float = 30.0
    """How long to retry switching a node's power on again."""


def switch_outlet(outlet: Outlet, on: bool, pace: SwitchTiming) -> bool:
    """Switch the outlet, wait until it reports the new state, and return whether that was a change. Raises PowerError."""
    if outlet.is_on() is on:
        return False
    outlet.turn(on)
    if any(outlet.is_on() is on for _ in Wait(pace.confirm_s, pace.pause)):
        return True
    new_state = "on" if on else "off"
    old_state = "off" if on else "on"
    raise PowerError(
        f"{outlet} accepted the command to switch {new_state}, but still reports {old_state} after {pace.confirm_s:g} s"
    )


def cycle_outlet(outlet: Outlet, node: str, emit: Callable[[str], None], pace: SwitchTiming) -> None:
    """Switch an outlet off and on again, or only on if it is off.

    Raises PowerError, whose text warns if the node may have no power now.
    """
    if not outlet.is_on():
        switch_outlet(outlet, True, pace)
        return
    with TemporaryPowerCut(outlet, node, emit, pace) as power_guard:
        power_guard.cut_power()
    if power_guard.trouble:
        raise PowerError(power_guard.trouble)


class TemporaryPowerCut:
    """A context in which a node's power can be cut, and which restores the power however the block ends.

    `emit` gets messages about the node's power if the block is interrupted.
    """

    def __init__(self, outlet: Outlet, node: str, emit: Callable[[str], None], pace: SwitchTiming) -> None:
        self.trouble = ""
        """Why the node has no power, after a block that ended without an exception."""
        self._outlet = outlet
        self._node = node
        self._emit = emit
        self._pace = pace
        self._cut_at_s: float | None = None

    def cut_power(self) -> None:
        """Switch the power off. Raises PowerError if the outlet does not confirm it."""
        self._cut_at_s = time.monotonic()
        switch_outlet(self._outlet, False, self._pace)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Restore the node's power if it was cut, even after an error or Ctrl-C, and record or report a failure to do
        so."""
        if self._cut_at_s is None:
            return  # no command was sent
        interrupt = error if isinstance(error, KeyboardInterrupt) else None
        try:
            if error is not None:
                # Always switch on: an unconfirmed command may still have cut the power.
                self._emit(f"turning {self._node} back on …")
            self._pace.pause(max(0.0, self._cut_at_s + self._pace.dark_s - time.monotonic()))
            trouble = self._restore_power()
        except KeyboardInterrupt as new_interrupt:
            interrupt = new_interrupt
            self._emit(f"restoring power to {self._node} before exiting …")
            trouble = self._restore_power_after_interrupt()
        if error is None and interrupt is None:
            self.trouble = trouble
            return
        self._emit(trouble or f"{self._node} has power")
        if interrupt is not None:
            raise interrupt

    @property
    def _switch_on_advice(self) -> str:
        return f"Turn it on with picluster power {self._node} on, or manually at {self._outlet}"

    def _restore_power(self) -> str:
        """Switch the outlet on, with retries. Return an empty string, or the reason why the node may have no power."""
        deadline_s = time.monotonic() + self._pace.insist_s
        while True:
            try:
                switch_outlet(self._outlet, True, self._pace)
            except PowerError as error:
                if time.monotonic() > deadline_s:
                    return f"{self._node} may have no power: {error}. {self._switch_on_advice}"
                with suppress(PowerError):  # an outlet that does not report its state may still switch
                    self._outlet.turn(True)
                self._pace.pause(RETRY_S)
            else:
                return ""

    def _restore_power_after_interrupt(self) -> str:
        """Switch the outlet on after a Ctrl-C, and return the problem, if any. Another Ctrl-C ends this with a warning."""
        try:
            return self._restore_power()
        except KeyboardInterrupt:
            self._emit(f"{self._node} may have no power: turning it back on was interrupted. {self._switch_on_advice}")
            raise


def list_nodes_on_same_outlets(inventory: Inventory, nodes: Iterable[Node]) -> list[Node]:
    """Return these nodes, and all others on the same outlets, which lose their power too."""
    chosen_nodes = list(nodes)
    outlets = {(node.power.device, node.power.outlet) for node in chosen_nodes if node.power is not None}

    def is_on_affected_outlet(node: Node) -> bool:
        return node.power is not None and (node.power.device, node.power.outlet) in outlets

    return [node for node in inventory.nodes if node in chosen_nodes or is_on_affected_outlet(node)]


def run_on_outlets(
    outlets: Mapping[str, Outlet], task: Callable[[str, Outlet], Value], emit: Callable[[str], None]
) -> dict[str, Outcome[Value]]:
    """Run a task on the outlet of each node, and return the outcomes by node.

    Devices work in parallel, but the outlets of one device take turns, since small devices serve one client at a time. After
    Ctrl-C, a message is emitted and the running tasks are still awaited.
    """
    nodes_by_device: dict[str, list[str]] = {}
    for name, outlet in outlets.items():
        nodes_by_device.setdefault(outlet.device, []).append(name)

    def run_on_one_device(names: Iterable[str]) -> list[Outcome[Value]]:
        return [_run_timed_task(name, outlets[name], task) for name in names]

    with ThreadPoolExecutor(max_workers=MAX_PARALLEL_NODES) as threads:
        try:
            by_name = {
                outcome.node: outcome
                for device_outcomes in threads.map(run_on_one_device, nodes_by_device.values())
                for outcome in device_outcomes
            }
        except KeyboardInterrupt:
            emit("waiting for running commands to finish …")
            raise
    return {name: by_name[name] for name in outlets}


def _run_timed_task(name: str, outlet: Outlet, task: Callable[[str, Outlet], Value]) -> Outcome[Value]:
    """Run a task on the named node's outlet, and return its value or its PiclusterError, with the time that it took."""
    began_s = time.monotonic()
    try:
        value = task(name, outlet)
    except PiclusterError as error:
        return Outcome(name, time.monotonic() - began_s, failure=error)
    return Outcome(name, time.monotonic() - began_s, value)


def read_secret(directory: Path, name: str) -> str:
    """Return the password in the named secret of a power device. Raises PiclusterError if it is missing or not private."""
    path = directory / "power" / name
    try:
        require_private(path)
        return decode_password_file(path.read_bytes(), str(path))
    except FileNotFoundError:
        create_command = suggest_write_secret_command(path)
        raise PiclusterError(f"the inventory needs {path}, which does not exist; create it: {create_command}") from None
    except OSError as error:
        raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error
