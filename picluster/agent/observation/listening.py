"""Tells silent nodes from an observer that cannot hear them, because its computer has slept or has no network."""

from __future__ import annotations

import enum
import ipaddress
from collections.abc import Callable, Collection

from picluster.core.measures import NS_PER_S
from picluster.failover.membership.peer_link import PeerLink

SLEEP_NS = 5 * NS_PER_S
"""A turn that is this late counts as sleep."""
REJOIN_NS = 10 * NS_PER_S
"""How long silence means nothing after a gap: Wi-Fi has to associate, and the agents have to find the observer again."""
QUIET_HEARTBEATS = 2
"""The network is checked after so many intervals without any heartbeat. That is before a holder or a node is missed."""

Subnets = Collection[ipaddress.IPv4Network | ipaddress.IPv6Network]


class Gap(enum.Enum):
    """Why nothing is known of the cluster."""

    NO_NETWORK = "This computer has no network."
    OTHER_NETWORK = "This computer is no longer on the Pis' network."
    HAS_SLEPT = "This computer was asleep. Waiting for heartbeats."
    HAS_RETURNED = "This computer is back on the network. Waiting for heartbeats."


class Listening:
    """The time for which an observer has listened without a gap."""

    def __init__(self, now_ns: int, list_subnets: Callable[[], Subnets] | None) -> None:
        """`list_subnets` returns those to which this computer is connected. It is None where datagrams need no network."""
        self.since_ns = now_ns
        self.gap: Gap | None = None
        self.gap_end_ns = 0
        """Heartbeats up to this time are from before the last gap, or have waited in the socket."""
        self._list_subnets = list_subnets
        self._reviewed_ns = now_ns
        self._check_due_ns = now_ns + NS_PER_S
        self._home: Subnets | None = None
        """The subnets in which nodes were heard."""

    def review(self, now_ns: int, heartbeat_ns: int, links: Collection[PeerLink]) -> None:
        if now_ns - self._reviewed_ns > heartbeat_ns + SLEEP_NS:
            self.gap = Gap.HAS_SLEPT
            self.gap_end_ns = now_ns + heartbeat_ns
        self._reviewed_ns = now_ns
        if self.gap:
            self.since_ns = now_ns
        recent_ns = max(self.gap_end_ns, now_ns - QUIET_HEARTBEATS * heartbeat_ns)
        if heard := [link for link in links if link.heartbeat is not None and link.heartbeat_ns > recent_ns]:
            if self.gap or self._home is None:
                self._note_home(heard)
            self.gap = None
        elif now_ns >= self._check_due_ns:
            self._check_due_ns = now_ns + heartbeat_ns // 2
            self._explain_silence(now_ns)

    def _read_subnets(self) -> Subnets | None:
        try:
            return self._list_subnets() if self._list_subnets else None
        except OSError:  # the beacon reports that
            return None

    def _note_home(self, heard: Collection[PeerLink]) -> None:
        hosts = [ipaddress.ip_address(link.public_endpoint.host) for link in heard if link.public_endpoint]
        self._home = [subnet for subnet in self._read_subnets() or () if any(host in subnet for host in hosts)]

    def _explain_silence(self, now_ns: int) -> None:
        subnets = self._read_subnets()
        if subnets is not None and (not subnets or (self._home and set(subnets).isdisjoint(self._home))):
            self.gap = Gap.OTHER_NETWORK if subnets else Gap.NO_NETWORK
            self.gap_end_ns = now_ns
        elif now_ns >= self.gap_end_ns + REJOIN_NS:
            self.gap = None
        elif self.gap in (Gap.NO_NETWORK, Gap.OTHER_NETWORK):
            self.gap = Gap.HAS_RETURNED
