"""Finds where the replicators of other nodes are: by what the agent has heard, or else by the inventory."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import nullcontext, suppress

from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import Inventory
from picluster.errors import VolumeError

PORT_OFFSET = 1
"""A replicator listens on the TCP port after that of its agent."""
ADDRESS_CACHE_NS = 5 * NS_PER_S
"""How long the agent's answer is reused. It describes all services, so asking for each request would cost with the square of
their number."""

Endpoint = tuple[str, int]


class Endpoints:
    """The addresses and ports of the other replicators. Methods raise VolumeError."""

    def __init__(self, inventory: Inventory, ask_agent: Callable[[], Mapping[str, str]], now_ns: Callable[[], int]) -> None:
        """Begin with no cached address. `ask_agent` returns the addresses of the nodes that the agent hears, and raises
        VolumeError."""
        self._inventory = inventory
        self._ask_agent = ask_agent
        self._now_ns = now_ns
        self._addresses: Mapping[str, str] = {}
        self._asked_ns = 0
        self._asking = threading.Lock()
        self._outcome_count = 0
        self._error = ""
        """Why the agent has not answered the last time."""
        self._last_calls: dict[str, tuple[Endpoint, bool]] = {}

    def note_call(self, node: str, endpoint: Endpoint, *, has_answered: bool) -> None:
        """Remember the endpoint at which a node was last called, and whether it answered.

        If `has_answered` is False, `find` asks the agent for the node's address again much sooner.
        """
        self._last_calls[node] = (endpoint, has_answered)

    def find_last_known(self, node: str) -> Endpoint:
        """Return the endpoint at which a node was last called. It is looked up only if there was no call or that call has
        failed, and after a failure the agent need not answer."""
        if node not in self._last_calls:
            return self.find(node)
        endpoint, has_answered = self._last_calls[node]
        if not has_answered:
            with suppress(VolumeError):
                return self.find(node)
        return endpoint

    def find(self, node: str) -> Endpoint:
        """Return the address and port of a node's replicator. Raises VolumeError if the node is not in the inventory, or no
        address of it is known.

        The agent's answer is cached, much shorter for a node that has not answered its last call. A node with an address in
        the inventory needs no agent, and none is asked for as long as it answers there. Any other address may be that of its
        Wi-Fi, which is to be left when the cable is back.
        """
        inventory_node = self._inventory.node(node)
        if inventory_node is None:
            raise VolumeError(f"{node} is not in the inventory")
        endpoint, has_answered = self._last_calls.get(node, (("", 0), False))
        is_written = inventory_node.address is not None
        if has_answered and endpoint[0] == str(inventory_node.address):
            return endpoint
        is_settled = has_answered and node in self._addresses
        cache_ns = ADDRESS_CACHE_NS if is_settled else ADDRESS_CACHE_NS // (5 if is_written else 25)
        if self._now_ns() >= self._asked_ns + cache_ns:
            with suppress(VolumeError) if is_written else nullcontext():
                self._update_addresses()
            self._asked_ns = self._now_ns()
        if not (address := self._inventory.locate(inventory_node, self._addresses.get(node, ""))):
            raise VolumeError(f"{node} is not responding")
        return address, inventory_node.port + PORT_OFFSET

    def _update_addresses(self) -> None:
        """Ask the agent. In a takeover all volumes do so at once, and share one answer or error. Raises VolumeError."""
        count_before = self._outcome_count
        with self._asking:
            if self._outcome_count == count_before:
                try:
                    self._addresses = self._ask_agent()
                    self._error = ""
                except VolumeError as error:
                    self._error = str(error)
                self._outcome_count += 1
            if self._error:
                raise VolumeError(self._error)
