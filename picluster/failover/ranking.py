"""The order of candidates for vacant addresses. Each candidate computes it from the heartbeats, so that claims do not
collide.

Safety does not depend on the order. If two nodes compute different ones, both may ask, and the voters still decide.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.membership import PeerView, Prospect


def list_eligible_candidates(
    floating: FloatingAddress, peers: Mapping[str, PeerView], without: Iterable[str] = ()
) -> list[str]:
    """Return the address's candidates that are alive, fit, not on standby and not in `without`, in the inventory's order.
    `peers` has the state of the living nodes by name; a candidate that is not in it is left out."""
    excluded = set(without)
    return [name for name in floating.candidate_names if name not in excluded and not _find_obstacle(peers.get(name))]


def explain_ineligibility(floating: FloatingAddress, peers: Mapping[str, PeerView], node: str) -> str:
    """Return why `list_eligible_candidates` omits the node, as in "is on standby"; empty if it does not."""
    return _find_obstacle(peers.get(node)) if node in floating.candidate_names else "is not a candidate"


def _find_obstacle(peer: PeerView | None) -> str:
    if peer is None:
        return "is not responding"
    if peer.standby:
        return "is on standby"
    return "" if peer.fit else "is unhealthy"


def count_held_addresses(peers: Mapping[str, PeerView], holders_by_claims: Mapping[str, str]) -> dict[str, int]:
    """Return how many addresses each node holds. `holders_by_claims` names the holder of an address, or an empty string if
    it is vacant; that is newer than the peers' heartbeats and overrides them."""
    holders = {address: name for name, peer in peers.items() for address in peer.holds} | dict(holders_by_claims)
    counts: dict[str, int] = {}
    for node in filter(None, holders.values()):
        counts[node] = counts.get(node, 0) + 1
    return counts


def rank_candidates(
    vacant: Iterable[FloatingAddress],
    peers: Mapping[str, PeerView],
    load: Mapping[str, int],
    without: Mapping[str, str],
) -> dict[str, list[str]]:
    """Return the candidates of each vacant address, best first. They are sorted by `Prospect`, then by having the
    services' data, then by a link without loss, then by higher priority, then by fewer addresses, then by name. So if the
    services are well nowhere, as right after the first `up`, the address waits for them on the node with their first data.
    `peers` has the state of the living nodes by name; a candidate that is not in it is left out.

    `load` is how many addresses each node holds now. Vacant addresses are assigned in the order of their names, and each one
    counts for the next: so the addresses of a failed node are spread over the others.
    `without` names, for an address, the holder whose silence made it vacant.
    """
    counts = dict(load)
    ranks: dict[str, list[str]] = {}
    for floating in sorted(vacant, key=lambda address: address.name):
        names = list_eligible_candidates(floating, peers, {without.get(floating.name, "")})
        names.sort(
            key=lambda name: (
                peers[name].get_prospect(floating.name),
                not floating.is_home(name),
                floating.name in peers[name].unable and name != floating.first_home,
                peers[name].lossy,
                -(floating.priority_of(name) or 0),
                counts.get(name, 0),
                name,
            )
        )
        ranks[floating.name] = names
        if names:
            counts[names[0]] = counts.get(names[0], 0) + 1
    return ranks


def find_preferred_holder(
    floating: FloatingAddress, holder: str, peers: Mapping[str, PeerView], well_before_ns: int
) -> str | None:
    """Return the node to fail back to: the best healthy candidate with a higher priority than the holder that has been fit
    since `well_before_ns`. Return None if there is none. `peers` has the state of the living nodes by name; a candidate that
    is not in it is left out."""
    holder_priority = floating.priority_of(holder) or 0
    better_candidates = [
        name
        for name in list_eligible_candidates(floating, peers, {holder})
        if (floating.priority_of(name) or 0) > holder_priority
        and peers[name].well_since_ns <= well_before_ns
        and peers[name].get_prospect(floating.name) is Prospect.ABLE
        and not peers[name].lossy
    ]
    return min(better_candidates, key=lambda name: (-(floating.priority_of(name) or 0), name), default=None)
