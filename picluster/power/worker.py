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
from picluster.agent.companion.workers import QUIET_S, CompanionPart, Worker
from picluster.agent.configuration import NodeSettings
from picluster.agent.requests import PowerIsOff
from picluster.core.model.events import EventKind
from picluster.core.model.inventory import Node
from picluster.core.model.power import Plug
from picluster.errors import ControlError, PiclusterError, PowerError

if TYPE_CHECKING:
    from picluster.power.system.plugs import Shelly, Tasmota


PLUGS = "plugs.json"
"""The file, beside the agent's configuration, with the passwords of the plugs that this node may switch off."""

OFF_S = 5
"""How long a node stays without power. The outlet's own timer switches it on again, since this node may be down by then."""
DISCHARGE_S = 1.0
"""How long a board may run on after its outlet is off, from the charge in its supply: an estimate, not measured."""
CONFIRM_S = 2.0
"""Time in which an outlet has to report that it is off; after it the lease has ended anyway."""
POLL_S = 0.05


class TimedOutlet(Protocol):
    """A plug with a timer of its own, as in `picluster.power.system.plugs`. Each method raises PowerError."""

    def is_on(self) -> bool: ...
    def turn_off_for(self, seconds: int, /) -> None:
        """Switch the outlet off, and let its own timer switch it on again after these seconds."""


class Fencing:
    """Switches off the nodes that the agent reports as silent.

    Messages may arrive in another thread than the one that switches. `outlet_of` returns the outlet of a node by its name,
    and raises PiclusterError if none is known.
    """

    def __init__(self, outlet_of: Callable[[str], TimedOutlet], empty_s: float = DISCHARGE_S) -> None:
        self._outlet_of = outlet_of
        self._discharge_s = empty_s
        self._silent_nodes: deque[str] = deque()

    def handle_agent_message(self, message: Mapping[str, Any]) -> None:
        """Queue a node to be switched off, if the agent's message is a fencing event.

        Past events have another form (`past`), so they switch nothing off.
        """
        event = message.get("event")
        if isinstance(event, dict) and event.get("kind") == EventKind.FENCING.value:
            self._silent_nodes.append(str(event.get("node")))

    def fence_queued_nodes(self, agent: AgentClient) -> None:
        while not agent.ended:
            if self._silent_nodes:
                self._fence_node(self._silent_nodes.popleft(), agent)
            else:
                agent.wait(QUIET_S)

    def _fence_node(self, node: str, agent: AgentClient) -> None:
        """Cut a node's power for some seconds, and tell the agent that it is off, or why that has failed."""
        problem = ""
        try:
            outlet = self._outlet_of(node)
            if outlet.is_on():
                outlet.turn_off_for(OFF_S)
                self._wait_until_off(outlet, agent)
        except PiclusterError as error:
            problem = str(error)
        else:
            agent.rest(self._discharge_s)
        with suppress(ControlError):
            agent.ask(PowerIsOff(node, problem))

    def _wait_until_off(self, outlet: TimedOutlet, agent: AgentClient) -> None:
        """Wait until the outlet reports that it is off. Raises PowerError after `CONFIRM_S`."""
        deadline_s = time.monotonic() + CONFIRM_S
        while outlet.is_on():
            if time.monotonic() > deadline_s:
                raise PowerError(f"{outlet} was told to turn off, but is still on after {CONFIRM_S:g} s")
            agent.rest(POLL_S)


def load_fencing_plug(node: Node, secrets: Path) -> Shelly | Tasmota:
    """Return the plug of a node that this node may switch off, with its password from the file `secrets`.

    Raises PiclusterError if the node has no plug, or the password cannot be read.
    """
    from picluster.power.system.devices import create_plug  # noqa: PLC0415  only when a node is switched off

    if not isinstance(node.power, Plug):
        raise PowerError(f"{node.name} has no outlet that can be switched from here")
    try:
        passwords = json.loads(secrets.read_bytes()) if node.power.secret else {}
    except (OSError, ValueError) as error:
        raise PowerError(f"{secrets} cannot be read ({error}); run: picluster up") from error
    return create_plug(node.power, passwords.get(node.power.secret, ""))


def list_threads(place: NodeSettings, agent: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's fencing thread and subscribe it to the agent's events, if this node may fence any other."""
    if fenced_nodes := {node.name: node for node in place.inventory.list_fencing_targets(place.node.name)}:
        fencing = Fencing(lambda name: load_fencing_plug(fenced_nodes[name], place.directory / PLUGS))
        agent.listeners.append(fencing.handle_agent_message)
        yield CompanionPart("fencing", partial(fencing.fence_queued_nodes, agent))


PART = Worker(list_threads)
