"""Detects that this node's own cable, port or Wi-Fi loses packets, and decides when it hands an address over. Pure.

Renewals are retried, so such a holder keeps its lease while its clients lose requests. A loss between two nodes does not
show which of them is at fault. So a node blames its own link only if

- the paths to all of its peers lose packets, and
- two of these peers reach each other without loss.

A switch that drops packets for everybody leaves no such pair, and addresses stay where they are. No lease depends on this.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import combinations

from picluster.core.conditions.reasons import Code, reason
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.messages import Hearing, Heartbeat, Held
from picluster.core.units import NS_PER_S
from picluster.failover.membership.peer_link import silent_after_ns
from picluster.failover.membership.replay_window import LOSS_SPAN

LOSSY_PERCENT, CLEAN_PERCENT = 10, 2
"""Far enough apart that equal loss on all paths does not look like both by chance."""
PATIENCE_HEARTBEATS, LEAST_PATIENCE_NS = 50, 15 * NS_PER_S
"""Two peers exchange few datagrams, so their measurement takes this long to show a new loss."""
RECOVERY_NS = 60 * NS_PER_S
"""How long a path has to be good before the link counts as repaired."""
FIRST_PAUSE_NS, MOST_DOUBLINGS = 10 * NS_PER_S, 8
"""The pause between two handovers of an address doubles, since a handover can fail, or the address can come back."""


@dataclass(frozen=True, slots=True)
class _Suspicion:
    since_ns: int
    sequences: Mapping[str, tuple[int, int]]
    """By peer, the latest sequence numbers of both directions at that time."""
    clean: frozenset[str]
    """The peers that have had a path without loss ever since."""


class LossyLink:
    def __init__(self, node: str) -> None:
        self.note = ""
        """The verdict, for users and peers; empty while the link is good."""
        self.clean_peers: frozenset[str] = frozenset()
        """While the link is lossy: the peers whose links are known to be good."""
        self._node = node
        self._suspicion: _Suspicion | None = None
        self._lossy_ns = 0
        """When all paths were last seen to lose packets."""
        self._handovers: dict[str, tuple[int, int]] = {}
        """By address, how many handovers were begun, and when the next one may begin."""

    def judge(self, now_ns: int, own: Collection[Hearing], peers: Mapping[str, Heartbeat], heartbeat_ns: int) -> None:
        """`own` is what this node receives, `peers` are the latest heartbeats of the other live nodes."""
        inbound = {hearing.node: hearing for hearing in own}
        outbound = {name: hearing for name, beat in peers.items() for hearing in beat.hearings if hearing.node == self._node}
        paths = {name: (inbound[name], outbound[name]) for name in inbound.keys() & outbound.keys()}
        losses = [max(hearing.loss_percent for hearing in path) for path in paths.values()]
        if min(losses, default=100) >= LOSSY_PERCENT // 2:
            self._lossy_ns = now_ns
        elif now_ns - self._lossy_ns >= RECOVERY_NS:
            self.note = ""
            self._handovers.clear()
        self.clean_peers = frozenset()
        if min(losses, default=0) < LOSSY_PERCENT or not (clean := _clean(peers, silent_after_ns(heartbeat_ns) // 1_000)):
            self._suspicion = None
            return
        sequences = {name: (received.sequence, sent.sequence) for name, (received, sent) in paths.items()}
        before = self._suspicion
        if before is None or not before.clean & clean or before.sequences.keys() != sequences.keys():
            self._suspicion = _Suspicion(now_ns, sequences, clean)
            return
        self._suspicion = _Suspicion(before.since_ns, before.sequences, before.clean & clean)
        patience_ns = max(LEAST_PATIENCE_NS, PATIENCE_HEARTBEATS * heartbeat_ns)
        if now_ns - before.since_ns >= patience_ns and _is_measured_anew(before.sequences, sequences):
            self.clean_peers = self._suspicion.clean
            median = sorted(losses)[(len(losses) - 1) // 2]
            self.note = self.note or str(reason(Code.LINK_LOSSY, round(median, -1)))

    def event(self) -> Event:
        """The present verdict, for the moment at which it changes."""
        if not self.note:
            return Event(EventKind.FITNESS, Severity.INFO, "its link no longer loses packets")
        text = f"{self.note}, so other nodes are preferred. Check its cable and its port on the switch"
        return Event(EventKind.FITNESS, Severity.WARNING, text, reason="lossy-link")

    def is_due(self, now_ns: int, held: Held) -> bool:
        """Whether to hand this address over now."""
        is_settled = held.held_for_us * 1_000 >= FIRST_PAUSE_NS
        return bool(self.clean_peers) and is_settled and now_ns >= self._handovers.get(held.address, (0, 0))[1]

    def handover_begun(self, now_ns: int, address: str) -> None:
        count = self._handovers.get(address, (0, 0))[0] + 1
        self._handovers[address] = count, now_ns + (FIRST_PAUSE_NS << min(count, MOST_DOUBLINGS))


def _clean(peers: Mapping[str, Heartbeat], silent_us: int) -> frozenset[str]:
    """The peers with a good path to another one. Heartbeats of a large cluster may report only one direction."""
    reported = {(name, hearing.node): hearing for name, beat in peers.items() for hearing in beat.hearings}
    clean: set[str] = set()
    for pair in combinations(peers, 2):
        known = [reported[way] for way in (pair, pair[::-1]) if way in reported]
        if known and all(hearing.loss_percent <= CLEAN_PERCENT and hearing.age_us <= silent_us for hearing in known):
            clean.update(pair)
    return frozenset(clean)


def _is_measured_anew(before: Mapping[str, tuple[int, int]], now: Mapping[str, tuple[int, int]]) -> bool:
    """Whether no measurement includes a datagram from before: one short interruption must not count as a lasting loss."""
    return all(new - old >= LOSS_SPAN for name in now for old, new in zip(before[name], now[name], strict=True))
