"""Ties services to the leases of their addresses: tells the executor what is held until when, and follows their stops."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.executor_requests import ExecutorRequests
from picluster.agent.hosting.executor_tasks import ExecutorTasks
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.outbox import Outbox
from picluster.agent.hosting.paused_services import PausedServices
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.agent.hosting.service_states import ServiceStates
from picluster.agent.hosting.user_orders import UserOrders
from picluster.core.interfaces import Executor
from picluster.core.model.executor_messages import Drain, Drained, Leave, Left, Request
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service, ServiceState, drain_unit
from picluster.failover import effects

SLOW_STOP_S = 5
"""How much longer than its `stop_s` a service that leaves the inventory is waited for."""


class ServiceLeases:
    """The addresses that this node holds, as the executor has to know them."""

    def __init__(
        self,
        executor: Executor,
        catalog: ServiceCatalog,
        kept_orders: KeptOrders,
        orders: UserOrders,
        tasks: ExecutorTasks,
        states: ServiceStates,
        paused: PausedServices,
        handovers: DataHandovers,
        outbox: Outbox,
    ) -> None:
        self._executor = executor
        self._catalog = catalog
        self._kept_orders = kept_orders
        self._orders = orders
        self._tasks = tasks
        self._states = states
        self._paused = paused
        self.handovers = handovers
        self._outbox = outbox
        self._requests = ExecutorRequests(self._tasks.build_run_once_tasks)
        self.held_addresses: set[str] = set()
        self._taken_ns: dict[str, int] = {}
        """The time since which each address is held here."""
        self.start_ms: dict[str, int] = {}
        """The time from the takeover of its address to its first answer, by service."""
        self.pending_stops: dict[str, Leave] = {}
        self._draining: dict[str, int] = {}
        """The number of the last drain request, by address."""
        self._drained: list[str] = []
        self._stopped_unreported: list[str] = []
        """Addresses whose services have ended, without an executor that reports it."""
        self._removal_deadline_ns = 0

    def hold_addresses(self, holds: Iterable[effects.Hold]) -> None:
        """Tell the executor until when the addresses are held, so that their services start or keep running."""
        requests = (self._prepare_hold(hold.address, hold.until_ns, hold.alone_since_ns) for hold in holds)
        self._executor.ask_together([request for request in requests if request is not None])

    def _prepare_hold(self, address: str, until_ns: int, alone_since_ns: int) -> Request | None:
        """After a boot, nothing starts until the voters' orders are known."""
        is_new = address not in self.held_addresses
        self.held_addresses.add(address)
        if address not in self._catalog.service_addresses:
            return None
        self._outbox.has_news = self._outbox.has_news or is_new
        is_informed = self._kept_orders.may_start_services(self._catalog.inventory.configuration.voters)
        if not is_informed and not any(self._executor.runs(task.name) for task in self._tasks.build_run_once_tasks(address)):
            return None  # they may have been stopped while this node was off
        return self._requests.build_hold_request(
            address, until_ns, maintenance=self._orders.maintained, alone_since_ns=alone_since_ns
        )

    def release_address(self, address: str, *, may_return: bool = False) -> None:
        """Have the services of an address that is no longer held ended, or paused if it `may_return` and that is safe."""
        self._outbox.has_news = self._outbox.has_news or (
            address in self.held_addresses and address in self._catalog.service_addresses
        )
        self.held_addresses.discard(address)
        self._taken_ns.pop(address, None)
        for service in self._catalog.inventory.services_of(address):
            self.start_ms.pop(service.name, None)
        self.handovers.forget(address)
        self.pending_stops.pop(address, None)
        request = self._requests.build_release_request(address, may_return=may_return)
        if request is not None:
            self._executor.ask(request)

    def kill_paused_services(self, held_elsewhere: Collection[str]) -> None:
        """Have the executor kill the paused services of the addresses in `held_elsewhere`, which other nodes hold now."""
        for service in self._catalog.local_services:
            if service.address in held_elsewhere:
                self._paused.forget_kill(service.name)
        paused = {service.address for service in self._catalog.local_services if service.name in self._paused.since_ns}
        for address in held_elsewhere:
            if address in paused and (request := self._requests.build_kill_request(address)):
                self._executor.ask(request)

    def record_takeover_times(self, now_ns: int) -> None:
        self._taken_ns = {address: self._taken_ns.get(address, now_ns) for address in self.held_addresses}

    def record_start_time(self, answered_ns: int, service: str, address: str) -> None:
        """Note that the service answers. Only the first call after the takeover of its address sets its time."""
        if (taken_ns := self._taken_ns.get(address)) is not None:
            self.start_ms.setdefault(service, max(0, answered_ns - taken_ns) // 1_000_000)
            self._tasks.used_mb.pop(service, None)

    # ── a newer inventory ───────────────────────────────────────────────────────────────────────────────────────────

    def stop_removed(self, now_ns: int, newer: Inventory) -> bool:
        """Mark for stopping the services that may not run twice and that the newer inventory has no more.

        Returns whether to wait because any of them still runs here; repeat the call until it returns False. It also returns
        False when their time to stop is over, and in maintenance, where nothing is marked.
        """
        remaining_names = {service.name for service in newer.services}
        removed = [
            service
            for service in self._catalog.local_services
            if service.run is RunMode.ONCE and service.name not in remaining_names
        ]
        if self._orders.maintained or not any(self._executor.runs(service.name) for service in removed):
            return False
        if not self._tasks.removed_services:
            self._removal_deadline_ns = now_ns + (max(service.stop_s for service in removed) + SLOW_STOP_S) * 1_000_000_000
        self._tasks.removed_services = frozenset(
            service.name for service in removed
        )  # a still newer inventory may lack others
        return now_ns < self._removal_deadline_ns

    def kill_readdressed_services(self, inventory: Inventory) -> None:
        """Kill each paused service that has another address in this inventory: it must not go on by another lease."""
        addresses = {service.name: service.address for service in inventory.services}
        for service in self._catalog.local_services:
            is_moved = service.name in self._paused.since_ns and addresses.get(service.name) != service.address
            if is_moved and (request := self._requests.build_kill_request(service.address or "", is_taken=False)):
                self._executor.ask(request)

    # ── handovers ───────────────────────────────────────────────────────────────────────────────────────────────────

    def explain_pinned_address(self, address: str, identity: str = "") -> str:
        return self._orders.explain_pinned_address(address, identity)

    def list_services_to_copy(self, address: str) -> list[Service]:
        """Return the services of the address whose data the next holder needs from this node.

        For those that a user has stopped or that cannot run here, the voters' record suffices.
        """
        missing = {report.service for report in self._states.executor_reports if report.state is ServiceState.MISSING}
        with_volumes = (
            service for service in self._catalog.local_services if service.address == address and service.moving_volumes
        )
        runnable = (
            service
            for service in with_volumes
            if service.name not in missing and not service.describe_missing_data(self._catalog.node)
        )
        return [service for service in runnable if not self._kept_orders.is_stopped(service.name)]

    def stop_services(self, address: str) -> bool:
        """Ask the executor to stop the services of the address; `LocalServices.poll_stopped_addresses` reports the end.

        Returns False if there is nothing to wait for, since there has never been an executor that could have started one.
        """
        self.handovers.forget(address)
        leave = self._requests.build_stop_request(address)
        self.pending_stops[address] = leave
        return self._executor.ask(leave) or self._states.executor_heard_ns > 0

    def repeat_stops(self, now_ns: int) -> None:
        for leave in self.pending_stops.values():
            self._executor.ask(leave)
            if self._states.is_executor_absent(now_ns) and not any(self._executor.runs(task.name) for task in leave.tasks):
                # No service runs, and none can start without an executor.
                self._stopped_unreported.append(leave.address)

    def confirm_stop(self, answer: Left) -> bool:
        """End the pending stop that the executor answers. Returns False for the answer to any other request."""
        if not self._requests.is_expected_answer(answer.address, answer.number):
            return False
        self.pending_stops.pop(answer.address, None)
        return True

    def take_unreported_stops(self) -> list[str]:
        """Return the addresses whose services have ended while the executor is absent, each only once."""
        addresses = self._stopped_unreported
        self._stopped_unreported = []
        for address in addresses:
            self.pending_stops.pop(address, None)
        return addresses

    def resume_services(self, address: str) -> None:
        """Let the services of the address run again, because its handover was cancelled."""
        self.handovers.forget(address)
        self.pending_stops.pop(address, None)
        self._stopped_unreported = [other for other in self._stopped_unreported if other != address]
        request = self._requests.build_resume_request(address)
        if request is not None:
            self._executor.ask(request)

    def start_draining(self, address: str) -> bool:
        """Ask the executor to let the reverse proxy finish its open requests at the address; `take_drained_addresses`
        reports the end.

        Returns False if the address has no reverse proxy here, or no executor listens.
        """
        reverse_proxy = next(
            (service for service in self._catalog.local_services if service.answers_at and service.address == address), None
        )
        if reverse_proxy is None:
            return False
        number = self._draining.get(address, 0) + 1
        self._draining[address] = number
        return self._executor.ask(Drain(address, number, drain_unit(reverse_proxy.name)))

    def confirm_drain(self, answer: Drained) -> None:
        if self._draining.get(answer.address) == answer.number:
            self._drained.append(answer.address)

    def take_drained_addresses(self) -> list[str]:
        """Return the addresses whose open requests have ended since the last call."""
        addresses = self._drained
        self._drained = []
        return addresses
