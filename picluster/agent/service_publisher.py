"""Tells the peers, the log and the failover rules how this node's services do."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.agent.hosting.local_data import LocalData
from picluster.agent.hosting.services import LocalServices
from picluster.agent.hosting.waiting_clients import WaitingClients
from picluster.agent.late_renewals import LateRenewals
from picluster.agent.messenger import Messenger
from picluster.core.model.events import Event
from picluster.core.model.messages import DataReports
from picluster.failover.effects import Effect
from picluster.failover.member import Member

SERVICE_REPORT_INTERVAL_NS = 1_500_000_000


class ServicePublisher:
    def __init__(
        self,
        services: LocalServices,
        data: LocalData,
        member: Member,
        messenger: Messenger,
        waiting_clients: WaitingClients,
        late_renewals: LateRenewals,
        carry_out: Callable[[Sequence[Effect]], None],
        emit: Callable[[Event], None],
    ) -> None:
        self._services = services
        self._data = data
        self._member = member
        self._messenger = messenger
        self._waiting_clients = waiting_clients
        self._late_renewals = late_renewals
        self._carry_out = carry_out
        self._emit = emit
        self.due_ns = 0
        """When the state of the services is next sent to the peers."""
        self._has_sent_data_report = False
        """Whether peers have had a report on data, which an empty one has to replace."""

    def is_needed(self, now_ns: int) -> bool:
        """Return whether there is anything to publish: services, or a failed part of the companion."""
        companion = self._data.get_companion_status(now_ns)
        return self._services.reporter.needs_publishing or bool(companion and companion.failures)

    def publish_states(self, now_ns: int) -> None:
        """Send the state of this node's services and data to all peers, and emit events for its changes.

        The failover rules are told too, so that an address goes where its services are well.
        """
        self._services.outbox.has_news = False
        self.due_ns = now_ns + SERVICE_REPORT_INTERVAL_NS
        self._waiting_clients.update_queues(now_ns)
        why_late = self._late_renewals.describe_cause(now_ns, self._member.fitness.note)
        reports = self._services.reporter.build_reports(now_ns)
        for event in self._services.changes.take_new_events(now_ns, why_late, reports):
            self._emit(event)
        self._member.maintained = self._services.orders.maintained
        self._carry_out(self._member.set_unable(now_ns, *self._services.reporter.judge_addresses(now_ns, reports)))
        data_reports = self.build_data_reports(now_ns)
        # The data goes first, since `status` waits only for the services.
        if data_reports != DataReports() or self._has_sent_data_report:
            self._has_sent_data_report = True
            self._messenger.send_data_reports(now_ns, data_reports)
        self._messenger.send_services(now_ns, self._services.reporter.build_summary(now_ns, reports))

    def build_data_reports(self, now_ns: int) -> DataReports:
        reports = self._services.rehearsals.add_to_reports(
            now_ns, self._data.build_reports(now_ns, self._services.catalog.inventory.services)
        )
        return self._services.reachability.add_to_reports(now_ns, reports)
