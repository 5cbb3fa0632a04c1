"""Builds a `ClusterSnapshot`, the cluster as one node sees it, from the latest heartbeats of all nodes. Pure.

Every node and every observer receives the heartbeats of all nodes, so each can build it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import cached_property
from types import MappingProxyType

from picluster.agent.hosting.maintenance import Maintenance
from picluster.agent.hosting.manual_orders import ServiceOrders
from picluster.agent.hosting.owned_orders import find_stop_owner
from picluster.agent.messenger import MOST_HEARINGS, Messenger
from picluster.agent.observation.service_data import build_data_view
from picluster.agent.observation.service_urls import build_service_url
from picluster.core.app_marks import AppMark, find_absence, find_latest_marks
from picluster.core.conditions.judgements import Effect, judge_reasons
from picluster.core.conditions.reasons import AFTER_REMOVAL, Code, Reason
from picluster.core.conditions.sites import mark_down_sites
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.local_names import LocalNames, mark_taken_names
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import Cause, DataReport, DataReports, Heartbeat, Held, Services
from picluster.core.model.services import (
    Rehearsal,
    RunMode,
    Service,
    ServiceOrder,
    ServiceReport,
    ServiceState,
    pick_last_exit,
)
from picluster.core.model.snapshot import (
    BackupState,
    ClusterSnapshot,
    DataView,
    EventView,
    FloatingView,
    MoveView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.texts.maintenance import describe_maintenance
from picluster.failover.ranking import rank_candidates
from picluster.inventory.app_parts import AppUrls, find_side_parts
from picluster.inventory.apps import has_own_backup

FAILURES_KEPT_NS = 10 * NS_PER_S
"""A node without services stops sending reports once no part of its companion fails."""
ARRIVAL_US = 3_000_000
"""An agent that runs for less than this may not have received any heartbeats yet."""


@frozen_dataclass
class PeerReport:
    """What is known of one node at the time of the snapshot."""

    heartbeat: Heartbeat | None
    """The node's latest heartbeat; None if none was received."""
    age_ns: int = 0
    """The age of that heartbeat."""
    silent: bool = False
    heard_age_ns: int | None = None
    """The age of its last datagram of any kind."""
    endpoint: str = ""
    round_trip_ns: int = 0
    jitter_ns: int = 0
    services: Services = Services()
    data: DataReports = DataReports()
    data_age_ns: int = 0


def take_snapshot(
    inventory: Inventory,
    peer_reports: Mapping[str, PeerReport],
    silent_ns: int,
    clock: str,
    events: Sequence[EventView] = (),
    notices: Sequence[Reason | str] = (),
    elsewhere: Mapping[str, str] | None = None,
    listened_ns: int = 0,
) -> ClusterSnapshot:
    """Build the snapshot of the cluster's nodes, addresses, quorum and services from the reports by node.

    `silent_ns` is the age up to which a node's report on others counts; `clock` is the local time of day as text.
    `elsewhere` has the holders of addresses that the voters know of. `listened_ns` is how long an observer has listened.
    """
    builder = _SnapshotBuilder(inventory, peer_reports, silent_ns, elsewhere or {}, listened_ns)
    nodes = tuple(builder.build_node_view(node) for node in inventory.nodes)
    addresses = tuple(builder.build_address_view(floating) for floating in inventory.configuration.addresses)
    services = tuple(builder.build_service_view(service) for service in inventory.services)
    for reverse_proxy in (service for service in inventory.services if service.answers_at):
        services = mark_down_sites(
            services, reverse_proxy.name, next((one for one in addresses if one.name == reverse_proxy.address), None)
        )
    return ClusterSnapshot(
        cluster=inventory.cluster,
        clock=clock,
        nodes=nodes,
        addresses=addresses,
        quorum=builder.build_quorum_view(),
        events=tuple(events),
        notices=tuple(filter(None, (describe_maintenance(nodes), *builder.list_wifi_notices(), *map(str, notices)))),
        notice_reasons=tuple(notice for notice in notices if isinstance(notice, Reason)),
        slack_ms=inventory.configuration.timing.slack_ms,
        local_names=mark_taken_names(
            inventory.setting(LocalNames),
            (pair for report in peer_reports.values() if not report.silent for pair in report.data.taken_names),
            {floating.address for floating in addresses},
        ),
        services=services,
    )


