"""Tells the peers, the log and the failover rules how this node's services do."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.agent.hosting.local_data import LocalData
from picluster.agent.hosting.paused_services import LateRenewals
from picluster.agent.hosting.services import LocalServices
from picluster.agent.hosting.waiting_clients import WaitingClients
from picluster.agent.messenger import Messenger
from picluster.core.frozen import replace
from picluster.core.model.events import Event
from picluster.core.model.messages import DataReports
from picluster.failover.effects import Effect
from picluster.failover.member import Member

SERVICE_REPORT_INTERVAL_NS = 1_500_000_000
PROGRESS_PAUSE_NS = 20_000_000
"""The progress of many starts is published after a pause of this length for each of them. A report names all services, so
one for each step would cost the square of their number."""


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
        on_change: Callable[[], None],
    ) -> None:
        self._services = services
        self._data = data
        self._member = member
        self._messenger = messenger
        self._waiting_clients = waiting_clients
        self._late_renewals = late_renewals
        self._carry_out = carry_out
        self._emit = emit
        self._on_change = on_change
        self.due_ns = 0
        """When the state of the services is next sent to the peers."""
        self._published_ns = 0
        self._taken_names: tuple[tuple[str, str], ...] = ()
        self._has_sent_data_report = False
        """Whether peers have had a report on data, which an empty one has to replace."""

    def is_needed(self, now_ns: int) -> bool:
        """Return whether there is anything to publish: services, a failed part of the companion, or a taken name."""
        companion = self._data.get_companion_status(now_ns)
        return self._services.reporter.needs_publishing or bool((companion and companion.failures) or self._taken_names)

    def note_taken_names(self, taken: tuple[tuple[str, str], ...]) -> None:
        """Have peers told which names in `.local` other devices have."""
        self._services.outbox.has_data_news |= taken != self._taken_names
        self._taken_names = taken

    def publish_news(self, now_ns: int) -> None:
        outbox = self._services.outbox
        if outbox.has_data_news:
            self.publish_states(now_ns)
        elif outbox.has_news or (
            outbox.has_progress and now_ns >= self._published_ns + self._services.starting_count * PROGRESS_PAUSE_NS
        ):
            self._publish_services(now_ns)
        elif outbox.has_new_run:
            self._on_change()
        outbox.has_new_run = False

    def publish_states(self, now_ns: int) -> None:
        outbox = self._services.outbox
        outbox.has_news |= outbox.has_data_news
        outbox.has_data_news = False
        self.due_ns = now_ns + SERVICE_REPORT_INTERVAL_NS
        data_reports = self.build_data_reports(now_ns)
        # The data goes first, since `status` waits only for the services.
        if data_reports != DataReports() or self._has_sent_data_report:
            self._has_sent_data_report = True
            self._messenger.send_data_reports(now_ns, data_reports)
        self._publish_services(now_ns)

    def _publish_services(self, now_ns: int) -> None:
        """Send the state of this node's services to all peers, and emit events for its changes.

        The failover rules are told too, so that an address goes where its services are well.
        """
        outbox = self._services.outbox
        has_changed = outbox.has_news or outbox.has_progress
        outbox.has_news = False
        outbox.has_progress = False
        self._published_ns = now_ns
        reporter = self._services.reporter
        reports = reporter.build_reports(now_ns)
        self._waiting_clients.update_queues(now_ns, reports)
        why_late = self._late_renewals.describe_cause(now_ns, self._member.fitness.note)
        for event in self._services.changes.take_new_events(now_ns, why_late, reports):
            self._emit(event)
        self._member.maintained = self._services.orders.maintained
        self._carry_out(self._member.set_unable(now_ns, *reporter.judge_addresses(now_ns, reports)))
        self._messenger.send_services(now_ns, reporter.build_summary(now_ns, reports))
        if has_changed:
            self._on_change()

    def build_data_reports(self, now_ns: int) -> DataReports:
        reports = self._services.rehearsals.add_to_reports(
            now_ns, self._data.build_reports(now_ns, self._services.catalog.inventory.services)
        )
        reports = self._services.reachability.add_to_reports(now_ns, reports)
        return replace(reports, taken_names=self._taken_names) if self._taken_names else reports
