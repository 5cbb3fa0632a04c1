"""Detects and acts on network faults that hurt clients while leases are still renewed: lost packets, and lost broadcasts."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations

from picluster.agent.messenger import Messenger
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import AddressKeeper, Clock
from picluster.core.measures import NS_PER_S
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.messages import Hearing, Heartbeat, Held
from picluster.errors import KernelError
from picluster.failover.effects import Effect
from picluster.failover.member import Member
from picluster.failover.membership.peer_link import LOSS_SPAN, silent_after_ns

LOSSY_PERCENT = 10
CLEAN_PERCENT = 2
"""The two limits are far enough apart that equal loss on all paths does not look like both by chance."""
PATIENCE_HEARTBEATS = 50
LEAST_PATIENCE_NS = 15 * NS_PER_S
"""Two peers exchange few datagrams, so their measurement takes this long to show a new loss."""
RECOVERY_NS = 60 * NS_PER_S
"""How long a path has to be good before the link counts as repaired."""
FIRST_PAUSE_NS = 10 * NS_PER_S
MOST_DOUBLINGS = 8
"""The pause between two handovers of an address doubles, since a handover can fail, or the address can come back."""
PAUSE_NS = 4 * NS_PER_S
"""Time between an answered request and the next one."""
PATIENCE_NS = NS_PER_S
"""How long to wait for an answer."""
MOST_UNANSWERED = 5
"""The unanswered requests in a row that are reported. At 5 % loss each way, that happens by chance once in 110,000
times."""
ASKING_CANDIDATES = 3
"""How many candidates send requests."""
FIRST_RETREAT_NS = 60 * NS_PER_S
LONGEST_RETREAT_NS = 3_600 * NS_PER_S


@frozen_dataclass
class _Suspicion:
    """A period in which this node's link has seemed to lose packets."""

    since_ns: int
    sequences: Mapping[str, tuple[int, int]]
    """The latest sequence numbers of both directions when the period began, by peer."""
    clean: frozenset[str]
    """The peers that have had a path without loss ever since."""


