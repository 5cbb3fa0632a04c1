"""Carries out the presses of a board's button."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import Activate, Identify, Standby
from picluster.core.model.snapshot import NodeState
from picluster.errors import ControlError
from picluster.lights.button import ButtonState, Edge, Press

IDENTIFYING_S = 60


def handle_edges(edges: Iterable[Edge], button: ButtonState, watch: AgentClient, shut_down: Callable[[], None]) -> None:
    """Track the button in `button`, and act on each press when it ends. `shut_down` halts the board cleanly."""
    try:
        for edge in edges:
            if (press := button.record_edge(edge)) is Press.VERY_LONG:
                shut_down()
            elif press is not None:
                _send_request(press, watch)
            watch.notify()  # after the request: standby causes no event unless an address moves
    finally:
        button.pressed_ns = None


def _send_request(press: Press, watch: AgentClient) -> None:
    node = watch.get_node_view()
    try:
        if press is Press.SHORT:
            watch.ask(Identify(0 if node and node.identifying else IDENTIFYING_S))
        else:
            watch.ask(Activate() if node and node.state is NodeState.STANDBY else Standby())
    except ControlError as error:
        print(f"the button press had no effect: {error}", flush=True)
