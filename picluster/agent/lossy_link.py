"""Detects that this node's own cable, port or Wi-Fi loses packets, and decides when it hands an address over. Pure.

Renewals are retried, so such a holder keeps its lease while its clients lose requests. A loss between two nodes does not
show which of them is at fault. So a node blames its own link only if

- the paths to all of its peers lose packets, and
- two of these peers reach each other without loss.

A switch that drops packets for everybody leaves no such pair, and addresses stay where they are. No lease depends on this.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import combinations

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.messages import Hearing, Heartbeat, Held
from picluster.failover.membership.peer_link import silent_after_ns
from picluster.failover.membership.replay_window import LOSS_SPAN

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


@frozen_dataclass
class _Suspicion:
    """A period in which this node's link has seemed to lose packets."""

    since_ns: int
    sequences: Mapping[str, tuple[int, int]]
    """The latest sequence numbers of both directions when the period began, by peer."""
    clean: frozenset[str]
    """The peers that have had a path without loss ever since."""


class LossyLink:
    """The verdict on whether one node's link loses packets, and the pace of its handovers."""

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