class LossyLink:
    """Detects that this node's own cable, port or Wi-Fi loses packets, and decides when it hands an address over.

    Renewals are retried, so such a holder keeps its lease while its clients lose requests. A loss between two nodes
    does not show which of them is at fault. So a node blames its own link only if

    - the paths to all of its peers lose packets, and
    - two of these peers reach each other without loss.

    A switch that drops packets for everybody leaves no such pair, and addresses stay where they are. No lease depends
    on this.
    """

    def __init__(self, node: str) -> None:
        self.reason: Reason | None = None
        """The verdict, for users and peers; None while the link is good."""
        self.clean_peers: frozenset[str] = frozenset()
        """While the link is lossy: the peers whose links are known to be good."""
        self._node = node
        self._suspicion: _Suspicion | None = None
        self._lossy_ns = 0
        """When all paths were last seen to lose packets."""
        self._handovers: dict[str, tuple[int, int]] = {}
        """The number of handovers that were begun, and when the next one may begin, by address."""

    def update_verdict(
        self, now_ns: int, hearings: Collection[Hearing], peers: Mapping[str, Heartbeat], heartbeat_ns: int
    ) -> None:
        """Decide whether this node's own link loses packets, and set `reason` and `clean_peers` accordingly.

        `hearings` tell how this node receives its peers, and `peers` are the latest heartbeats of the other live nodes.
        `heartbeat_ns`, the time between heartbeats, sets how long a suspicion must last over several calls before it counts.
        After `RECOVERY_NS` with little loss, `reason` and the recorded handovers are cleared.
        """
        inbound = {hearing.node: hearing for hearing in hearings}
        outbound = {
            name: hearing
            for name, heartbeat in peers.items()
            for hearing in heartbeat.hearings
            if hearing.node == self._node
        }
        paths = {name: (inbound[name], outbound[name]) for name in inbound.keys() & outbound.keys()}
        losses = [max(hearing.loss_percent for hearing in path) for path in paths.values()]
        if min(losses, default=100) >= LOSSY_PERCENT // 2:
            self._lossy_ns = now_ns
        elif now_ns - self._lossy_ns >= RECOVERY_NS:
            self.reason = None
            self._handovers.clear()
        self.clean_peers = frozenset()
        if min(losses, default=0) < LOSSY_PERCENT or not (
            clean := _find_clean_peers(peers, silent_after_ns(heartbeat_ns) // 1_000)
        ):
            self._suspicion = None
            return
        sequences = {name: (received.sequence, sent.sequence) for name, (received, sent) in paths.items()}
        suspicion = self._suspicion
        if suspicion is None or not suspicion.clean & clean or suspicion.sequences.keys() != sequences.keys():
            self._suspicion = _Suspicion(now_ns, sequences, clean)
            return
        self._suspicion = _Suspicion(suspicion.since_ns, suspicion.sequences, suspicion.clean & clean)
        patience_ns = max(LEAST_PATIENCE_NS, PATIENCE_HEARTBEATS * heartbeat_ns)
        if now_ns - suspicion.since_ns >= patience_ns and _is_measured_anew(suspicion.sequences, sequences):
            self.clean_peers = self._suspicion.clean
            median = sorted(losses)[(len(losses) - 1) // 2]
            self.reason = self.reason or make_reason(Code.LINK_LOSSY, round(median, -1))

    def build_event(self) -> Event:
        """Return the event which says that this node's link loses packets, or no longer does."""
        if not self.reason:
            return Event(EventKind.FITNESS, Severity.INFO, "its link no longer loses packets")
        text = f"{self.reason}, so other nodes are preferred. Check its cable and its port on the switch"
        return Event(EventKind.FITNESS, Severity.WARNING, text, reason="lossy-link")

    def is_handover_due(self, now_ns: int, held: Held) -> bool:
        """Return whether to hand the address over now: the link is lossy, some peer's is good, and the pause is over."""
        is_settled = held.held_for_us * 1_000 >= FIRST_PAUSE_NS
        return bool(self.clean_peers) and is_settled and now_ns >= self._handovers.get(held.address, (0, 0))[1]

    def record_handover(self, now_ns: int, address: str) -> None:
        """Count a handover of the address, and double the pause before the next one, up to a limit."""
        count = self._handovers.get(address, (0, 0))[0] + 1
        self._handovers[address] = count, now_ns + (FIRST_PAUSE_NS << min(count, MOST_DOUBLINGS))


def _find_clean_peers(peers: Mapping[str, Heartbeat], silent_us: int) -> frozenset[str]:
    """Return the peers with a loss-free path to another peer. Heartbeats of a large cluster may report only one direction.

    A path on which nothing was heard for more than `silent_us` does not count.
    """
    reported = {(name, hearing.node): hearing for name, heartbeat in peers.items() for hearing in heartbeat.hearings}
    clean: set[str] = set()
    for pair in combinations(peers, 2):
        hearings = [reported[direction] for direction in (pair, pair[::-1]) if direction in reported]
        if hearings and all(hearing.loss_percent <= CLEAN_PERCENT and hearing.age_us <= silent_us for hearing in hearings):
            clean.update(pair)
    return frozenset(clean)


def _is_measured_anew(before: Mapping[str, tuple[int, int]], now: Mapping[str, tuple[int, int]]) -> bool:
    """Return whether all sequence numbers have advanced so far that no loss rate includes a datagram from `before`.

    One short interruption must not count as a lasting loss. `before` and `now` have each peer's inbound and outbound
    sequence numbers, earlier and at present.
    """
    return all(new - old >= LOSS_SPAN for name in now for old, new in zip(before[name], now[name], strict=True))


@dataclass(slots=True)
class ArpCheck:
    """The state of this node's requests to the holder of one address."""

    holder: str
    due_ns: int
    asked: bool = False
    """Whether a request is waiting for its answer."""
    unanswered: int = 0


class Reachability:
    """Detects a holder that clients cannot find, by ARP requests from its peers.

    A client that joins the network resolves the address by a broadcast. Some access points stop forwarding broadcasts
    to a station while they still forward its unicast traffic: then the holder renews its lease, and clients that know
    its hardware address reach it, but new clients do not find it. The holder cannot notice that. So up to three other
    candidates resolve the address by a broadcast every few seconds, and report in their heartbeats when several
    requests in a row have no answer.

    The holder gives the address up when two peers report this, or the only peer does, and one of them could take
    over. Then it is unfit for a minute; each time that this happens again soon, for twice as long, so that an address
    does not keep moving where broadcasts reach no node. When no other candidate is fit any more, it is fit at once:
    some clients still find it, and no other node can serve them.

    Each node sends requests as a candidate, and evaluates its peers' reports as a holder.
    """

    def __init__(self, node: str, keeper: AddressKeeper) -> None:
        self._node = node
        self._keeper = keeper
        self._checks: dict[str, ArpCheck] = {}
        self._problem = ""
        self._retreat_ns = 0
        """How long this node is unfit after the latest such reports."""
        self._unfit_until_ns = 0

    def turn(
        self, now_ns: int, addresses: Sequence[FloatingAddress], held: Collection[str], peers: Mapping[str, Heartbeat]
    ) -> str:
        """Send the ARP requests that are due, and return why this node should hold no address: broadcasts do not reach it.
        The text is empty if they do, or if one of its addresses could go to no other node.

        `held` are the addresses that it holds, and `peers` the latest heartbeats of live peers.
        """
        holders = {lease.address: name for name, heartbeat in peers.items() for lease in heartbeat.holds}
        self._checks = {
            floating.name: self._checks[floating.name] for floating in addresses if floating.name in self._checks
        }
        for floating in addresses:
            self._check_holder(now_ns, floating, "" if floating.name in held else holders.get(floating.name, ""), peers)
        if now_ns >= self._unfit_until_ns:
            unfindable_address = next(
                (floating.name for floating in addresses if floating.name in held and self._is_unfindable(floating, peers)),
                "",
            )
            self._problem = (
                f"broadcasts do not reach this node, so new clients cannot find {unfindable_address}"
                if unfindable_address
                else ""
            )
            if unfindable_address:
                self._begin_unfit_period(now_ns)
        return self._problem if self._is_dispensable(addresses, peers) else ""

    def record_answer(self, now_ns: int, address: str) -> None:
        """Note that an ARP answer or announcement for the address has arrived, and schedule the next request.

        The count of unanswered requests is reset. Nothing happens if this node does not check the address.
        """
        check = self._checks.get(address)
        if check is not None:
            check.asked = False
            check.unanswered = 0
            check.due_ns = now_ns + PAUSE_NS

    def list_failures(self) -> Iterator[Reason]:
        """Yield a reason for each address whose holder has left several ARP requests unanswered."""
        for address, check in self._checks.items():
            if check.unanswered >= MOST_UNANSWERED:
                yield make_reason(Code.NO_BROADCASTS, address, check.holder)

    def _check_holder(self, now_ns: int, floating: FloatingAddress, holder: str, peers: Mapping[str, Heartbeat]) -> None:
        """Send an ARP request for the address if one is due and this node is among those that ask; count an unanswered one.

        `holder` is the node that has the address; a new one restarts the check. Those that ask are the first other
        candidates by name among the live `peers` and this node. The check is forgotten if `holder` is empty or this node
        does not ask.
        """
        others = sorted(name for name in (*peers, self._node) if name != holder and floating.priority_of(name) is not None)
        if not holder or self._node not in others[:ASKING_CANDIDATES]:
            self._checks.pop(floating.name, None)
            return
        check = self._checks.get(floating.name)
        if check is None or check.holder != holder:
            check = ArpCheck(holder, now_ns + PAUSE_NS)
            self._checks[floating.name] = check
        if now_ns < check.due_ns:
            return
        if check.asked:
            check.unanswered += 1
        check.asked = self._send_request(floating)
        check.due_ns = now_ns + (PATIENCE_NS if check.asked else PAUSE_NS)

    def _send_request(self, floating: FloatingAddress) -> bool:
        """Broadcast an ARP request for the address, and return whether it was sent."""
        try:
            return self._keeper.look_up(floating)
        except KernelError:
            return False  # the interface is gone, and the keeper reports that itself

    def _is_unfindable(self, floating: FloatingAddress, peers: Mapping[str, Heartbeat]) -> bool:
        """Return whether enough peers do not find the address here by broadcasts, and one of them could take it over."""
        others = {name: heartbeat for name, heartbeat in peers.items() if floating.priority_of(name) is not None}
        report = make_reason(Code.NO_BROADCASTS, floating.name, self._node)
        complaints = [heartbeat for heartbeat in others.values() if report in heartbeat.reasons]
        has_successor = any(_can_take_address(heartbeat, floating.name) for heartbeat in complaints)
        return has_successor and len(complaints) >= min(2, len(others))

    def _is_dispensable(self, addresses: Sequence[FloatingAddress], peers: Mapping[str, Heartbeat]) -> bool:
        """Return whether another node could hold each address that this node may hold.

        `peers` has the heartbeats of the other nodes by name, which tell whether they can take an address now.
        """
        return all(
            any(
                floating.priority_of(name) is not None and _can_take_address(heartbeat, floating.name)
                for name, heartbeat in peers.items()
            )
            for floating in addresses
            if floating.priority_of(self._node) is not None
        )

    def _begin_unfit_period(self, now_ns: int) -> None:
        """Make this node unfit for a minute, or for twice as long as last time if that was recent, up to an hour."""
        is_repeat = now_ns - self._unfit_until_ns < 4 * self._retreat_ns
        self._retreat_ns = min(2 * self._retreat_ns, LONGEST_RETREAT_NS) if is_repeat else FIRST_RETREAT_NS
        self._unfit_until_ns = now_ns + self._retreat_ns


def _can_take_address(heartbeat: Heartbeat, address: str) -> bool:
    """Return whether the heartbeat's sender is fit, active and able to hold the address."""
    return heartbeat.fit and not heartbeat.standby and not heartbeat.leaving and address not in heartbeat.unable


class NetworkChecks:
    """Passes heartbeats to `LossyLink` and `Reachability`, and their verdicts to the failover rules."""

    def __init__(
        self,
        clock: Clock,
        keeper: AddressKeeper,
        messenger: Messenger,
        member: Member,
        run_effects: Callable[[Sequence[Effect]], None],
        emit: Callable[[Event], None],
    ) -> None:
        self._clock = clock
        self._messenger = messenger
        self._member = member
        self._run_effects = run_effects
        self._emit = emit
        self.reachability = Reachability(messenger.identity.node, keeper)
        self.lossy_link = LossyLink(messenger.identity.node)

    def check_packet_loss(self, now_ns: int, inventory: Inventory) -> None:
        """Judge whether this node's link loses packets, log a changed verdict, and hand addresses to peers with good
        links."""
        link = self.lossy_link
        names = inventory.node_names
        peers = {name: heartbeat for name, heartbeat in self._messenger.get_live_heartbeats(now_ns).items() if name in names}
        link.update_verdict(now_ns, self._messenger.list_hearings(now_ns), peers, inventory.heartbeat_ns)
        if bool(link.reason) != self._member.lossy:
            self._member.lossy = bool(link.reason)
            self._emit(link.build_event())
        for held in self._member.report_leases(now_ns):
            if link.is_handover_due(now_ns, held):
                effects = self._member.hand_over_to_best(self._clock.now_ns(), held.address, link.clean_peers)
                if effects:
                    link.record_handover(now_ns, held.address)
                self._run_effects(effects)

    def check_reachability(self, now_ns: int, addresses: Sequence[FloatingAddress]) -> None:
        """Send the ARP checks that are due, and mark this node as unfit while peers cannot find it by broadcasts."""
        held = [held.address for held in self._member.report_leases(now_ns)]
        peers = self._messenger.get_live_heartbeats(now_ns)
        problem = self.reachability.turn(now_ns, addresses, held, peers)
        if problem != self._member.fitness.problems.get("broadcasts", ""):
            self._run_effects(self._member.set_problem(now_ns, "broadcasts", problem))
