"""Detects a holder that clients cannot find, by ARP requests from its peers.

A client that joins the network resolves the address by a broadcast. Some access points stop forwarding broadcasts to a
station while they still forward its unicast traffic: then the holder renews its lease, and clients that know its hardware
address reach it, but new clients do not find it. The holder cannot notice that. So up to three other candidates resolve the
address by a broadcast every few seconds, and report in their heartbeats when several requests in a row have no
answer.

The holder gives the address up when two peers report this, or the only peer does, and one of them could take over. Then it
is unfit for a minute; each time that this happens again soon, for twice as long, so that an address does not keep moving
where broadcasts reach no node. When no other candidate is fit any more, it is fit at once: some clients still find it, and
no other node can serve them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.interfaces import AddressKeeper
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Heartbeat
from picluster.errors import KernelError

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


@dataclass(slots=True)
class ArpCheck:
    """The state of this node's requests to the holder of one address."""

    holder: str
    due_ns: int
    asked: bool = False
    """Whether a request is waiting for its answer."""
    unanswered: int = 0


class Reachability:
    """The part of one node: it sends requests as a candidate, and evaluates its peers' reports as a holder."""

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
