"""What the machines of a simulation share, and the datagrams between them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.messages import Claim, FencingMessage, Grant, LeaseMessage
from picluster.lab.simulation.network import Network
from picluster.lab.simulation.safety_checker import Oracle
from picluster.lab.simulation.timeline import Journal, Timeline
from picluster.lab.simulation.witnessed_member import Witnessed
from picluster.services.rules.lifecycle import ServiceLifecycle


@frozen_dataclass
class Beat:
    """The part of a heartbeat that the failover rules use."""

    fit: bool
    standby: bool
    holds: frozenset[str]
    epoch: int = 1


@frozen_dataclass
class Packet:
    """One datagram. `run` orders the incarnations of a node, which the real agent learns by challenge and echo."""

    sender: str
    run: int
    incarnation: int
    message: LeaseMessage | FencingMessage | Beat


@dataclass(slots=True)
class Surroundings:
    """The objects that all machines of a simulation share."""

    timeline: Timeline
    network: Network
    oracle: Oracle
    chance: Random
    member_kind: type[Witnessed]
    executor_rules: type[ServiceLifecycle]
    journal: Journal | None = None
    sluggishness: float = 0.0
    """The probability of a delay between two steps of a process."""
    post: dict[str, Callable[[Packet], None]] = field(default_factory=dict)
    """The function that delivers a datagram, by node."""
    foreign: set[str] = field(default_factory=set)
    """Addresses that a machine outside the cluster uses."""
    cut_power: Callable[[str, Callable[[], None]], None] = lambda _node, _done: None
    """The function that switches a node's outlet off, and then calls its second argument."""
    meet: Callable[[str], None] = lambda _node: None
    """The function that is called with a node that has heard a peer with a newer epoch."""
    started: Callable[[str], None] = lambda _node: None
    """The function that is called with a node whose agent has started."""
    moves: Counter[str] = field(default_factory=Counter)
    """How often an address was taken, by cause."""
    _last_bundles: dict[tuple[str, str], tuple[int, list[int]]] = field(default_factory=dict)
    """The time and the delays of the last claims or grants, by sender and receiver. Those of one moment share a datagram."""

    def send(self, receiver: str, packet: Packet) -> None:
        """Send one datagram, which may be lost, late or repeated."""
        deliver = self.post[receiver]
        for delay_ns in self._draw_delays_ns(receiver, packet):
            self.timeline.call_later(delay_ns, deliver, packet)

    def _draw_delays_ns(self, receiver: str, packet: Packet) -> Iterable[int]:
        ends = packet.sender, receiver
        if not isinstance(packet.message, Claim | Grant):
            return self.network.draw_delays_ns(*ends)
        if ends not in self._last_bundles or self._last_bundles[ends][0] != self.timeline.now_ns:
            self._last_bundles[ends] = self.timeline.now_ns, list(self.network.draw_delays_ns(*ends))
        return self._last_bundles[ends][1]
