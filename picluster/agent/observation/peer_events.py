"""Decides which changes among the peers become events: who came or left, and who holds which address. Pure."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping

from picluster.core.conditions.reasons import describe_reasons
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration, Role
from picluster.core.texts.amounts import format_duration
from picluster.discovery.sightings import SightingTable
from picluster.failover.membership.peer_link import PeerLink

TWIN_PAUSE_NS = 60_000_000_000
"""How long two machines under one name are not reported again."""
VACANT_NS = 10_000_000_000
"""How long an address may be without a holder before that is reported: longer than a takeover, or a cluster's start."""


class PeerEvents:
    """Compares the links to the peers with their state at the last call of `collect_events`."""

    def __init__(self, sightings: SightingTable) -> None:
        self._sightings = sightings
        self._present: set[str] = set()
        self._endpoints: dict[str, Endpoint] = {}
        self._twin_reported_ns: dict[str, int] = {}
        self._held_for_us: dict[tuple[str, str], int] = {}
        """How long a holder has had an address according to its latest heartbeat, by holder and address."""
        self._vacant_since_ns: dict[str, float] = {}
        """The time since which each vacant address has had no holder; infinity once that was reported."""

    def is_unchanged(self, now_ns: int, links: Mapping[str, PeerLink]) -> bool:
        """Return whether the same peers are live as when events were last collected, and no address was vacant then."""
        return not self._vacant_since_ns and all(
            link.is_heard(now_ns) == (name in self._present) for name, link in links.items()
        )

    def collect_events(
        self,
        now_ns: int,
        links: Mapping[str, PeerLink],
        present: frozenset[str],
        configuration: Configuration,
        held_here: Collection[str],
        *,
        has_quorum: bool,
    ) -> list[Event]:
        """Return the events since the last call: peers that came, left, moved or exist twice, and taken or vacant addresses.
        Vacancies are reported only with a quorum.

        `present` are the live peers. The addresses in `held_here` have a holder even if no peer's heartbeat says so. If
        `has_quorum` is false, the running vacancies are forgotten.
        """
        events = [self._report_arrival(name, links[name]) for name in sorted(present - self._present)]
        events += [self._report_departure(now_ns, name, links.get(name)) for name in sorted(self._present - present)]
        events += self._report_takeovers(now_ns, links, present)
        if has_quorum:
            events += self._report_vacancies(now_ns, links, configuration, held_here)
        else:
            self._vacant_since_ns.clear()  # a node on the other side of a partition may hold the address
        events += self._report_endpoint_changes(links, present)
        events += self._report_duplicate_names(now_ns, links)
        self._present = set(present)
        return events

    def forget_peer(self, name: str) -> None:
        """Forget that the peer was present, so that its absence causes no event."""
        self._present.discard(name)
        self._endpoints.pop(name, None)
        self._twin_reported_ns.pop(name, None)

    def _report_arrival(self, name: str, link: PeerLink) -> Event:
        self._endpoints[name] = link.endpoint or Endpoint("", 0)
        return Event(EventKind.PEER_UP, Severity.INFO, f"{name} is online at {link.endpoint}", node=name)

    def _report_departure(self, now_ns: int, name: str, link: PeerLink | None) -> Event:
        """Return the event for a peer that has left in order or has fallen silent."""
        if link is None or link.has_left or self._is_observer(link):
            return Event(EventKind.PEER_DOWN, Severity.INFO, f"{name} has left", node=name, reason="left")
        silent_s = (now_ns - (link.heard_ns or now_ns)) / 1e9
        text = f"{name} has been silent for {silent_s:.1f} s"
        return Event(EventKind.PEER_DOWN, Severity.BAD, text, node=name, reason="silent", ago_ms=silent_s * 1e3)

    def _report_takeovers(self, now_ns: int, links: Mapping[str, PeerLink], present: frozenset[str]) -> Iterator[Event]:
        """Yield an event for each address that a peer has taken since the last call.

        Journals are kept in memory, and a holder that loses power loses its own. So every node logs who holds what, and
        since when: one node that stays up has the whole history of an address.
        """
        previous_us = self._held_for_us
        self._held_for_us = {}
        for name in sorted(present):
            link = links[name]
            for held in link.heartbeat.holds if link.heartbeat else ():
                self._held_for_us[name, held.address] = held.held_for_us
                if held.held_for_us >= previous_us.get((name, held.address), math.inf):
                    continue
                ago_ms = (now_ns - link.heartbeat_ns) / 1e6 + held.held_for_us / 1e3
                origin = f"taken from {held.previous} ({held.cause.value})" if held.previous else "as its first holder"
                yield Event(
                    EventKind.HELD,
                    Severity.INFO,
                    f"{held.address} is held by {name} for {format_duration(ago_ms / 1e3)}, {origin}",
                    held.address,
                    name,
                    held.cause.value,
                    held.outage_us / 1e3,
                    ago_ms,
                    held.previous,
                )

    def _report_vacancies(
        self, now_ns: int, links: Mapping[str, PeerLink], configuration: Configuration, held_here: Collection[str]
    ) -> Iterator[Event]:
        """Yield an event, once, for each address that has had no holder for `VACANT_NS`.

        An address has a holder if it is in `held_here` or `_report_takeovers` last saw a peer hold it; that resets its
        timer.
        """
        held = {*held_here, *(address for _, address in self._held_for_us)}
        previous_ns = self._vacant_since_ns
        self._vacant_since_ns = {}
        for name in (floating.name for floating in configuration.addresses if floating.name not in held):
            since_ns = previous_ns.get(name, now_ns)
            self._vacant_since_ns[name] = since_ns
            if now_ns - since_ns >= VACANT_NS:
                self._vacant_since_ns[name] = math.inf
                cause = self._explain_vacancy(now_ns, links, configuration, name)
                text = f"{name} has had no holder for {(now_ns - since_ns) / 1e9:.0f} s: {cause}"
                yield Event(EventKind.VACANT, Severity.BAD, text, name, ago_ms=(now_ns - since_ns) / 1e6)

    def _explain_vacancy(
        self, now_ns: int, links: Mapping[str, PeerLink], configuration: Configuration, address: str
    ) -> str:
        """Return why the other candidates do not take the address. This node has events of its own for that."""
        floating = configuration.find_address(address)
        heartbeats = {
            name: link.heartbeat for name, link in links.items() if link.is_heard(now_ns) and link.heartbeat is not None
        }
        causes = []
        for name in (name for name in (floating.candidate_names if floating else ()) if name in links):
            if name not in heartbeats or heartbeats[name].leaving:
                causes.append(f"{name} is offline")
            elif heartbeats[name].standby:
                causes.append(f"{name} is on standby")
            elif not heartbeats[name].fit or address in heartbeats[name].unable:
                causes.append(f"{name} is unfit ({describe_reasons(heartbeats[name].reasons)})")
        return ", ".join(causes) or "no candidate has taken it. See why: picluster doctor"

    def _report_endpoint_changes(self, links: Mapping[str, PeerLink], present: frozenset[str]) -> Iterator[Event]:
        """Yield an event for each live peer whose IP address or port has changed."""
        for name in sorted(present & self._present):
            endpoint = links[name].endpoint
            previous = self._endpoints.get(name)
            if endpoint is not None and previous is not None and endpoint != previous:
                self._endpoints[name] = endpoint
                yield Event(EventKind.PEER_MOVED, Severity.INFO, f"{name} is now at {endpoint} (was {previous})", node=name)

    def _report_duplicate_names(self, now_ns: int, links: Mapping[str, PeerLink]) -> Iterator[Event]:
        """Yield an event for each node name that two machines use, at most once a minute.

        A link proves it when both have sent datagrams. mDNS hints at it when only one of them gets through.
        """
        proved = {name for name, link in links.items() if link.twin_ns is not None}
        recent = {name for name in proved if now_ns - (links[name].twin_ns or 0) < TWIN_PAUSE_NS}
        for name in sorted(recent | set(self._sightings.find_duplicate_nodes(now_ns))):
            reported_ns = self._twin_reported_ns.get(name)
            if reported_ns is None or now_ns - reported_ns >= TWIN_PAUSE_NS:
                self._twin_reported_ns[name] = now_ns
                verb = "run" if name in recent else "seem to run"
                text = f"two machines {verb} under the name {name}. Was a card copied? Rename one of them"
                yield Event(EventKind.TWIN, Severity.BAD, text, node=name)

    def _is_observer(self, link: PeerLink) -> bool:
        return link.heartbeat is not None and link.heartbeat.role is Role.OBSERVER
