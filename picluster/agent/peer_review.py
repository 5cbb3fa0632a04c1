"""Draws the consequences from what the peers' heartbeats say, and from their silence."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.agent.interface_choice import AddressInterfaces
from picluster.agent.messenger import Messenger
from picluster.agent.network_checks import NetworkChecks
from picluster.agent.service_publisher import ServicePublisher
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration, Inventory
from picluster.failover.effects import Effect
from picluster.failover.member import Member

PRESENCE_EVENTS = (EventKind.PEER_UP, EventKind.PEER_DOWN, EventKind.PEER_MOVED)
PEER_REVIEW_NS = 1_000_000_000
"""How often the peers are reviewed if none has come, gone, or reported anything new."""


class QuorumWatch:
    """Remembers whether this node hears a quorum, so that each change becomes one event."""

    def __init__(self) -> None:
        self._has_quorum: bool | None = None
        """Whether a quorum was heard last time; None while it is too early to tell."""

    def detect_change(self, configuration: Configuration, voters: Collection[str], *, arriving: bool) -> Event | None:
        """Return an event if the quorum was lost or gained since the last call, or is judged for the first time; else None.

        `voters` are those that are heard. While this node is `arriving`, it may not have heard all of them yet, so a missing
        quorum is not reported.
        """
        has_quorum = configuration.has_quorum(voters)
        if has_quorum == self._has_quorum or (arriving and not has_quorum):
            return None
        self._has_quorum = has_quorum  # the first time either is news
        count = f"{len(voters)} of {len(configuration.voters)} voters responding, {configuration.majority} needed"
        if has_quorum:
            return Event(EventKind.QUORUM_REGAINED, Severity.INFO, f"quorum: {count}")
        return Event(EventKind.QUORUM_LOST, Severity.BAD, f"no quorum: {count}")


class PeerReview:
    def __init__(
        self,
        started_ns: int,
        member: Member,
        messenger: Messenger,
        leases: ServiceLeases,
        publisher: ServicePublisher,
        placement: AddressInterfaces,
        network: NetworkChecks,
        carry_out: Callable[[Sequence[Effect]], None],
        emit: Callable[[Event], None],
    ) -> None:
        self._started_ns = started_ns
        self._member = member
        self._messenger = messenger
        self._leases = leases
        self._publisher = publisher
        self._placement = placement
        self._network = network
        self._carry_out = carry_out
        self._emit = emit
        self._quorum = QuorumWatch()
        self.due_ns = 0
        """When the peers are reviewed next, even if nothing is new."""

    def review_peers(self, now_ns: int, inventory: Inventory) -> None:
        """Pass the peers' present state to the failover rules, which rank the candidates by it, and emit events for
        changes."""
        self.due_ns = now_ns + PEER_REVIEW_NS
        self._carry_out(self._member.handle_peer_epoch(now_ns, self._messenger.recovered_epoch))
        held = [held.address for held in self._member.report_leases(now_ns)]
        for event in self._messenger.take_new_events(now_ns, [*held, *self._member.find_other_holders(now_ns)]):
            if event.kind not in PRESENCE_EVENTS or event.node in inventory.node_names:  # observers come and go
                self._emit(event)
            if event.kind is EventKind.PEER_UP:
                self._publisher.due_ns = now_ns  # the peer may have missed an order to stop a service
        self._messenger.has_news = False
        self._carry_out(self._member.update_peers(now_ns, self._messenger.build_peer_views(now_ns)))
        held_elsewhere = (
            {floating.name for floating in self._placement.floating_addresses}
            if self._member.superseded
            else self._member.held_by_peers
        )
        self._leases.kill_paused_services(held_elsewhere)
        arriving = now_ns - self._started_ns < self._messenger.silent_ns
        change = self._quorum.detect_change(
            inventory.configuration, self._messenger.list_live_voters(now_ns), arriving=arriving
        )
        if change is not None:
            self._emit(change)
        self._network.check_reachability(now_ns, self._placement.floating_addresses)
        self._network.check_packet_loss(now_ns, inventory)