def build_single_node_view(node: Node, inventory: Inventory, peer_report: PeerReport, silent_ns: int) -> NodeView:
    """Build the view of one node from its own report, without those of other nodes.

    `silent_ns` is the age up to which a node's report on others counts.
    """
    return _SnapshotBuilder(inventory, {node.name: peer_report}, silent_ns).build_node_view(node)


def collect_peer_reports(messenger: Messenger, now_ns: int) -> dict[str, PeerReport]:
    """Return what the messenger's links know of each peer, by name, for a snapshot."""
    peer_reports = {}
    for name, link in messenger.links.items():
        heard_age_ns = None if link.heard_ns is None else now_ns - link.heard_ns
        peer_reports[name] = PeerReport(
            link.heartbeat,
            now_ns - link.heartbeat_ns,
            not link.is_heard(now_ns),
            heard_age_ns,
            str(link.public_endpoint or ""),
            link.round_trip_ns,
            link.jitter_ns,
            link.services,
            link.data,
            now_ns - link.data_ns,
        )
    return peer_reports


def _mark_replaced_holders_silent(peer_reports: Mapping[str, PeerReport]) -> Mapping[str, PeerReport]:
    """Return the reports, with holders marked as silent that lost an address by their silence and have sent nothing since.

    This is known long before enough of their heartbeats are missing.
    """
    dead = {
        held.previous
        for report in peer_reports.values()
        if report.heartbeat is not None and not report.silent
        for held in report.heartbeat.holds
        if held.cause is Cause.SILENCE
        and (previous_holder := peer_reports.get(held.previous)) is not None
        and (previous_holder.heard_age_ns or 0) > report.age_ns + held.held_for_us * 1_000
    }
    return {name: replace(report, silent=True) if name in dead else report for name, report in peer_reports.items()}


