"""Brings the datagrams between two nodes back to the best path, after a failure has moved them to another one. Pure.

A link keeps whichever endpoint is heard. That may be a link-local address on the Wi-Fi, which ties the datagrams to that
interface long after the cable is back. So one node of each pair probes the peer's better endpoints, and changes to one that
has answered for several seconds. The peer follows, as it does after any change of the source.

Where cable and Wi-Fi share a subnet, the kernel's routes choose between them, and they prefer the cable.

Probes have numbers of their own. In the sequence of the other datagrams, those to a dead endpoint would count as loss.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from functools import lru_cache

from picluster.core.measures import NS_PER_S
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.local_network import NetworkInterface, is_container_bridge, is_wireless
from picluster.core.model.messages import Probe

ROUND_NS = NS_PER_S
ANSWERED_ROUNDS = 5
"""So many rounds in a row need an answer, so that a link that flaps is not used."""

Networks = tuple[ipaddress.IPv4Network | ipaddress.IPv6Network, ...]


def rank_networks(interfaces: Iterable[NetworkInterface]) -> Networks:
    """Return the subnets that this machine is connected to, the best first: cable before Wi-Fi, then IPv4 before IPv6."""
    subnets = [
        (is_wireless(interface.name), address.version, address.network)
        for interface in interfaces
        if interface.up and not is_container_bridge(interface.name)
        for address in interface.addresses
        if not address.is_link_local and address.network.num_addresses > 1
    ]
    return tuple(dict.fromkeys(network for _, _, network in sorted(subnets, key=lambda subnet: subnet[:2])))


@lru_cache(maxsize=256)
def _rank_host(host: str, configured: str, networks: Networks) -> int:
    """Lower is better: the subnet of the peer's address in the inventory, the other `networks`, routed, link-local."""
    address = ipaddress.ip_address(host)
    if host == configured:
        return -1
    for rank, network in enumerate(networks):
        if address in network:
            return -1 if configured and ipaddress.ip_address(configured) in network else rank
    return len(networks) + address.is_link_local


class PathChoice:
    """The probes between this node and one peer."""

    def __init__(self) -> None:
        self.due_ns = 0
        """When the next round may begin."""
        self._awaited = range(0)
        """The numbers of this round's probes."""
        self._sources: set[Endpoint] = set()
        """Where this round's answers came from."""
        self._answered_rounds = 0
        self._left: Endpoint | None = None
        """The endpoint that was left for a better one at the beginning of this round."""
        self._newest_question = 0

    def begin_round(
        self, now_ns: int, endpoint: Endpoint, configured: Endpoint | None, hints: Iterable[Endpoint], networks: Networks
    ) -> tuple[Endpoint, dict[Endpoint, Probe]]:
        """Return the endpoint to use instead of `endpoint`, which mostly is the same, and the probes to send."""

        def rank(candidate: Endpoint) -> int:
            return _rank_host(candidate.host, configured.host if configured else "", networks)

        self.due_ns = now_ns + ROUND_NS
        answered = [source for source in self._sources if rank(source) < rank(endpoint)]
        self._sources.clear()
        self._answered_rounds = self._answered_rounds + 1 if answered else 0
        self._left = None
        if self._answered_rounds >= ANSWERED_ROUNDS:
            self._left = endpoint
            self._answered_rounds = 0
            endpoint = min(answered, key=rank)
        others = (other for other in dict.fromkeys((configured, *hints)) if other is not None and other != endpoint)
        targets = [other for other in others if rank(other) < rank(endpoint)]
        self._awaited = range(now_ns, now_ns + len(targets))
        return endpoint, {target: Probe(number) for target, number in zip(targets, self._awaited, strict=True)}

    def has_just_left(self, now_ns: int, source: Endpoint) -> bool:
        """Tell whether a datagram from this source may have been sent before the peer learned of a change. A holder's
        heartbeats follow its claims, so their grants would undo each change."""
        return self._left is not None and now_ns < self.due_ns and source == self._left

    def forget_answers(self) -> None:
        self._sources.clear()

    def receive(self, source: Endpoint, probe: Probe) -> Probe | None:
        """Record an answer, or return the answer to a question. Each number counts once, so a replay has no effect."""
        if probe.is_answer:
            if probe.number in self._awaited:
                self._awaited = range(probe.number + 1, self._awaited.stop)
                self._sources.add(source)
            return None
        if probe.number <= self._newest_question:
            return None
        self._newest_question = probe.number
        return Probe(probe.number, is_answer=True)
