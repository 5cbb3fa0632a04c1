"""The timers of a cluster, with their formulas and costs: how long a lease lasts, and how often it is renewed.

A takeover after a power cut begins when the holder's last lease has expired at the voters. The holder fails at a random time
between two renewals, so with lease T, drift margin m, renewal period R and a round trip r

    shortest outage  = T x (1 + m) - R  + 2 r
    expected outage  = T x (1 + m) - R/2 + 2 r
    longest outage   = T x (1 + m)      + 2 r

(one round trip to ask whether a majority would grant, one for the claim itself). The cost falls on the holder, which asks a
majority each time: (voters - 1 + candidates that do not vote / 2) / R datagrams a second for each address, replies included.
The two wake-ups for each renewal cost more than the datagrams, so R is as long as is safe.

An unwanted takeover happens only if all attempts to renew fail until the lease ends. An unanswered one is repeated after
`retry_ms`, so about (T - R) / retry_ms rounds in a row have to fail.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property

from picluster.core.measures import NS_PER_MS

LONGEST_LEASE_MS = 5_000
"""The longest lease that a claim may ask for: a voter that has forgotten its grants waits this long, plus the margin."""
MOST_HEARTBEATS_HEARD = 16
"""Heartbeats that a node receives a second, from all peers together."""
STOPPING_MS = 1_500
"""A service that may not run twice is paused or killed this long before its lease ends."""
LAST_WRITER_WAIT_S = 30
"""How long to wait for the node with the newest data after the network or the power has returned. A port with the spanning
tree protocol takes that time to forward (IEEE 802.1D, twice the forward delay)."""
RENEWALS_PER_LONG_LEASE = 5
DRIFT_RATIO = 0.01
"""How much faster one clock may run than another. Crystal and NTP slewing together stay below 0.1 %."""


@dataclass(frozen=True)
class Timing:
    """The timers of a cluster, in milliseconds. `picluster.core.model.timing` has the formulas."""

    lease_ms: int = 160
    """T: how long a confirmed claim entitles the holder to answer. Shorter: quicker takeover. Longer: calmer when loaded."""
    renewal_ms: int = 64
    """R: time between two renewals, at most 2/5 T. A renewal without an answer is repeated after `retry_ms`, so the time
    between R and T is for retries. Longer: less traffic, and shorter outages on average. Shorter: the holder may be delayed
    for longer (T - R) without losing the lease."""
    retry_ms: int = 10
    """An unanswered renewal is sent again after this; longer than a round trip, at most R."""
    heartbeat_ms: int = 300
    """Time between two heartbeats to each peer. No lease depends on heartbeats, so a few a second are enough."""
    rank_step_ms: int = 4
    """How much longer each next candidate in rank waits before it claims; longer than two round trips, else claims
    collide."""
    settle_ms: int = 30_000
    """How long the preferred node must have been fit before failback returns the address to it."""
    probe_ms: int = 300
    """How long the network is probed for an address before its first use."""

    @cached_property
    def lease_ns(self) -> int:
        return self.lease_ms * NS_PER_MS

    @cached_property
    def grant_ns(self) -> int:
        """How long a voter counts a grant: the lease plus the drift margin."""
        return grant_length_ns(self.lease_ns)

    @cached_property
    def renewal_ns(self) -> int:
        """The time between two renewals of a lease."""
        return self.renewal_ms * NS_PER_MS

    @cached_property
    def retry_ns(self) -> int:
        """The time after which an unanswered renewal is sent again."""
        return self.retry_ms * NS_PER_MS

    @property
    def heartbeat_ns(self) -> int:
        """The time between two heartbeats to each peer."""
        return self.heartbeat_ms * NS_PER_MS

    @property
    def rank_step_ns(self) -> int:
        """How much longer each next candidate in rank waits before it claims a vacant address."""
        return self.rank_step_ms * NS_PER_MS

    @property
    def settle_ns(self) -> int:
        """How long the preferred node must have been fit before failback returns the address to it."""
        return self.settle_ms * NS_PER_MS

    @property
    def probe_ns(self) -> int:
        """How long the network is probed for an address before its first use."""
        return self.probe_ms * NS_PER_MS

    @property
    def slack_ms(self) -> int:
        """The time by which a holder may be late with a renewal before its lease is lost: T - R."""
        return self.lease_ms - self.renewal_ms

    @property
    def longest_renewal_ms(self) -> int:
        """The highest `renewal_ms` that this lease allows. Every second renewal goes to all nodes
        (`failover/renewal_schedule`), and twice this time is well within a lease."""
        return self.lease_ms * 2 // 5

    def expected_outage_ms(self, round_trip_ms: float = 1.0) -> float:
        """Return the mean outage of an address after its holder loses power.

        `round_trip_ms` is the network's round trip between nodes, of which a takeover needs two.
        """
        return self.lease_ms * (1 + DRIFT_RATIO) - self.renewal_ms / 2 + 2 * round_trip_ms

    def longest_outage_ms(self, round_trip_ms: float = 1.0) -> float:
        """Return the longest outage after a power cut, if the first in rank is alive and no datagram is lost.

        `round_trip_ms` is the network's round trip between nodes, of which a takeover needs two.
        """
        return self.lease_ms * (1 + DRIFT_RATIO) + 2 * round_trip_ms

    def datagrams_per_second(self, voters: int, candidates_only: int = 0) -> float:
        """Return how many datagrams a second the renewals of one address cause, replies included. With an odd number of
        voters, as the inventory requires, the holder asks half of the others each time.

        `candidates_only` is the number of nodes that may hold the address but do not vote. Each adds half a datagram to a
        renewal.
        """
        return (voters - 1 + candidates_only / 2) * 1_000 / self.renewal_ms


def derive_address_timing(timing: Timing, lease_ms: int) -> Timing:
    """Derive the timers of an address that has its own lease length from the cluster's timers.

    Renewals of a longer lease coincide with those of other addresses, since each wake-up costs CPU time. `lease_ms` is the
    address's lease length, to which the intervals of renewals and retries are fitted.
    """
    if lease_ms <= timing.lease_ms:
        renewal_ms = min(timing.renewal_ms, lease_ms * 2 // 5)
        return replace(timing, lease_ms=lease_ms, renewal_ms=renewal_ms, retry_ms=min(timing.retry_ms, renewal_ms))
    renewal_periods = max(1, lease_ms // RENEWALS_PER_LONG_LEASE // timing.renewal_ms)
    renewal_ms = renewal_periods * timing.renewal_ms
    return replace(timing, lease_ms=lease_ms, renewal_ms=renewal_ms, retry_ms=min(renewal_ms, max(timing.retry_ms, 100)))


def heartbeat_interval_ns(timing: Timing, nodes: int) -> int:
    """Return the time between two heartbeats to each peer. In large clusters it is longer, so that no node receives more
    than `MOST_HEARTBEATS_HEARD` a second: the cost for a node does not grow with the number of nodes."""
    return max(timing.heartbeat_ns, (nodes - 1) * 1_000_000_000 // MOST_HEARTBEATS_HEARD)


def grant_length_ns(term_ns: int) -> int:
    """Return how long a voter honours its grant of a lease: the term plus the margin for clock drift, rounded up."""
    return term_ns + -(-term_ns // round(1 / DRIFT_RATIO))


PRESETS: dict[str, Timing] = {
    # The default: Pis connected by cable to one switch, idle or busy.
    "wired": Timing(),
    # Agents with real-time priority on quiet wired nodes, and nothing slower than a millisecond between them.
    "sprint": Timing(lease_ms=30, renewal_ms=12, retry_ms=2, heartbeat_ms=100, rank_step_ms=3),
    # Wi-Fi stalls for hundreds of milliseconds when stations roam or an access point buffers; the lease has to last longer.
    "wifi": Timing(lease_ms=2_000, renewal_ms=600, retry_ms=100, heartbeat_ms=500, rank_step_ms=25),
}
"""The values of `failover.preset` in an inventory."""
