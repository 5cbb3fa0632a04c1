"""Sends and receives a node's sealed datagrams, and keeps a link to every peer. Agents and observers use it alike.

A datagram that is rejected is counted by kind, changes nothing and is never answered. Epochs of a recovery are the
exception: a node that was given up has to learn that, also if it has left the inventory, or another board has its name.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from random import Random

from picluster import __version__
from picluster.agent.observation.peer_events import PeerEvents
from picluster.core.conditions.previous_release import parse_node_note
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import ALL_DESCRIPTORS, Datagrams
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.events import Event
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.local_network import DiscoveredAgent
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import (
    Bundle,
    Claim,
    DataReports,
    Envelope,
    Fragment,
    Grant,
    Hearing,
    Heartbeat,
    HeldAddresses,
    Message,
    Probe,
    Services,
)
from picluster.discovery.sightings import SightingTable
from picluster.errors import WireError
from picluster.failover.configuration_step import supersedes
from picluster.failover.membership.path_choice import Networks
from picluster.failover.membership.peer_link import PeerLink, silent_after_ns
from picluster.failover.wire import Codec, Keyring, WireFault
from picluster.failover.wire.body import MOST_BUNDLED
from picluster.failover.wire.fragments import Reassembly, split_into_fragments
from picluster.failover.wire.heartbeat import is_crowded

OBSERVER_HINTS = 3
"""Endpoints that are tried for one dashboard: each costs a datagram a heartbeat, and anybody may say that it is one."""
MOST_HEARINGS = 12
"""The most link statistics in one heartbeat, besides that of its receiver. So neither its length nor the time to write and
read it grows with the number of nodes. It exceeds the number of voters, so that other nodes have a chance."""


ADVICE = {
    WireFault.OTHER_KEY: "signed with a different key: compare the key file here with those of the nodes",
    WireFault.VERSION: "in a different format version: upgrade this program or the node, whichever is older",
}
"""What to look for where a node is never heard, by what is wrong with the datagrams that come."""


@frozen_dataclass
class Identity:
    """The sender of datagrams: a node in one incarnation."""

    node: str
    role: Role
    incarnation: int


class Messenger:
    """The sealed datagrams of one incarnation of one node."""

    def __init__(
        self, identity: Identity, inventory: Inventory, keyring: Keyring, datagrams: Datagrams, chance: Random
    ) -> None:
        self.identity = identity
        self.counters: Counter[str] = Counter()
        """The number of rejected datagrams, by kind."""
        self.links: dict[str, PeerLink] = {}
        self.inventory = inventory
        self.has_news = False
        """Whether a peer has reported something new; the caller that acts on it resets this."""
        self.recovered_epoch = 0
        """The epoch of a recovery that this node has missed; 0 if it has heard of none."""
        self._datagrams = datagrams
        self._chance = chance
        self._sightings = SightingTable(inventory.cluster, identity.node, inventory.node_names)
        self._events = PeerEvents(self._sightings)
        self._fragments: dict[str, Reassembly] = {}
        self.use_inventory(0, inventory, keyring)

    @property
    def silent_ns(self) -> int:
        """How long a peer may be unheard before it counts as silent."""
        return silent_after_ns(self.inventory.heartbeat_ns)

    def use_inventory(self, now_ns: int, inventory: Inventory, keyring: Keyring) -> None:
        """Use this inventory's peers and these keys from now on. Links to remaining peers and to observers are kept."""
        observers = {name: link for name, link in self.links.items() if self.inventory.node(name) is None}
        previous_links = self.links
        self.links = {}
        self.inventory = inventory
        self._codec = Codec(inventory.cluster, keyring)
        self._sightings.set_nodes(inventory.node_names)
        for node in inventory.nodes:
            if node.name != self.identity.node:
                link = previous_links.get(node.name) or PeerLink(node.name, None, self.silent_ns, self._chance)
                link.configured = Endpoint(str(node.address), node.port) if node.address else None
                self.links[node.name] = link
        self.links |= {name: link for name, link in observers.items() if inventory.node(name) is None}
        self._fragments = {name: fragments for name, fragments in self._fragments.items() if name in self.links}
        for name in previous_links.keys() - self.links.keys():
            self._events.forget_peer(name)
        self._floating_hosts = frozenset(str(floating.address) for floating in inventory.configuration.addresses)
        for name, link in self.links.items():
            link.silent_ns = self.silent_ns
            link.exclude_hosts(self._floating_hosts)
            self._update_endpoint_hints(now_ns, name)

    # ── sending ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def send(self, now_ns: int, to: str, message: Message) -> None:
        """Seal a message and send it to the named peer. Does nothing if the peer or its endpoint is unknown."""
        link = self.links.get(to)
        if link is None:
            return
        # Heartbeats look for a peer that has fallen silent; other messages go to its last endpoint.
        targets = link.choose_endpoints(now_ns, search=isinstance(message, Heartbeat))
        if not targets:
            return
        identity = self.identity
        envelope = Envelope(identity.node, identity.incarnation, to, link.next_sequence(now_ns), link.echo, message)
        datagram = self._codec.encode(envelope)
        for endpoint in targets:
            self._datagrams.send(endpoint, datagram)

    def send_together(self, now_ns: int, to: str, messages: Sequence[Claim | Grant]) -> None:
        """Send the messages in as few datagrams as possible."""
        for first in range(0, len(messages), MOST_BUNDLED):
            part = tuple(messages[first : first + MOST_BUNDLED])
            self.send(now_ns, to, Bundle(part) if len(part) > 1 else part[0])

    def review_paths(self, now_ns: int, peers: Iterable[str], networks: Networks) -> None:
        """Probe for better paths to these nodes, which are about to get a heartbeat. Of two nodes only the first by name
        does, so that they cannot disagree."""
        for link in (self.links[peer] for peer in peers if peer in self.links and peer > self.identity.node):
            heartbeat = link.heartbeat
            if heartbeat and heartbeat.role is not Role.OBSERVER:
                for target, probe in link.review_path(now_ns, networks).items() if link.is_heard(now_ns) else ():
                    self._send_unsequenced(target, link.peer, probe)

    def _send_unsequenced(self, endpoint: Endpoint, to: str, message: Message) -> None:
        identity = self.identity
        self._datagrams.send(endpoint, self._codec.encode(Envelope(identity.node, identity.incarnation, to, 1, 0, message)))

    def send_heartbeats(self, now_ns: int, heartbeat: Heartbeat, peers: Iterable[str]) -> None:
        """Send the heartbeat to each of these peers, with that peer's challenge and statistics on how this node hears
        it."""
        common_hearings = self._choose_hearings(now_ns)
        covered_nodes = {hearing.node for hearing in common_hearings}
        has_too_many = is_crowded(replace(heartbeat, hearings=common_hearings))
        held_fragments = split_into_fragments(HeldAddresses(heartbeat.uptime_us, heartbeat.holds)) if has_too_many else []
        for link in (self.links[peer] for peer in peers if peer in self.links):
            peer_hearing = None if link.peer in covered_nodes else link.make_hearing(now_ns)
            hearings = common_hearings if peer_hearing is None else (peer_hearing, *common_hearings)
            message = replace(heartbeat, challenge=link.challenge, hearings=hearings)
            if held_fragments and link.version:
                message = replace(message, holds=(), are_holds_apart=True)
                for fragment in held_fragments:
                    self.send(now_ns, link.peer, fragment)
            self.send(now_ns, link.peer, message)

    def send_services(self, now_ns: int, services: Services) -> None:
        """Send the summary of this node's services to all peers that were ever heard. A silent one may still hear it."""
        self._send_report(now_ns, services, [name for name, link in self.links.items() if link.heartbeat])

    def send_data_reports(self, now_ns: int, reports: DataReports) -> None:
        self._send_report(now_ns, reports, self.get_live_heartbeats(now_ns))

    def _send_report(self, now_ns: int, report: Services | DataReports, peers: Collection[str]) -> None:
        fragments = split_into_fragments(report) if peers else []
        for name in peers:
            for fragment in fragments:
                self.send(now_ns, name, fragment)

    def list_hearings(self, now_ns: int) -> tuple[Hearing, ...]:
        """Return the statistics, such as loss and age, on how this node receives each of its peers."""
        return self._collect_hearings(now_ns, self.links)

    def _choose_hearings(self, now_ns: int) -> tuple[Hearing, ...]:
        """Return the link statistics for one heartbeat: those of all voters, and of as many other peers as there is room
        for.

        From the voters' statistics others tell whether this node hears a majority. The rest are picked at random: any
        regular step might leave the same ones out for ever.
        """
        voters = [voter for voter in self.inventory.configuration.voters if voter in self.links]
        others = [name for name in self.links if name not in voters]
        room = MOST_HEARINGS - len(voters)
        if room < len(others):
            first = self._chance.randrange(len(others))
            others = [others[(first + offset) % len(others)] for offset in range(room)]
        return self._collect_hearings(now_ns, (*voters, *others))

    def _collect_hearings(self, now_ns: int, names: Iterable[str]) -> tuple[Hearing, ...]:
        hearings = (self.links[name].make_hearing(now_ns) for name in names)
        return tuple(hearing for hearing in hearings if hearing is not None)

    # ── receiving ───────────────────────────────────────────────────────────────────────────────────────────────────

    def receive(self, now_ns: int, readable: Collection[int] = ALL_DESCRIPTORS) -> Iterator[Envelope]:
        """Yield the valid messages that wait at the `readable` descriptors, update the links, and count rejected
        datagrams."""
        for source, datagram in self._datagrams.receive(readable):
            try:
                envelope = _convert_note(self._codec.decode(datagram))
            except WireError as error:
                self.counters[error.kind] += 1
                continue
            fault = self._accept_envelope(now_ns, source, envelope)
            if isinstance(envelope.message, Heartbeat) and Role.OBSERVER not in (envelope.message.role, self.identity.role):
                self._detect_missed_recovery(source, envelope, envelope.message, is_believed=not fault)
            if fault:
                self.counters[fault] += 1
            elif isinstance(envelope.message, Fragment):
                yield from self._add_fragment(now_ns, envelope, envelope.message)
            elif not isinstance(envelope.message, Probe):
                yield envelope

    def _add_fragment(self, now_ns: int, envelope: Envelope, fragment: Fragment) -> Iterator[Envelope]:
        """Store a fragment of a peer's report. If that completes the report, keep it on the peer's link and yield it."""
        link = self.links[envelope.sender]
        try:
            report = self._fragments.setdefault(link.peer, Reassembly()).add(envelope, fragment)
        except WireError as error:
            self.counters[error.kind] += 1
            return
        if isinstance(report, HeldAddresses):
            link.held_addresses = report
        elif isinstance(report, Services):
            self.has_news = self.has_news or report.unable != link.reported_unable
            link.services = report
        elif report is not None:
            link.data = report
            link.data_ns = now_ns
        if report is not None:
            yield replace(envelope, message=report)

    def _detect_missed_recovery(
        self, source: Endpoint, envelope: Envelope, heartbeat: Heartbeat, *, is_believed: bool
    ) -> None:
        """Compare a heartbeat's epoch with this node's: note a recovery that this node missed, or tell nodes that missed
        one.

        The seal is proof enough: a recovery is never undone, so a replay tells the truth as well. `is_believed` says whether
        the datagram was accepted. If not, an outdated sender gets a bare heartbeat with this epoch.
        """
        identity = self.identity
        epoch = self.inventory.configuration.epoch
        if supersedes(heartbeat.epoch, epoch) and not self.recovered_epoch:
            self.recovered_epoch = heartbeat.epoch
            self.has_news = True
        elif supersedes(epoch, heartbeat.epoch) and not is_believed:
            bare_heartbeat = Heartbeat(identity.role, epoch, False, False, False, 0, __version__, 0)
            self._send_unsequenced(source, envelope.sender, bare_heartbeat)

    def record_sightings(self, now_ns: int, sightings: Iterable[DiscoveredAgent]) -> None:
        """Record the agents that mDNS has found: pass their endpoints to the links, and add links to new observers."""
        for sighting in sightings:
            self._sightings.observe(sighting, now_ns)
            self._update_endpoint_hints(now_ns, sighting.node)
            if sighting.role is Role.OBSERVER and self.identity.role is not Role.OBSERVER:
                self._link_observers(now_ns)

    def _update_endpoint_hints(self, now_ns: int, name: str) -> None:
        """Give the link to a node of the inventory the endpoints at which mDNS has recently seen that node."""
        link = self.links.get(name)
        if link is not None and self.inventory.node(name) is not None:
            link.set_endpoint_hints(self._sightings.endpoint_hints(name, now_ns))

    def list_announced_hosts(self, now_ns: int, name: str) -> set[str]:
        """Return the addresses that the node announces by mDNS, also those that float by this node's inventory."""
        return {hint.host for hint in self._sightings.endpoint_hints(name, now_ns)}

    def _link_observers(self, now_ns: int) -> None:
        """Keep a link to each observer that mDNS has found, so that it gets heartbeats. What observers send has no effect.

        Observers that newer sightings have displaced are dropped at once, so that a flood of invented ones cannot pile up
        until the next review.
        """
        for observer in self._sightings.observers(now_ns):
            if self.inventory.node(observer.node) is None:
                link = self.links.setdefault(observer.node, PeerLink(observer.node, None, self.silent_ns, self._chance))
                link.exclude_hosts(self._floating_hosts)
                link.set_endpoint_hints(observer.endpoints[:OBSERVER_HINTS])
        self._forget_observers(now_ns)

    def _accept_envelope(self, now_ns: int, source: Endpoint, envelope: Envelope) -> str:
        """Check a decoded datagram and update its sender's link. Returns why it is rejected, or an empty string."""
        if envelope.sender == self.identity.node:
            return "own-name"
        if envelope.receiver != self.identity.node:
            return "misdirected"
        link = self.links.get(envelope.sender)
        if link is None:
            return "stranger"
        if isinstance(envelope.message, Probe):
            if answer := link.receive_probe(source, envelope.incarnation, envelope.message):
                self._send_unsequenced(source, link.peer, answer)
            return ""
        previous_heartbeat = link.heartbeat
        unable = link.reported_unable
        previous_endpoint = link.endpoint
        fault = link.accept(now_ns, source, envelope)
        if link.reported_unable != unable or (link.endpoint is not previous_endpoint and link.endpoint != previous_endpoint):
            self.has_news = True
        if not fault and link.heartbeat is not None and link.heartbeat is not previous_heartbeat:
            self._process_heartbeat(now_ns, link, previous_heartbeat, link.heartbeat)
        return fault

    def _process_heartbeat(self, now_ns: int, link: PeerLink, before: Heartbeat | None, heartbeat: Heartbeat) -> None:
        """Record from a peer's new heartbeat how it hears this node, and flag news if it differs notably from the one
        before."""
        for hearing in heartbeat.hearings:
            if hearing.node == self.identity.node:
                link.update_link_quality(now_ns, hearing)
        if before is None or _is_news(before, heartbeat):
            self.has_news = True

    # ── judging ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def build_peer_views(self, now_ns: int) -> dict[str, PeerView]:
        """Return the state of each live peer in the form that the failover rules use, by name."""
        views = {name: link.make_peer_view(now_ns) for name, link in self.links.items()}
        return {name: view for name, view in views.items() if view is not None}

    def get_live_heartbeats(self, now_ns: int) -> dict[str, Heartbeat]:
        """Return the latest heartbeat of each peer that is not silent, by name."""
        latest = {name: link.heartbeat for name, link in self.links.items() if link.is_heard(now_ns)}
        return {name: heartbeat for name, heartbeat in latest.items() if heartbeat is not None}

    def list_live_peers(self, now_ns: int) -> frozenset[str]:
        return frozenset(name for name, link in self.links.items() if link.is_heard(now_ns))

    def is_unchanged(self, now_ns: int) -> bool:
        """Return whether the same peers are live as when events were last collected, and no address was vacant then."""
        return self._events.is_unchanged(now_ns, self.links)

    def list_live_voters(self, now_ns: int) -> tuple[str, ...]:
        """Return the names of the voters that are not silent, including this node if it votes."""
        live_nodes = self.list_live_peers(now_ns) | {self.identity.node}
        return tuple(voter for voter in self.inventory.configuration.voters if voter in live_nodes)

    def list_notices(self, now_ns: int) -> Iterator[Reason | str]:
        """Yield notices for users on unreadable datagrams, nodes that the inventory lacks, and other clusters.

        A wrong key looks like silence, so unreadable datagrams are mentioned while a node is missing. An unknown node is
        mostly one that the inventory forgot, or spells differently.
        """
        if not self.list_live_peers(now_ns).issuperset(set(self.inventory.node_names) - {self.identity.node}):
            for fault, advice in ADVICE.items():
                if self.counters[fault]:
                    yield make_reason(Code.DATAGRAMS_DROPPED, self.counters[fault], advice)
        for name in self._sightings.find_unknown_nodes(now_ns):
            yield f"{name} claims to belong to this cluster, but is not in the inventory"
        for name in self._sightings.other_clusters(now_ns):
            yield f"another cluster, {name}, is on this network"

    def take_new_events(self, now_ns: int, held: Collection[str] = ()) -> list[Event]:
        """Return the events about peers and their addresses since the last call, and drop outdated hints and observers.

        `held` are addresses that are known to have a holder, such as those of this node.
        """
        present = self.list_live_peers(now_ns)
        configuration = self.inventory.configuration
        has_quorum = configuration.has_quorum(self.list_live_voters(now_ns))
        events = self._events.collect_events(now_ns, self.links, present, configuration, held, has_quorum=has_quorum)
        for name in self.links.keys() - present:
            self._update_endpoint_hints(now_ns, name)  # what mDNS said is forgotten after a while
        self._forget_observers(now_ns)
        return events

    def _forget_observers(self, now_ns: int) -> None:
        """Drop the links to observers that are neither announced nor heard, without an event: a closed dashboard is no
        failure."""
        announced = {sighting.node for sighting in self._sightings.observers(now_ns)}
        for name, link in list(self.links.items()):
            if self.inventory.node(name) is None and name not in announced and not link.is_heard(now_ns):
                del self.links[name]
                self._events.forget_peer(name)
                self._fragments.pop(name, None)


def _convert_note(envelope: Envelope) -> Envelope:
    """Return the envelope with reasons in place of its heartbeat's note, if it has one."""
    message = envelope.message
    if isinstance(message, Heartbeat) and message.note:
        return replace(envelope, message=replace(message, note="", reasons=parse_node_note(message.note)))
    return envelope


def _is_news(before: Heartbeat, heartbeat: Heartbeat) -> bool:
    """Return whether a peer's addresses, fitness, standby, leaving or reasons have changed between its two heartbeats.

    Such a change affects the order among candidates, or has to be reported.
    """
    held_before_us = {held.address: held.held_for_us for held in before.holds}
    return (
        held_before_us.keys() != {held.address for held in heartbeat.holds}
        or any(held.held_for_us < held_before_us[held.address] for held in heartbeat.holds)
        or (before.fit, before.standby, before.leaving, before.reasons)
        != (heartbeat.fit, heartbeat.standby, heartbeat.leaving, heartbeat.reasons)
    )
