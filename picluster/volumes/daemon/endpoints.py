"""Finds where the replicators of other nodes are: by the inventory, or by what the agent has heard."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress

from picluster.core.model.inventory import Inventory
from picluster.core.units import NS_PER_S
from picluster.errors import VolumeError

PORT_STEP = 1
"""A replicator listens on the TCP port after that of its agent."""
REUSED_NS = 5 * NS_PER_S
"""The agent's answer describes all services. Asking for each request would cost with the square of their number."""

Endpoint = tuple[str, int]


class Endpoints:
    """Methods raise VolumeError."""

    def __init__(self, inventory: Inventory, ask_agent: Callable[[], Mapping[str, str]], now_ns: Callable[[], int]) -> None:
        """`ask_agent` returns the addresses of the nodes that it hears, and raises VolumeError."""
        self._inventory = inventory
        self._ask_agent = ask_agent
        self._now_ns = now_ns
        self._addresses: Mapping[str, str] = {}
        self._asked_ns = 0
        self._last_calls: dict[str, tuple[Endpoint, bool]] = {}

    def note_call(self, node: str, endpoint: Endpoint, *, has_answered: bool) -> None:
        self._last_calls[node] = (endpoint, has_answered)

    def find_last_known(self, node: str) -> Endpoint:
        """As `find`, but the agent is asked only if the last call has failed, and need not answer."""
        if node not in self._last_calls:
            return self.find(node)
        endpoint, has_answered = self._last_calls[node]
        if not has_answered:
            with suppress(VolumeError):
                return self.find(node)
        return endpoint

    def find(self, node: str) -> Endpoint:
        known = self._inventory.node(node)
        if known is None:
            raise VolumeError(f"{node} is not in the inventory")
        port = known.port + PORT_STEP
        if known.address is not None:
            return str(known.address), port
        addresses = self._addresses
        has_answered = node in addresses and node in self._last_calls and self._last_calls[node][1]
        if self._now_ns() >= self._asked_ns + (REUSED_NS if has_answered else REUSED_NS // 25):
            addresses = self._ask_agent()
            self._addresses = addresses
            self._asked_ns = self._now_ns()
        if node not in addresses:
            raise VolumeError(f"{node} is silent")
        return addresses[node], port
