"""The part that cuts a silent node's power when the agent asks for it by an event, and reports the result to the agent."""

from __future__ import annotations

import json
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S, Part, Worker
from picluster.agent.configuration import Place
from picluster.agent.requests import PowerIsOff
from picluster.core.model.events import EventKind
from picluster.core.model.inventory import Node
from picluster.core.model.power import Plug
from picluster.errors import ControlError, PiclusterError, PowerError

if TYPE_CHECKING:
    from picluster.power.system.plugs import Shelly, Tasmota


PLUGS = "plugs.json"
"""Beside the agent's configuration: the passwords of the plugs that this node may switch off, by the name of the secret."""

OFF_S = 5
"""How long a node stays without power. The outlet's own timer switches it on again, since this node may be down by then."""
EMPTY_S = 1.0
"""How long a board may run on after its outlet is off, from the charge in its supply: an estimate, not measured."""
CONFIRM_S = 2.0
"""Time in which an outlet has to report that it is off; after it the lease has ended anyway."""
LOOK_S = 0.05


class Outlet(Protocol):
    """`picluster.power.system.plugs`. Each method raises PowerError."""

    def is_on(self) -> bool: ...
    def turn_off_for(self, seconds: int, /) -> None: ...


class Fencing:
    """`hear` and `work` may run in different threads. `outlet_of` gives the outlet of a node, by its name, and raises
    PiclusterError where none is known."""

    def __init__(self, outlet_of: Callable[[str], Outlet], empty_s: float = EMPTY_S) -> None:
        self._outlet_of = outlet_of
        self._empty_s = empty_s
        self._silent: deque[str] = deque()

    def hear(self, said: Mapping[str, Any]) -> None:
        """Takes a message from the agent. Past events have another form (`past`), so they switch nothing off."""
        event = said.get("event")
        if isinstance(event, dict) and event.get("kind") == EventKind.FENCING.value:
            self._silent.append(str(event.get("node")))

    def work(self, watch: AgentClient) -> None:
        """Switch off nodes as requested, until the companion stops."""
        while not watch.ended:
            if self._silent:
                self._fence(self._silent.popleft(), watch)
            else:
                watch.wait(QUIET_S)

    def _fence(self, node: str, watch: AgentClient) -> None:
        problem = ""
        try:
            outlet = self._outlet_of(node)
            if outlet.is_on():
                outlet.turn_off_for(OFF_S)
                self._confirm(outlet, watch)
        except PiclusterError as error:
            problem = str(error)
        else:
            watch.rest(self._empty_s)
        with suppress(ControlError):
            watch.ask(PowerIsOff(node, problem))

    def _confirm(self, outlet: Outlet, watch: AgentClient) -> None:
        deadline_s = time.monotonic() + CONFIRM_S
        while outlet.is_on():
            if time.monotonic() > deadline_s:
                raise PowerError(f"{outlet} was told to switch off, and still reports on after {CONFIRM_S:g} s")
            watch.rest(LOOK_S)


def outlet(node: Node, secrets: Path) -> Shelly | Tasmota:
    """The outlet of a node that this one may switch off. Raises PiclusterError where there is none, or its password cannot
    be read."""
    from picluster.power.system.devices import plug_of  # noqa: PLC0415  only when a node is switched off

    if not isinstance(node.power, Plug):
        raise PowerError(f"{node.name} has no outlet that can be switched from here")
    try:
        known = json.loads(secrets.read_bytes()) if node.power.secret else {}
    except (OSError, ValueError) as error:
        raise PowerError(f"{secrets} cannot be read ({error}); run: picluster up") from error
    return plug_of(node.power, known.get(node.power.secret, ""))


def threads(place: Place, watch: AgentClient) -> Iterator[Part]:
    if fenced := {node.name: node for node in place.inventory.fenced_by(place.node.name)}:
        fencing = Fencing(lambda name: outlet(fenced[name], place.directory / PLUGS))
        watch.hearers.append(fencing.hear)
        yield Part("fencing", partial(fencing.work, watch))


PART = Worker(threads)