class _SnapshotBuilder:
    """Builds the parts of one snapshot from the reports of all nodes."""

    def __init__(
        self,
        inventory: Inventory,
        peer_reports: Mapping[str, PeerReport],
        silent_ns: int,
        elsewhere: Mapping[str, str] = MappingProxyType({}),
        listened_ns: int = 0,
    ) -> None:
        self.inventory = inventory
        self.peer_reports = _mark_replaced_holders_silent(peer_reports)
        self.elsewhere = elsewhere
        self.listened_us = listened_ns // 1_000
        self.silent_us = silent_ns // 1_000
        self.voters = inventory.configuration.voters
        self.names = inventory.node_names
        self.side_parts = find_side_parts(inventory.services)
        self.losses_by_node = {
            name: self._extract_recent_losses(peer_report.heartbeat)
            for name, peer_report in peer_reports.items()
            if peer_report.heartbeat is not None
        }
        """The losses on each node's links from other nodes, from its latest heartbeat."""
        self.peers = {
            name: _build_peer_view(peer_report.heartbeat, peer_report.services)
            for name, peer_report in peer_reports.items()
            if peer_report.heartbeat is not None and self._is_live(peer_report)
        }
        """The live nodes."""
        self.absent = [
            node.name
            for node in inventory.nodes
            if node.name not in self.peers
            and self._judge_node_state(node, self.peer_reports.get(node.name, PeerReport(None))) is not NodeState.STARTING
        ]

    @cached_property
    def _reports_by_service(self) -> Mapping[str, dict[str, ServiceReport]]:
        reports = defaultdict[str, dict[str, ServiceReport]](dict)
        for name, peer_report in self.peer_reports.items():
            for report in peer_report.services.reports:
                reports[report.service][name] = report
        return reports

    @cached_property
    def _data_by_service(self) -> Mapping[str, dict[str, DataReport]]:
        """Each node's report on each service's data, with the ages of backups as they are now."""
        reports = defaultdict[str, dict[str, DataReport]](dict)
        for name, peer_report in self.peer_reports.items():
            for report in peer_report.data.reports:
                reports[report.service][name] = _age_backups(report, peer_report.data_age_ns // NS_PER_S)
        return reports

    @cached_property
    def _rehearsals(self) -> Mapping[tuple[str, str, str], list[Rehearsal]]:
        """The rehearsals with their present ages, by node, app and version."""
        rehearsals = defaultdict[tuple[str, str, str], list[Rehearsal]](list)
        for name, peer_report in self.peer_reports.items():
            for last in peer_report.data.rehearsals:
                # The app's lines may have secrets.
                aged = replace(last.with_added_age(peer_report.data_age_ns // NS_PER_S), node=name, lines=())
                rehearsals[name, last.subject, last.version].append(aged)
        return rehearsals

    @cached_property
    def _run_once_services(self) -> Mapping[str | None, list[Service]]:
        services = defaultdict[str | None, list[Service]](list)
        for service in self.inventory.services:
            if service.run is RunMode.ONCE:
                services[service.address].append(service)
        return services

    @cached_property
    def _orders(self) -> ServiceOrders:
        return ServiceOrders(order for peer_report in self.peer_reports.values() for order in peer_report.services.orders)

    @cached_property
    def _marks(self) -> Mapping[str, AppMark]:
        storages = filter(None, (peer_report.services.order_storage for peer_report in self.peer_reports.values()))
        return find_latest_marks(mark for storage in storages for mark in storage.marks)

    def list_wifi_notices(self) -> list[str]:
        heartbeats = {name: self.peer_reports[name].heartbeat for name in self.names if name in self.peers}
        reasons = {name: heartbeat.find_reason(Code.ON_WIFI) for name, heartbeat in heartbeats.items() if heartbeat}
        return [f"{name} {reason}" for name, reason in reasons.items() if reason]

    def build_node_view(self, node: Node) -> NodeView:
        """Return a node's state, link quality and sensor readings. Current values are left out if the node is not live."""
        peer_report = self.peer_reports.get(node.name, PeerReport(None))
        heartbeat = peer_report.heartbeat
        heard_s = None if peer_report.heard_age_ns is None else peer_report.heard_age_ns / 1e9
        state = self._judge_node_state(node, peer_report)
        if heartbeat is None:
            heard_s = self._find_age_at_others_s(node.name) if heard_s is None and state is NodeState.SILENT else heard_s
            return NodeView(node.name, node.role, node.name in self.voters, state, heard_s=heard_s)
        is_live = self._is_live(peer_report)
        losses = self.losses_by_node[node.name]
        return NodeView(
            name=node.name,
            role=node.role,
            voter=node.name in self.voters,
            state=state,
            endpoint=peer_report.endpoint,
            heard_s=heard_s,
            round_trip_ms=(peer_report.round_trip_ns / 1e6 or None) if is_live else None,
            jitter_ms=round(peer_report.jitter_ns / 1e6, 2) if is_live and peer_report.round_trip_ns else None,
            loss_to_percent=max(losses.values(), default=None),
            loss_from_percent=max(self._list_outgoing_losses(node.name), default=None),
            hears=tuple(map(losses.get, self.names)) if is_live else (),
            holds=tuple(held.address for held in heartbeat.holds) if is_live else (),
            epoch=heartbeat.epoch,
            version=heartbeat.version,
            reasons=tuple(reason for reason in heartbeat.reasons if reason.code is not Code.ON_WIFI),
            uptime_s=heartbeat.uptime_us / 1e6 if is_live else None,
            vitals=heartbeat.vitals if is_live else None,
            identifying=heartbeat.identifying and is_live,
            maintenance_s=Maintenance(peer_report.services.maintenance).get_duration_s(0, node.name) if is_live else None,
            unwell_services=tuple(
                report.service for report in peer_report.services.reports if is_live and _is_unhealthy(report)
            ),
            card_mb_a_day=peer_report.data.card_mb_a_day if is_live else None,
            failed_parts=peer_report.data.failed_parts if is_live and peer_report.data_age_ns < FAILURES_KEPT_NS else (),
            only_copies=peer_report.data.only_copies if is_live else (),
            free_memory_mb=peer_report.data.free_memory_mb if is_live else None,
            order_storage=peer_report.services.order_storage if is_live else None,
        )

    def build_address_view(self, floating: FloatingAddress) -> FloatingView:
        """Return the view of a floating address: its holder, lease, last move and successors."""
        priorities = tuple(candidate.priority for candidate in floating.candidates)
        view = FloatingView(floating.name, str(floating.address), floating.candidate_names, None, priorities=priorities)
        holding = self._find_holder(floating.name)
        if holding is None:
            holder = self.elsewhere.get(floating.name)
            return replace(view, holder=holder, successors=self._rank_successors(floating, holder or ""))
        name, held, age_us = holding
        held_s = (held.held_for_us + age_us) / 1e6
        move = MoveView(
            held.previous, name, held.cause.value, held.outage_us / 1e3, held_s, self._find_slowest_start_ms(floating, name)
        )
        lease_ms = float((floating.timing or self.inventory.configuration.timing).lease_ms)
        return FloatingView(
            floating.name,
            str(floating.address),
            floating.candidate_names,
            holder=name,
            held_for_s=held_s,
            lease_ms=lease_ms,
            # From the holder's last heartbeat; it renews several times between two of them.
            lease_left_ms=min(lease_ms, held.lease_left_us / 1e3),
            last_move=move,
            successors=self._rank_successors(floating, name),
            priorities=priorities,
        )

    def _find_slowest_start_ms(self, floating: FloatingAddress, holder: str) -> float | None:
        """Return how long the slowest service of the address took to start on the holder; None while one has not started.

        Only single-instance services count, without those that are stopped or absent. If none counts, the result is 0.
        """
        orders = ServiceOrders(self.peer_reports[holder].services.orders)
        reports = (
            self._reports_by_service[service.name].get(holder)
            for service in self._run_once_services[floating.name]
            if not (self._find_absence(service) or orders.is_stopped(service.name))
        )
        start_times_ms = [report.start_ms if report else None for report in reports]
        return None if None in start_times_ms else max(filter(None, start_times_ms), default=0.0)

    def _rank_successors(self, floating: FloatingAddress, holder: str) -> tuple[str, ...]:
        """Return the nodes that could take the address over, best first, computed as the candidates do it."""
        load = {name: len(peer.holds) for name, peer in self.peers.items()}
        return tuple(rank_candidates([floating], self.peers, load, {floating.name: holder})[floating.name])

    def build_service_view(self, service: Service) -> ServiceView:
        """Return the view of a service: its state on each live node, its orders, data, URL and rehearsals."""
        reports_by_node = self._reports_by_service[service.name]
        comparable_reports = {name: report for name, report in reports_by_node.items() if self._could_run(name, service)}
        # Nodes with 0.10.0 report a removal like any other version.
        newest = max(comparable_reports.values(), key=lambda report: (report.version, report.is_removal), default=None)
        data_reports = self._data_by_service[service.name]
        reports = [
            _build_service_node_view(name, report, newest if name in comparable_reports else None, data_reports.get(name))
            for name, report in reports_by_node.items()
            if self._is_live(self.peer_reports[name])
        ]
        in_order = sorted(reports, key=lambda report: self.names.index(report.node))
        orders = self._orders
        absence = self._find_absence(service)
        summaries = (self.peer_reports[report.node].services for report in reports)
        owner = find_stop_owner(orders.get_latest_order(service.name), summaries, reports)
        stopped = absence is not None or owner is not None or orders.is_stopped(service.name)
        basic_fields = service.name, service.unit, service.run, service.address
        view = ServiceView(
            *basic_fields,
            tuple(in_order),
            stopped,
            service.sites,
            app=service.app,
            is_side_part=service.name in self.side_parts,
            order_stored_on=self._list_nodes_storing(orders.get_latest_order(service.name)),
            absence=absence,
            stopped_for=owner,
            memory_mb=max((report.memory_mb for report in reports if report.memory_mb), default=None),
            cpu_percent=max((report.cpu_percent for report in reports if report.cpu_percent is not None), default=None),
            restarts=sum(report.restarts for report in reports),
            last_exit=pick_last_exit(report.last_exit for report in reports),
        )
        runs_on = view.runs_on
        data = build_data_view(self.inventory, service, data_reports, runs_on, self.absent)
        if data and not has_own_backup(self.inventory, service):
            data = self._add_backup_of_app(data, service, runs_on)
        link = self._build_url(service, runs_on)
        written_mb = (report.written_mb_a_day or 0 for node, report in data_reports.items() if node in runs_on)
        data = data and replace(data, written_mb_a_day=max(written_mb, default=0) or None)
        view = replace(view, data=data, link=link)
        return self._add_rehearsals(view, service, reports_by_node) if service.is_rehearsed or service.app else view

    def _add_backup_of_app(self, data: DataView, service: Service, runs_on: Sequence[str]) -> DataView:
        """No node reports a backup of a container without mounts, since its layer is in those of its app."""
        parts = (part for part in self.inventory.services if part.app == service.app and part.mounted_volumes)
        views = (
            build_data_view(self.inventory, one, self._data_by_service[one.name], runs_on, self.absent) for one in parts
        )
        shared = next((view for view in views if view and view.backup is not BackupState.OFF), DataView())
        return replace(data, backup=shared.backup, backup_age_s=shared.backup_age_s)

    def _find_absence(self, service: Service) -> AppMark | None:
        """Return the mark which says that the service's app is not in this cluster now; None if the app may run here."""
        return find_absence(service.app_name, self._marks.get(service.app_name), is_held=service.is_held)

    def _list_nodes_storing(self, order: ServiceOrder | None) -> tuple[str, ...]:
        """Return the nodes that have the order on their cards; none for a stop that does not last."""
        if order is None or (order.stopped and not order.lasting):
            return ()
        reports = ((name, self.peer_reports[name].services) for name in self.names if name in self.peer_reports)
        return tuple(
            name
            for name, summary in reports
            if summary.order_storage and order in summary.orders and order.service not in summary.order_storage.pending
        )

    def _add_rehearsals(
        self, view: ServiceView, service: Service, reports_by_node: Mapping[str, ServiceReport]
    ) -> ServiceView:
        """Return the view with each node's last rehearsal of the service's present version, and the nodes rehearsing now.

        `reports_by_node` tells which version each node has; a node without a report contributes no result. The app's output
        lines are removed.
        """
        rehearsals = tuple(
            last
            for node, report in reports_by_node.items()
            for last in self._rehearsals[node, service.app_name, report.digest]
        )
        rehearsing_nodes = tuple(
            node_view.node
            for node_view in view.nodes
            if self.peer_reports[node_view.node].data.rehearsing == service.app_name
        )
        return replace(view, is_rehearsed=service.is_rehearsed, rehearsals=rehearsals, rehearsing_on=rehearsing_nodes)

    def _build_url(self, service: Service, runs_on: Sequence[str]) -> str:
        """Return the service's URL for browsers, by its site, its app's `url`, or its address; empty if it has none.

        `runs_on` are the nodes that run it. Only the first is used, and only if there is no floating address.
        """
        if not service.sites and (urls := self.inventory.setting(AppUrls)) and (url := dict(urls.pairs).get(service.app)):
            return url
        floating = self.inventory.configuration.find_address(service.address or "")
        endpoint = self.peer_reports[runs_on[0]].endpoint if runs_on else ""
        return build_service_url(service, str(floating.address) if floating else endpoint.rpartition(":")[0].strip("[]"))

    def build_quorum_view(self) -> QuorumView:
        alive = tuple(voter for voter in self.voters if self._is_live(self.peer_reports.get(voter, PeerReport(None))))
        configuration = self.inventory.configuration
        return QuorumView(self.voters, alive, configuration.majority, configuration.tie_breaker)

    def _judge_node_state(self, node: Node, peer_report: PeerReport) -> NodeState:
        """Return the state of a node, such as holder, ready, standby or silent, from its last heartbeat or the lack of
        one."""
        heartbeat = peer_report.heartbeat
        if heartbeat is None:
            heard_s = self._find_age_at_others_s(node.name)
            is_missed = self._is_overdue(node.name) if heard_s is None else heard_s * 1e6 > self.silent_us
            return NodeState.SILENT if is_missed else NodeState.STARTING
        if heartbeat.leaving:
            return NodeState.LEFT
        if peer_report.silent:
            return NodeState.SILENT
        if heartbeat.holds:
            return NodeState.HOLDER
        if not self._hears_majority(node.name):
            return NodeState.NO_QUORUM if heartbeat.uptime_us > ARRIVAL_US else NodeState.STARTING
        if heartbeat.standby:
            return NodeState.STANDBY
        if not heartbeat.fit or heartbeat.unable:
            return NodeState.DEGRADED
        candidate = any(floating.priority_of(node.name) is not None for floating in self.inventory.configuration.addresses)
        return NodeState.READY if candidate else NodeState.WITNESS

    def _is_overdue(self, name: str) -> bool:
        """Return whether a node that nobody has heard would have been heard by now, if it ran."""
        waited_us = [self.listened_us]
        if name in self.voters or len(self.names) <= MOST_HEARINGS // 2:  # otherwise heartbeats may not mention it
            live = (self.peer_reports[peer].heartbeat for peer in self.peers)
            waited_us += [heartbeat.uptime_us for heartbeat in live if heartbeat is not None]
        return max(waited_us) >= max(ARRIVAL_US, self.silent_us)

    def _hears_majority(self, name: str) -> bool:
        return self.inventory.configuration.has_quorum((name, *self.losses_by_node[name]))

    def _find_holder(self, address: str) -> tuple[str, Held, int] | None:
        """Return the node that took the address last, its lease, and the age of its heartbeat in microseconds.

        Returns None if no recent heartbeat names the address.
        """
        # Two heartbeats may be lost. After that time plus a lease the holder is not known any more.
        too_old_ns = 3 * self.inventory.heartbeat_ns + self.inventory.configuration.timing.lease_ns
        holdings = [
            (peer_report.age_ns + held.held_for_us * 1_000, name, held, peer_report.age_ns // 1_000)
            for name, peer_report in self.peer_reports.items()
            if peer_report.heartbeat is not None and (peer_report.age_ns <= too_old_ns or self._is_silent_only_here(name))
            for held in peer_report.heartbeat.holds
            if held.address == address
        ]
        # The node that took it last holds it: the latest heartbeat of the previous holder is older than the takeover.
        return min(holdings, key=lambda holding: holding[0])[1:] if holdings else None

    def _is_silent_only_here(self, name: str) -> bool:
        """Return whether the node is silent here, while another live node receives its heartbeats."""
        others = (self.peer_reports[other] for other, losses in self.losses_by_node.items() if name in losses)
        return self.peer_reports[name].silent and any(map(self._is_live, others))

    def _find_age_at_others_s(self, name: str) -> float | None:
        """Return how many seconds ago any live node last received something from the named node; None if none did."""
        ages_us = [
            hearing.age_us + peer_report.age_ns // 1_000
            for peer_report in self.peer_reports.values()
            if peer_report.heartbeat is not None and self._is_live(peer_report)
            for hearing in peer_report.heartbeat.hearings
            if hearing.node == name
        ]
        return min(ages_us) / 1e6 if ages_us else None

    def _could_run(self, node: str, service: Service) -> bool:
        """Return whether the node could run the service and all that move with it: it reports none of them as missing.

        Any other node takes no part in their trials, so its version says nothing. A reverse proxy or VPN may be missing only
        because it waits for this comparison.
        """
        own = self._reports_by_service[service.name].get(node)
        if service.answers_at or (own and any(reason.code is Code.ACCESS_RULES_UNCONFIRMED for reason in own.reasons)):
            return True
        others = self._run_once_services[service.address] if service.address and service.run is RunMode.ONCE else [service]
        reports = (self._reports_by_service[other.name].get(node) for other in others)
        return not any(report and report.state is ServiceState.MISSING for report in reports)

    def _is_live(self, peer_report: PeerReport) -> bool:
        return peer_report.heartbeat is not None and not peer_report.silent and not peer_report.heartbeat.leaving

    def _extract_recent_losses(self, heartbeat: Heartbeat) -> dict[str, int]:
        """Return the packet loss in percent from each node that the heartbeat's sender has heard recently."""
        return {
            hearing.node: hearing.loss_percent
            for hearing in heartbeat.hearings
            if hearing.age_us <= self.silent_us and hearing.node in self.names
        }

    def _list_outgoing_losses(self, name: str) -> list[int]:
        """Return the packet losses in percent on the links from the named node to the other live nodes."""
        return [
            losses[name]
            for other, losses in self.losses_by_node.items()
            if other != name and name in losses and not self.peer_reports[other].silent
        ]


def _age_backups(report: DataReport, elapsed_s: int) -> DataReport:
    ages_s = (report.backup_age_s, report.failure_age_s)
    if ages_s == (None, None):
        return report
    backup_s, failure_s = (None if age_s is None else age_s + elapsed_s for age_s in ages_s)
    return replace(report, backup_age_s=backup_s, failure_age_s=failure_s)


def _build_service_node_view(
    node: str, report: ServiceReport, newest: ServiceReport | None, data: DataReport | None
) -> ServiceNodeView:
    """Return the view of a service on one node, marked as outdated if `newest` has a later version.

    A node cannot know by itself that it has missed an update while it was off.
    """
    if newest is not None and 0 < report.version < newest.version and report.digest != newest.digest:
        values = (AFTER_REMOVAL,) if newest.is_removal else ()
        report = report.with_state(report.state, Reason(Code.OUTDATED, values), *report.reasons)
    usage = data if report.state not in (ServiceState.STOPPED, ServiceState.MISSING) else None
    return ServiceNodeView(
        *(node, report.state, report.for_s, report.note, report.passed_s, report.reasons, report.ports),
        restarts=report.restarts,
        last_exit=report.last_exit and replace(report.last_exit, service=report.service, node=node),
        cpu_percent=usage.cpu_percent if usage else None,
        memory_mb=usage.memory_mb if usage else None,
        version=report.digest,
    )


def _is_unhealthy(report: ServiceReport) -> bool:
    is_running = report.state is ServiceState.RUNNING
    return report.state.is_trouble or (is_running and Effect.UNHEALTHY in judge_reasons(report.reasons).effects)


def _build_peer_view(heartbeat: Heartbeat, services: Services) -> PeerView:
    """Return a node's fitness and addresses in the form by which the failover rules rank successors."""
    holds = frozenset(held.address for held in heartbeat.holds)
    unable = heartbeat.unable.union(services.unable)
    failed = frozenset(services.failed) - heartbeat.unable
    return PeerView(
        heartbeat.fit,
        heartbeat.standby,
        holds,
        0,
        unable,
        heartbeat.lossy,
        failed=failed,
        doubted=frozenset(services.doubted),
    )
