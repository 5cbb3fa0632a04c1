"""Chooses which node should hold an address next, from what one node knows of its peers.

`ranking` defines the order of candidates. This module applies that order to a vacant address, a handover, a failback, and
an address whose services would run better elsewhere. It changes nothing: `member` acts on its answers.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Configuration, FloatingAddress
from picluster.core.model.membership import PeerView, Prospect
from picluster.failover import ranking
from picluster.failover.candidacy import Candidacy
from picluster.failover.fitness import Fitness
from picluster.failover.voter import Holder

FIRST_REPORT_NS = 10_000 * NS_PER_MS
"""A peer that has not reported on services for this long knows of none, and is not waited for."""
SHORTEST_STAY_NS = 10_000 * NS_PER_MS
"""An address stays at least this long before it goes to a node where its services run better."""


class SuccessionContext(Protocol):
    """The state of `Member` that `Succession` reads."""

    me: Holder
    configuration: Configuration
    standby: bool
    maintained: bool
    lossy: bool
    fitness: Fitness
    peers: Mapping[str, PeerView]
    candidacies: dict[str, Candidacy]

    @property
    def fit(self) -> bool:
        """Whether this node is fit to hold addresses and is not stopping."""


class Succession:
    """Chooses the next holders of addresses for one `Member`."""

    def __init__(self, member: SuccessionContext) -> None:
        self._member = member

    def compute_own_rank(self, now_ns: int, floating: FloatingAddress) -> int:
        """Return how many candidates rank before this node for a vacant address."""
        node = self._member.me.node
        vacancies = [candidacy for candidacy in self._member.candidacies.values() if candidacy.looks_vacant(now_ns)]
        silent_holders = {candidacy.floating.name: candidacy.silent_holder(now_ns) for candidacy in vacancies}
        addresses = [candidacy.floating for candidacy in vacancies]
        ranks = ranking.rank_candidates(
            addresses, self._view_all_nodes(), self._count_held_addresses(now_ns), silent_holders
        )
        names = ranks[floating.name]
        return names.index(node) if node in names else len(names)

    def rank_successors(self, now_ns: int, floating: FloatingAddress, holder: str) -> list[str]:
        """Return the nodes that could take the address over from `holder`, best first. This node may be among them."""
        load = self._count_held_addresses(now_ns)
        return ranking.rank_candidates([floating], self._view_all_nodes(), load, {floating.name: holder})[floating.name]

    def choose_successors(self, now_ns: int, candidacies: list[Candidacy]) -> dict[str, str]:
        """Return the peer that should take over each candidacy's address, by address; an empty string if no peer can.

        The addresses are spread over the peers as after a failure.
        """
        load = self._count_held_addresses(now_ns)
        ranks = ranking.rank_candidates([candidacy.floating for candidacy in candidacies], self._member.peers, load, {})
        return {address: names[0] if names else "" for address, names in ranks.items()}

    def choose_successor(self, now_ns: int, candidacy: Candidacy) -> str:
        """Return the peer that should take over the candidacy's address, or an empty string if no peer can."""
        return self.choose_successors(now_ns, [candidacy])[candidacy.floating.name]

    def choose_successor_among(self, now_ns: int, floating: FloatingAddress, nodes: Collection[str]) -> str:
        """Return the best of these nodes that could run the address's services, or an empty string if none could."""
        peers = self._member.peers
        able_peers = {
            name: peer for name, peer in peers.items() if name in nodes and peer.get_prospect(floating.name) is Prospect.ABLE
        }
        names = ranking.rank_candidates([floating], able_peers, self._count_held_addresses(now_ns), {})[floating.name]
        return names[0] if names and floating.is_home(names[0]) else ""

    def choose_healthier_successor(self, now_ns: int, candidacy: Candidacy) -> str:
        """Return the peer that should get a held address because its services run badly here and have a better
        prospect there. It does not go where they have failed.

        An empty string means that the address stays for now.
        """
        member = self._member
        address = candidacy.floating.name
        # An address cannot bounce back to a node that is not one of its homes, so it may leave such a node at once.
        stay_ns = SHORTEST_STAY_NS if candidacy.floating.is_home(member.me.node) else 0
        is_well = address not in member.fitness.unable and address not in member.fitness.doubted
        if is_well or now_ns < candidacy.lease.taken_ns + stay_ns:
            return ""
        successor = self.choose_successor(now_ns, candidacy)
        worst_accepted = Prospect.DOUBTED if address in member.fitness.unable else Prospect.ABLE
        if not successor or member.peers[successor].get_prospect(address) > worst_accepted:
            return ""
        # A node that has just booted lacks the newest data, which only the holder of the address can send.
        peer = member.peers[successor]
        return successor if peer.has_reported or now_ns >= peer.well_since_ns + FIRST_REPORT_NS else ""

    def choose_failback_target(self, now_ns: int, candidacy: Candidacy) -> str | None:
        """Return the preferred peer to which a held address should go back now, or None if the address stays. It stays in
        maintenance and without `failback`. One with copied data also stays during a handover, and for a while after a
        cancelled one.

        Both the lease and the peer must have settled. Otherwise an address that was moved on purpose would be back at once,
        and one whose preferred holder is heard, but wins no majority, would have one outage after another.
        """
        member = self._member
        settled_ns = now_ns - member.configuration.timing.settle_ns
        if member.maintained or not candidacy.floating.failback or candidacy.lease.taken_ns > settled_ns:
            return None
        if candidacy.floating.copied and (candidacy.leaving.under_way or now_ns < candidacy.leaving.failback_from_ns):
            return None
        return ranking.find_preferred_holder(candidacy.floating, member.me.node, member.peers, settled_ns)

    def _view_all_nodes(self) -> dict[str, PeerView]:
        """Return the views of the live peers together with one of this node itself, by node name."""
        member = self._member
        fitness = member.fitness
        own_view = PeerView(
            member.fit,
            member.standby,
            frozenset(),
            well_since_ns=0,
            unable=frozenset((*fitness.unable, *fitness.obstacles)),
            lossy=member.lossy,
            failed=frozenset(fitness.failed).difference(fitness.obstacles),
            doubted=frozenset(fitness.doubted),
        )
        return {**member.peers, member.me.node: own_view}

    def _count_held_addresses(self, now_ns: int) -> dict[str, int]:
        """Return how many addresses each node holds, according to claims and heartbeats."""
        holders = {address: candidacy.holder_by_claims(now_ns) for address, candidacy in self._member.candidacies.items()}
        return ranking.count_held_addresses(self._member.peers, holders)
