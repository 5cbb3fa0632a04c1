"""The agent: one turn of its loop joins the pure parts to the ports.

    datagrams ──▶ messenger ──▶ heartbeats ──▶ links ──▶ views ─┐
                      │                                         ▼
                      └──claims, grants, refusals, releases──▶ member ──effects, in order──▶ address keeper, messenger, log

It never blocks, and nothing on its fast path touches the card. `picluster.agent.entry` gives it its ports.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from random import Random

from picluster import __version__
from picluster.agent.configuration import AgentConfiguration, Mode
from picluster.agent.effect_runner import EffectRunner
from picluster.agent.granted_terms import GrantedTerms
from picluster.agent.handover_checks import HandoverChecks
from picluster.agent.heartbeat_schedule import PEERS_PER_TURN, Greetings, HeartbeatSchedule
from picluster.agent.hosting.dead_connections import DeadConnections
from picluster.agent.hosting.local_data import LocalData
from picluster.agent.hosting.paused_services import LateRenewals, find_pausable
from picluster.agent.hosting.services import LocalServices
from picluster.agent.hosting.waiting_clients import WaitingClients
from picluster.agent.interface_choice import AddressInterfaces
from picluster.agent.latency_probe import LatencyMeter, Listener
from picluster.agent.local_status import LocalStatus
from picluster.agent.messenger import Identity, Messenger
from picluster.agent.network_checks import NetworkChecks
from picluster.agent.observation.last_takeovers import LastTakeovers
from picluster.agent.observation.snapshot_builder import (
    PeerReport,
    build_single_node_view,
    collect_peer_reports,
    take_snapshot,
)
from picluster.agent.peer_review import PeerReview
from picluster.agent.service_publisher import ServicePublisher
from picluster.agent.silent_holders import SilentHolders
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import (
    ALL_DESCRIPTORS,
    AddressKeeper,
    AddressRemoved,
    Beacon,
    BootRecord,
    Clock,
    Datagrams,
    Executor,
    ForeignClaim,
    GateRestored,
    GatewayAnswered,
    Observation,
    OrderCard,
    StopLocks,
    TcpClients,
)
from picluster.core.local_names import LocalNames, drop_overruled_names
from picluster.core.model.events import Event, EventKind, LoggedEvent, Severity
from picluster.core.model.inventory import FloatingAddress, Role
from picluster.core.model.messages import (
    Bundle,
    Connected,
    DataReports,
    Fragment,
    Heartbeat,
    HeldAddresses,
    Probe,
    Services,
)
from picluster.core.model.snapshot import ClusterSnapshot, EventView, NodeView
from picluster.errors import KernelError, TransitionError
from picluster.failover.effects import Effect
from picluster.failover.former_owner import excuse_former_owner
from picluster.failover.member import Member

EVENTS_KEPT = 200
URGENT_EVENTS = (EventKind.TOOK, EventKind.LOST, EventKind.RELEASED, EventKind.STAYED)
"""The events after which peers get a heartbeat soon, and not at the regular time."""


@frozen_dataclass
class Ports:
    """The interfaces through which the agent reaches the operating system, the network and the executor."""

    clock: Clock
    datagrams: Datagrams
    beacon: Beacon
    keeper: AddressKeeper
    boot: BootRecord
    executor: Executor
    clients: TcpClients
    orders: OrderCard | None = None
    stop_locks: StopLocks | None = None


class Agent:
    """One run of the daemon on one node.

    Call `start`, and then `turn` whenever a descriptor is readable or `deadline_ns` has come. To end it, call `stop`, keep
    calling `turn` until it has `finished`, and call `close`.
    """

    _names: dict[str, str]
    """The names in `.local` that the beacon claims, each with its address."""

    def __init__(
        self,
        settings: AgentConfiguration,
        ports: Ports,
        identity: Identity,
        chance: Random,
        log: Callable[[Event], LoggedEvent],
    ) -> None:
        self.settings = settings
        self.ports = ports
        self.inventory = settings.inventory
        self.events: deque[LoggedEvent] = deque(maxlen=EVENTS_KEPT)
        self.listeners: list[Callable[[LoggedEvent], None]] = []
        """Functions that are called with every event as it happens."""
        self.on_service_change: Callable[[], None] = lambda: None
        """Called when the state of a service on this node may have changed."""
        self.messenger = Messenger(identity, settings.inventory, settings.keyring, ports.datagrams, chance)
        self._log = log
        self._started_ns = ports.clock.now_ns()
        self._heartbeats = HeartbeatSchedule(self._started_ns)
        self._datagram_descriptors = ports.datagrams.filenos()
        self._is_stopping = False
        self._pending_settings: AgentConfiguration | None = None
        """Reloaded settings, which come into force when the services that they no longer have are stopped."""
        self._late_renewals = LateRenewals(self._started_ns)
        self._terms = GrantedTerms(ports.boot, self.emit)
        self.services = LocalServices(
            ports.executor, ports.boot, identity.node, settings.inventory, card=ports.orders, locks=ports.stop_locks
        )
        self.data = LocalData()
        self._last_takeovers = LastTakeovers()
        self._greetings = Greetings(self.messenger)
        self.local_status = LocalStatus()
        self.placement = AddressInterfaces(identity.node, settings.inventory, ports.keeper)
        self.member = self._create_member(identity, chance)
        self._handover_checks = HandoverChecks(self.member, self.services.leases, lambda: self.build_snapshot(""))
        self.cancelled_handovers = self._handover_checks.cancel_reasons
        """The reason why the last handover was cancelled, by address."""
        self._effects = self._create_effect_runner(ports)
        self._carry_out = self._effects.run
        self._network = NetworkChecks(ports.clock, ports.keeper, self.messenger, self.member, self._carry_out, self.emit)
        self._silent_holders = SilentHolders(self.messenger, self.member, self.services.orders.maintenance.is_in_maintenance)
        self.latency_meter = LatencyMeter(ports.clock, self.messenger, self.member)
        self._connections = DeadConnections(ports.clients, self.messenger, self.member, self.placement)
        self._waiting_clients = WaitingClients(ports.clients, self.services.reporter, self.placement)
        self.services.on_first_answer = self._waiting_clients.let_in
        self.services.orders.before_restart = self._waiting_clients.update_queues
        self._publisher = ServicePublisher(
            self.services,
            self.data,
            self.member,
            self.messenger,
            self._waiting_clients,
            self._late_renewals,
            self._carry_out,
            self.emit,
            lambda: self.on_service_change(),  # noqa: PLW0108  it is replaced later
        )
        self._peer_review = PeerReview(
            self._started_ns,
            self.member,
            self.messenger,
            self.services.leases,
            self._publisher,
            self.placement,
            self._network,
            self._carry_out,
            self.emit,
        )
        self._use_settings(self._started_ns, settings)

    def _create_effect_runner(self, ports: Ports) -> EffectRunner:
        return EffectRunner(
            ports.clock,
            ports.keeper,
            self.member,
            self.messenger,
            self.services.leases,
            self.placement,
            self._terms,
            self.emit,
            lambda address, successor: self._handover_checks.find_obstacle(self.inventory, address, successor),
            lambda floating: self._connections.share_before_release(ports.clock.now_ns(), floating),
        )

    def _create_member(self, identity: Identity, chance: Random) -> Member:
        """Remove the addresses that an earlier run left on this machine, and create this node's failover state.

        That happens before the first datagram is sent. The new member respects the lease terms that earlier runs recorded.
        """
        ports = self.ports
        configuration = self.inventory.configuration
        self.placement.clear_addresses()
        now_ns = ports.clock.now_ns()
        remembered = dict(self._terms.restore_terms(configuration, now_ns))
        shared_term = remembered.pop("")
        return Member(
            identity.node,
            identity.incarnation,
            configuration,
            now_ns=now_ns,
            votes_from_ns=shared_term.votes_from_ns,
            remembered_term_us=shared_term.term_us,
            chance=chance,
            remembered=remembered,
        )

    def start(self) -> None:
        identity = self.messenger.identity
        text = f"{identity.node} started in cluster {self.inventory.cluster}, epoch {self.inventory.configuration.epoch}"
        self.emit(Event(EventKind.STARTED, Severity.INFO, text, node=identity.node))
        if self.ports.boot.standby():
            self.set_standby(True)
        missing_rights = self.ports.keeper.describe_inability()
        if missing_rights and any(
            floating.priority_of(identity.node) for floating in self.inventory.configuration.addresses
        ):
            self._carry_out(self.member.set_problem(self.ports.clock.now_ns(), "rights", missing_rights))
        self._carry_out(self.placement.review_interfaces(self.ports.clock.now_ns(), self.member))
        for gap in self.ports.keeper.list_missing_protections():
            self.emit(Event(EventKind.NOT_COVERED, Severity.WARNING, str(gap)))

    # ── the loop ────────────────────────────────────────────────────────────────────────────────────────────────────

    @property
    def deadline_ns(self) -> int:
        """When the next turn is due, whatever happens."""
        due_ns = min(
            self.member.deadline_ns, self._heartbeats.due_ns, self.latency_meter.deadline_ns, self._connections.due_ns
        )
        return min(due_ns, self._silent_holders.deadline_ns(self.ports.clock.now_ns())) if self.member.fences else due_ns

    @property
    def finished(self) -> bool:
        return self._is_stopping and self.member.finished

    def turn(self, readable: Collection[int] = ALL_DESCRIPTORS) -> None:
        """Run one iteration of the agent's loop: handle due timers, and the input at the `readable` descriptors.

        Leases come first, since an agent that wakes up late may have lost one.
        """
        ports = self.ports
        clock = self.ports.clock
        now_ns = clock.now_ns()
        if now_ns >= self.member.deadline_ns:
            self._late_renewals.note_turn(now_ns, max(self.member.deadline_ns, self._heartbeats.due_ns))
            with self._effects.batch():
                self._carry_out(self.member.tick(now_ns))
        self.latency_meter.turn()
        if self.member.fences:
            self._carry_out(self._silent_holders.turn(clock.now_ns()))
        for descriptor in self._datagram_descriptors if readable else ():
            if descriptor in readable:
                self._receive_datagrams(readable)
                break
        for observation in ports.keeper.observations(readable):
            self._carry_out(self._handle_observation(clock.now_ns(), observation))
        self._continue_handovers(readable)
        self._publisher.publish_news(clock.now_ns())
        if now_ns >= self._connections.due_ns:
            self._connections.send_next_tickles(clock.now_ns())
        if readable:
            self._handle_network_changes(readable)
            self._greet_observers(clock.now_ns())
        now_ns = clock.now_ns()
        if now_ns >= self._heartbeats.earliest_ns:
            self._run_heartbeat_tasks(now_ns)
        elif self.messenger.has_news:
            self._peer_review.review_peers(now_ns, self.inventory)

    def _continue_handovers(self, readable: Collection[int]) -> None:
        """Read the answers of the executor and the replicator, and advance the handovers that waited for them."""
        clock = self.ports.clock
        for address in self.services.poll_stopped_addresses(clock.now_ns(), readable):
            self._carry_out(self.member.handle_services_stopped(clock.now_ns(), address))
        for address, problem in self.services.handovers.take_results().items():
            self._carry_out(self.member.handle_data_copied(clock.now_ns(), address, problem))
        for address in self.services.leases.take_drained_addresses():
            self._carry_out(self.member.handle_requests_ended(clock.now_ns(), address))

    def _handle_network_changes(self, readable: Collection[int]) -> None:
        ports = self.ports
        if ports.keeper.own_addresses_changed():
            self._carry_out(self.placement.review_interfaces(ports.clock.now_ns(), self.member))
        if ports.beacon.fileno() in readable:
            self.messenger.record_sightings(ports.clock.now_ns(), ports.beacon.sightings())
            self._publisher.note_taken_names(ports.beacon.taken_names())

    def _give_up_overruled_names(self, now_ns: int) -> None:
        """The beacon's goodbye frees them for the other nodes. They are claimed again only with the next inventory."""
        links = (self.messenger.links[name] for name in self.messenger.list_live_peers(now_ns))
        peers = {link.peer: (link.heartbeat.epoch, link.data.taken_names) for link in links if link.heartbeat}
        members = [node.name for node in self.inventory.nodes if node.role is Role.MEMBER]
        names = drop_overruled_names(self._names, self.inventory.configuration.epoch, members, peers)
        if names != self._names:
            self._names = names
            self.ports.beacon.announce_names(names)

    def _greet_observers(self, now_ns: int) -> None:
        """Send the service reports and a heartbeat to new observers. The heartbeat comes last, since it ends their wait."""
        if observers := self._greetings.take_observers_to_greet(now_ns):
            if self._publisher.is_needed(now_ns) and not self.messenger.list_live_peers(now_ns).isdisjoint(observers):
                self._publisher.publish_states(now_ns)
            now_ns = self.ports.clock.now_ns()  # otherwise the time until here would count as part of the round trip
            self.messenger.send_heartbeats(now_ns, self._build_heartbeat(now_ns), observers)

    def _receive_datagrams(self, readable: Collection[int]) -> None:
        clock = self.ports.clock
        for received in self.messenger.receive(clock.now_ns(), readable):
            if isinstance(received.message, Services):
                self.services.receive_peer_summary(clock.now_ns(), received.message, received.sender)
            elif isinstance(received.message, Connected):
                self._connections.receive_connections(clock.now_ns(), received.message)
            elif isinstance(received.message, DataReports):
                self.services.receive_peer_data(clock.now_ns(), received.message, received.sender)
                if received.message.taken_names:
                    self._give_up_overruled_names(clock.now_ns())
            elif isinstance(received.message, Bundle):
                with self._effects.batch():
                    for message in received.message.messages:
                        self._carry_out(self.member.receive(clock.now_ns(), received.sender, received.incarnation, message))
            elif not isinstance(received.message, Heartbeat | HeldAddresses | Fragment | Probe):
                # A voter counts its grant from now on, so the clock is read after the claim was taken from the socket.
                now_ns = clock.now_ns()
                if not self.latency_meter.consume_answer(now_ns, received):
                    self._carry_out(self.member.receive(now_ns, received.sender, received.incarnation, received.message))

    def stop(self) -> None:
        """Begin the shutdown by handing over all addresses. The caller keeps calling `turn` until the agent has
        `finished`."""
        self._is_stopping = True
        self.latency_meter.abort_measurement("the agent is stopping")
        self._carry_out(self.member.stop(self.ports.clock.now_ns()))
        self._heartbeats.hurry(self.ports.clock.now_ns())

    def close(self) -> None:
        """Send a last heartbeat and log the stop. The caller closes the ports, which removes any address that they hold."""
        now_ns = self.ports.clock.now_ns()
        self.messenger.send_heartbeats(now_ns, self._build_heartbeat(now_ns), self.messenger.links)
        text = f"{self.messenger.identity.node} stopped"
        self.emit(Event(EventKind.STOPPED, Severity.INFO, text, node=self.messenger.identity.node))

    # ── what people ask ─────────────────────────────────────────────────────────────────────────────────────────────

    def set_standby(self, standby: bool) -> None:
        """Begin standby, in which this node hands over its addresses and takes none, or end it if `standby` is false.

        Raises ValueError if no other node could run a service whose data is copied.
        """
        now_ns = self.ports.clock.now_ns()
        if standby:
            self._handover_checks.approve_standby(now_ns, self.inventory)
        self._carry_out(self.member.set_standby(self.ports.clock.now_ns(), standby))
        self._heartbeats.hurry(self.ports.clock.now_ns())

    def move(self, address: str, to: str, *, force: bool = False, identity: str = "") -> None:
        """Begin to hand an address over to the node `to`; with `force` even if its services may not run there.

        Raises ValueError with the reason if that cannot be done.
        """
        self._handover_checks.approve_move(
            self.ports.clock.now_ns(), self.inventory, address, to, force=force, identity=identity
        )
        self._carry_out(self.member.move(self.ports.clock.now_ns(), address, to))

    def handle_fencing_result(self, node: str, problem: str) -> None:
        """Tell the failover rules that the companion has switched the node off, as an event had asked it to."""
        if problem:
            text = f"{node} could not be powered off: {problem}"
            self.emit(Event(EventKind.FENCED, Severity.BAD, text, node=node, reason="failed"))
            return
        now_ns = self.ports.clock.now_ns()
        self._carry_out(self.member.handle_power_off(now_ns, node, silent=self._silent_holders.is_silent(now_ns, node)))

    def await_paused_holder(self, node: str) -> None:
        """Delay the takeover of the addresses of a node that has paused its services, so that it can take them again.

        An address with any service that cannot be paused is taken over as usual.
        """
        services = self.inventory.services
        pausable = find_pausable(services)
        urgent_addresses = {service.address for service in services if service.name not in pausable}
        for floating in self.inventory.configuration.addresses:
            if floating.name not in urgent_addresses:
                self._carry_out(self.member.await_holder(self.ports.clock.now_ns(), floating.name, node))

    def identify(self, seconds: float) -> None:
        """Have this board's LEDs blink for so many seconds; 0 ends it. Raises ValueError if the time is out of range."""
        self.local_status.identify(self.ports.clock.now_ns(), seconds)
        node = self.messenger.identity.node
        text = f"{node} is blinking for {seconds:g} s" if seconds else f"{node} has stopped blinking"
        self.emit(Event(EventKind.IDENTIFYING, Severity.INFO, text, node=node))
        self._heartbeats.hurry(self.ports.clock.now_ns())

    def measure_latency(self, seconds: float, listener: Listener) -> None:
        """Start to measure the latency to the voters; `listener` gets the results. Raises ValueError if that cannot be done.

        The call returns at once, and the measurement lasts for `seconds`.
        """
        if self._is_stopping:
            raise ValueError("the agent is stopping")
        self.latency_meter.start_measurement(self.inventory, seconds, listener)

    def reconfigure(self, settings: AgentConfiguration) -> None:
        """Use a newer inventory and newer keys from now on.

        If the inventory lacks services that may not run twice, it comes into force when they have stopped: until then their
        lease must not become shorter. Raises TransitionError, and changes nothing, if the change needs a restart of the
        agent.
        """
        changed = self.settings.fixed_at_start.items() - settings.fixed_at_start.items()
        if changed:
            raise TransitionError(
                f"{', '.join(sorted(setting for setting, _ in changed))} changed: restart the agent to apply it"
            )
        self.member.check_step(self.member.configuration, settings.inventory.configuration)
        self._pending_settings = settings
        self._apply_pending_settings(self.ports.clock.now_ns())

    def _apply_pending_settings(self, now_ns: int) -> None:
        """Put reloaded settings into force, if there are any, unless services that they remove are still stopping."""
        settings = self._pending_settings
        if settings is None or self.services.leases.stop_removed(now_ns, settings.inventory):
            return
        self._pending_settings = None
        inventory = settings.inventory
        for address, term_us in self._terms.record_configured_terms(inventory.configuration).items():
            self.member.handle_term_remembered(term_us, address)
        # Effects concern what was in force before: they are carried out by the old inventory.
        self._carry_out(self.member.reconfigure(self.ports.clock.now_ns(), inventory.configuration))
        self.latency_meter.abort_measurement("the inventory was reloaded")
        self._unguard_removed_addresses(self.placement.floating_addresses, inventory.configuration.addresses)
        self._use_settings(now_ns, settings)
        self._carry_out(self.placement.review_interfaces(self.ports.clock.now_ns(), self.member))
        self._heartbeats.hurry(self.ports.clock.now_ns())

    def _use_settings(self, now_ns: int, settings: AgentConfiguration) -> None:
        """Have each part derive what it needs from the settings, and drop the rest. A start and a reload both end here."""
        inventory = settings.inventory
        self.settings = settings
        self.inventory = inventory
        self.messenger.use_inventory(now_ns, inventory, settings.keyring)
        self.ports.beacon.leave_out([floating.address for floating in inventory.configuration.addresses])
        names = inventory.setting(LocalNames) if settings.mode is Mode.KERNEL and settings.node.role is Role.MEMBER else None
        self._names = {local.name: local.address for local in names.names} if names else {}
        self.ports.beacon.announce_names(self._names)
        for part in (self.services, self.placement, self._handover_checks, self._connections, self._last_takeovers):
            part.use_inventory(inventory)

    def _unguard_removed_addresses(self, before: Sequence[FloatingAddress], after: Sequence[FloatingAddress]) -> None:
        remaining = {(floating.name, floating.address) for floating in after}
        for floating in before:
            if (floating.name, floating.address) not in remaining:
                self._unguard_address(floating)

    def _unguard_address(self, floating: FloatingAddress) -> None:
        try:
            self.ports.keeper.forget(floating)
        except KernelError as error:
            text = f"{floating.name} was removed, but its kernel rules stay until the agent is restarted: {error}"
            self.emit(Event(EventKind.NOT_COVERED, Severity.WARNING, text, floating.name, reason=str(error)))

    def build_node_view(self) -> NodeView:
        """Return the view of this node alone, which is all that its LEDs need, and far cheaper than a whole snapshot."""
        now_ns = self.ports.clock.now_ns()
        return build_single_node_view(
            self.settings.node, self.inventory, self._build_own_report(now_ns), self.messenger.silent_ns
        )

    def _build_own_report(self, now_ns: int) -> PeerReport:
        """Return this node's heartbeat, services and data in the form of a peer's report, for a snapshot."""
        heartbeat = replace(self._build_heartbeat(now_ns), hearings=self.messenger.list_hearings(now_ns))
        services = self.services.reporter.build_summary(now_ns)
        data = self._publisher.build_data_reports(now_ns)
        return PeerReport(heartbeat, heard_age_ns=0, endpoint="here", services=services, data=data)

    def build_snapshot(self, clock: str, *, nodes_only: bool = False) -> ClusterSnapshot:
        """Return the whole cluster as this agent sees it. `clock` is the time of day as text.

        With `nodes_only`, it lacks the services and the events.
        """
        now_ns = self.ports.clock.now_ns()
        peer_reports = collect_peer_reports(self.messenger, now_ns)
        peer_reports[self.messenger.identity.node] = self._build_own_report(now_ns)
        events = [EventView(logged.clock, logged.event.severity, logged.event.text) for logged in self.events]
        notices = (
            *self.ports.keeper.list_missing_protections(),
            *self.placement.list_notices(),
            *self.messenger.list_notices(now_ns),
            *self._network.reachability.list_failures(),
        )
        valid_reports = self._last_takeovers.drop_outdated_holds(peer_reports, now_ns)
        known_holders = self.member.find_other_holders(now_ns)
        if nodes_only:
            return take_snapshot(replace(self.inventory, services=()), valid_reports, self.messenger.silent_ns, clock)
        return take_snapshot(self.inventory, valid_reports, self.messenger.silent_ns, clock, events, notices, known_holders)

    def emit(self, event: Event) -> None:
        """Log and keep an event, and pass it to the listeners.

        Events about addresses also bring the next heartbeat forward.
        """
        logged = self._log(event)
        self.events.append(logged)
        for listener in self.listeners:
            listener(logged)
        if event.kind is EventKind.STAYED:
            self.cancelled_handovers[event.address] = event.reason
            with suppress(OSError):  # then the next agent of this boot begins on standby, which is safe
                self.ports.boot.remember_standby(False)
        if event.kind is EventKind.TOOK:
            self._connections.schedule_tickles(self.ports.clock.now_ns(), event.address)
        if event.kind in URGENT_EVENTS:
            self._heartbeats.hurry(self.ports.clock.now_ns())

    # ── heartbeats ──────────────────────────────────────────────────────────────────────────────────────────────────

    def _run_heartbeat_tasks(self, now_ns: int) -> None:
        self._effects.retry_address_removals()
        self._apply_pending_settings(now_ns)
        self.services.orders.review_owned_orders(
            now_ns, lambda: self.inventory.configuration.has_quorum(self.messenger.list_live_voters(now_ns))
        )
        self.services.repeat_requests(now_ns)
        if now_ns >= self._publisher.due_ns and self._publisher.is_needed(now_ns):
            self._publisher.publish_states(now_ns)
        self._waiting_clients.update_queues(now_ns)
        self._connections.share_connections(now_ns)
        self._effects.retry_interfaces(now_ns)
        if now_ns >= self.placement.due_ns:
            self._carry_out(self.placement.review_interfaces(now_ns, self.member))
        peers = list(self.messenger.links)
        batch = self._heartbeats.take_next_batch(peers)
        self.messenger.review_paths(now_ns, batch, self.placement.networks)
        self.messenger.send_heartbeats(now_ns, self._build_heartbeat(now_ns), batch)
        if self._heartbeats.finish_round_if_complete(peers):
            if len(peers) > PEERS_PER_TURN:
                self.messenger.has_news = True  # the next turn reviews the peers, so that this one stays short
            elif self.messenger.has_news or now_ns >= self._peer_review.due_ns or not self.messenger.is_unchanged(now_ns):
                self._peer_review.review_peers(now_ns, self.inventory)
        timing = self.inventory.configuration.timing
        self._heartbeats.schedule_next_batch(now_ns, peers, self.inventory.heartbeat_ns, timing.renewal_ns)

    def _build_heartbeat(self, now_ns: int) -> Heartbeat:
        """Return the heartbeat that all peers get. The messenger adds each peer's challenge and the link statistics."""
        identity = self.messenger.identity
        member = self.member
        holds = member.report_leases(now_ns)
        reasons = (
            *member.fitness.reasons,
            self._network.lossy_link.reason,
            *self._network.reachability.list_failures(),
            *self.placement.reasons,
        )
        return Heartbeat(
            role=identity.role,
            epoch=self.inventory.configuration.epoch,
            fit=member.fit,
            standby=member.standby,
            leaving=self._is_stopping and not holds,  # peers take it as final, so a holder must not send it yet
            uptime_us=(now_ns - self._started_ns) // 1_000,
            version=__version__,
            challenge=0,
            reasons=tuple(filter(None, reasons)),
            holds=holds,
            vitals=self.local_status.get_vitals(now_ns),
            identifying=self.local_status.is_identifying(now_ns),
        )

    def _handle_observation(self, now_ns: int, observation: Observation) -> Sequence[Effect]:
        if isinstance(observation, AddressRemoved):
            return self.member.restore_removed_address(now_ns, observation.address)
        if isinstance(observation, ForeignClaim):
            self._network.reachability.record_answer(now_ns, observation.address)
            effects = self.member.handle_foreign_claim(now_ns, observation.address, observation.mac)
            return excuse_former_owner(
                effects, observation, self.inventory, lambda node: self.messenger.list_announced_hosts(now_ns, node)
            )
        if isinstance(observation, GatewayAnswered):
            return self._effects.handle_gateway_answer(now_ns, observation.number)
        if isinstance(observation, GateRestored):
            text = "another program removed the firewall rules that enforce leases; they were restored"
            self.emit(Event(EventKind.RESTORED, Severity.WARNING, text))
            return ()
        return self.placement.handle_link_change(now_ns, self.member, observation.interface, up=observation.up)
