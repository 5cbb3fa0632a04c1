"""What the machines of a simulation share, and the datagrams between them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.messages import Claim, FencingMessage, Grant, LeaseMessage, Refusal, Release
from picluster.core.model.timing import grant_length_ns
from picluster.failover.effects import Effect, Send
from picluster.failover.member import Member
from picluster.failover.voter import Holder
from picluster.lab.simulation.network import Network
from picluster.lab.simulation.safety_checker import Oracle, Promise
from picluster.lab.simulation.timeline import NEVER_NS, DriftingClock, Timeline, Transcript
from picluster.services.rules.lifecycle import ServiceLifecycle


class ReportingMember(Member):
    """A member that reports its grants and releases to the safety checker. Call `report_to` before anything else.

    Votes for the node itself are never sent as datagrams, and so are reported here as well.
    """

    def report_to(self, oracle: Oracle, timeline: Timeline, clock: DriftingClock) -> None:
        self._oracle = oracle
        self._timeline = timeline
        self._clock = clock

    def receive(self, now_ns: int, sender: str, incarnation: int, message: LeaseMessage | FencingMessage) -> list[Effect]:
        """Handle a message as `Member` does, and report a resulting grant or a release to the safety checker. `incarnation`
        identifies the run of the agent on the node `sender`."""
        effects = super().receive(now_ns, sender, incarnation, message)
        claimant = Holder(sender, incarnation)
        if isinstance(message, Release):
            self._report_release(claimant, message.address, message.number)
        elif isinstance(message, Claim) and not message.ask:
            answers = (effect.message for effect in effects if isinstance(effect, Send))
            if any(isinstance(answer, Grant) and answer.number == message.number for answer in answers):
                self._report_grant(now_ns, claimant, message)
        return effects

    def vote_on_own_claim(self, now_ns: int, claim: Claim) -> Grant | Refusal | None:
        """Vote on this node's own claim as `Member` does, and report a grant to the safety checker."""
        answer = super().vote_on_own_claim(now_ns, claim)
        if isinstance(answer, Grant) and not answer.ask:
            self._report_grant(now_ns, self.me, claim)
        return answer

    def forget_dead_holder(self, now_ns: int, holder: Holder) -> None:
        """Delete all grants to this run of a node, and report them to the safety checker as released."""
        super().forget_dead_holder(now_ns, holder)
        for floating in self.configuration.addresses:
            self._report_release(holder, floating.name, NEVER_NS)

    def _report_grant(self, local_ns: int, holder: Holder, claim: Claim) -> None:
        """Report a grant to the safety checker. By the rule, it lasts from the claim's receipt for its term and the margin.
        `local_ns` is that receipt on this machine's clock."""
        until_ns = self._clock.true_ns(local_ns + grant_length_ns(claim.term_us * 1_000))
        promise = Promise(holder.node, holder.incarnation, claim.number, until_ns)
        self._oracle.record_grant(self._timeline.now_ns, self.me.node, claim.address, promise)

    def _report_release(self, holder: Holder, address: str, number: int) -> None:
        """Tell the safety checker that this voter has dropped the holder's claims up to `number`."""
        self._oracle.record_release(self._timeline.now_ns, self.me.node, address, holder.node, holder.incarnation, number)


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
    member_kind: type[ReportingMember]
    executor_rules: type[ServiceLifecycle]
    journal: Transcript | None = None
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
