"""The agent's part in running services with its addresses: it tells the executor which addresses are held until when, and
sends the state of the services to all nodes."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from picluster.agent.hosting.app_moves import AppMoves
from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.executor_requests import ExecutorRequests
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.local_rehearsals import LocalRehearsals
from picluster.agent.hosting.maintenance import Maintenance
from picluster.agent.hosting.paused_services import PausedServices, find_pausable
from picluster.agent.hosting.reachability import Reachability
from picluster.agent.hosting.service_events import ServiceEvents
from picluster.agent.hosting.service_states import ServiceStates
from picluster.core.app_marks import MARK_LINE, AppMark, describe_absence, describe_refusal
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model import messages
from picluster.core.model.containers import IMAGES
from picluster.core.model.events import Event
from picluster.core.model.executor_messages import DataSent, Drain, Drained, Guard, Leave, Left, Restart, Status, Task
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState, drain_unit
from picluster.core.ports import BootRecord, Executor, OrderCard
from picluster.failover.leaving import LONGEST_COPY_NS, LONGEST_DRAIN_NS
from picluster.inventory.app_parts import group_services_into_apps

REPEAT_REQUESTS_NS = 2_000_000_000
SLOW_STOP_S = 5
"""How much longer than its `stop_s` a service that leaves the inventory is waited for."""
TRANSITIONAL_STATES = (ServiceState.STOPPED, ServiceState.STARTING, ServiceState.STOPPING)


class LocalServices:
    """The services of one node. No method blocks."""

    def __init__(
        self,
        executor: Executor,
        boot: BootRecord,
        node: str,
        inventory: Inventory,
        wall_s: Callable[[], float] = time.time,
        *,
        card: OrderCard | None = None,
    ) -> None:
        self.has_news = False
        """Whether something has changed that peers should know; the caller that sends it resets this."""
        self._executor = executor
        self._node = node
        self._inventory = inventory
        self._service_addresses = _find_service_addresses(inventory)
        """Addresses that have a service, or had one."""
        self._boot = boot
        self._orders = KeptOrders(boot, card, node, inventory)
        self._maintenance = Maintenance(boot.maintenance(), boot.uptime_ns())
        self.maintained = self._maintenance.is_in_maintenance(node)
        """Whether this node is in maintenance: picluster starts, stops and moves nothing here, but continues to monitor."""
        self._requests = ExecutorRequests(self._build_run_once_tasks)
        self.handovers = DataHandovers(executor.ask)
        self.rehearsals = LocalRehearsals()
        self.reachability = Reachability(node)
        self._pending_stops: dict[str, Leave] = {}
        self._draining: dict[str, int] = {}
        """The number of the last drain request, by address."""
        self._drained: list[str] = []
        self._stopped_unreported: list[str] = []
        """Addresses whose services have ended, without an executor that reports it."""
        self._removed_services: frozenset[str] = frozenset()
        """Services that stop because a newer inventory has them no more."""
        self._removal_deadline_ns = 0
        self._paused = PausedServices(node)
        self._states = ServiceStates(executor, node, self._orders, self.handovers)
        self._events = ServiceEvents(node, self._paused)
        self._updating_until_ns: dict[str, int] = {}
        self._held_addresses: set[str] = set()
        self._taken_ns: dict[str, int] = {}
        """The time since which each address is held here."""
        self._start_ms: dict[str, int] = {}
        """The time from the takeover of its address to its first answer, by service."""
        self._restarted: set[str] = set()
        """Services whose restart was ordered, until they have stopped."""
        self._used_mb: dict[str, int] = {}
        """The memory that each service uses on another node, until it has run here."""
        self._next_repeat_ns = 0
        self._wall_s = wall_s
        self._moves_by_app: dict[str, AppMoves] = {}
        """The state that decides whether an app should leave this node, by app."""
        self._index_services()

    def _index_services(self) -> None:
        """Compute from the inventory which services may run here, which may be paused, and which apps they form.

        The failures of an app that was edited are forgotten, so that it has a new chance.
        """
        candidate_addresses = self._list_candidate_addresses()
        self._services_here = [
            service
            for service in self._inventory.services
            if service.address is None or service.address in candidate_addresses
        ]
        self._pausable = find_pausable(self._get_local_services(), self._updating_until_ns)
        self._orders.use_services(self._inventory.services)
        apps = group_services_into_apps(
            service for service in self._get_local_services() if service.run is RunMode.ONCE and service.container
        )
        unchanged_moves = {name: moves for name, moves in self._moves_by_app.items() if moves.app == apps.get(name)}
        self._moves_by_app = {name: unchanged_moves.get(name) or AppMoves(app) for name, app in apps.items()}
        self._moves_by_part = {part.name: moves for moves in self._moves_by_app.values() for part in moves.app.parts}

    def _get_app_moves(self, service: str) -> AppMoves | None:
        """Return the object that decides whether the service's app should move; None if the service is part of no such
        app."""
        return self._moves_by_part.get(service)

    def stop_removed(self, now_ns: int, newer: Inventory) -> bool:
        """Mark for stopping the services that may not run twice and that the newer inventory has no more.

        Returns whether to wait because any of them still runs here; repeat the call until it returns False. It also returns
        False when their time to stop is over, and in maintenance, where nothing is marked. The first marking starts that
        time, and later calls replace the set of marked services.
        """
        remaining_names = {service.name for service in newer.services}
        removed = [
            service
            for service in self._get_local_services()
            if service.run is RunMode.ONCE and service.name not in remaining_names
        ]
        if self.maintained or not any(self._executor.runs(service.name) for service in removed):
            return False
        if not self._removed_services:
            self._removal_deadline_ns = now_ns + (max(service.stop_s for service in removed) + SLOW_STOP_S) * 1_000_000_000
        self._removed_services = frozenset(service.name for service in removed)  # a still newer inventory may lack others
        return now_ns < self._removal_deadline_ns

    def use_inventory(self, inventory: Inventory) -> None:
        """Switch to a new inventory. A paused service whose address changes is killed: it must not go on by another lease.

        The marks of `stop_removed` are cleared, the services are indexed anew, and the requests to the executor become due
        at once.
        """
        addresses = {service.name: service.address for service in inventory.services}
        for service in self._get_local_services():
            is_moved = service.name in self._paused.since_ns and addresses.get(service.name) != service.address
            if is_moved and (request := self._requests.build_kill_request(service.address or "", is_taken=False)):
                self._executor.ask(request)
        self._inventory = inventory
        self._next_repeat_ns = 0
        self._removed_services = frozenset()
        self._service_addresses |= _find_service_addresses(inventory)
        self._index_services()

    # ── the executor ────────────────────────────────────────────────────────────────────────────────────────────────

    def repeat_requests(self, now_ns: int) -> None:
        """Repeat the requests to the executor at intervals: it may have restarted, or have missed a datagram.

        Requests for copies are repeated too, and marks of updates expire. If the executor is absent, a pending stop counts
        as done when none of its services runs. Every call sets `has_news` if the state of the orders' storage has changed.
        """
        self.has_news |= self._orders.has_storage_changed()
        if now_ns < self._next_repeat_ns:
            return
        self._next_repeat_ns = now_ns + REPEAT_REQUESTS_NS
        self.handovers.repeat_requests(now_ns)
        self._expire_updates(now_ns)
        tasks = self._build_all_tasks()
        if tasks or self._states.executor_heard_ns:
            self._executor.ask(Guard(tasks, self.maintained))
        for leave in self._pending_stops.values():
            self._executor.ask(leave)
            if self._states.is_executor_absent(now_ns) and not any(self._executor.runs(task.name) for task in leave.tasks):
                # No service runs, and none can start without an executor.
                self._stopped_unreported.append(leave.address)

    def hold_address(self, address: str, until_ns: int, alone_since_ns: int = 0) -> None:
        """Tell the executor that the address is held until `until_ns`, so that its services start or keep running.

        No other node has held it since `alone_since_ns`. After a boot, nothing starts until the voters' orders are known.
        The address is recorded as held in any case, and a new one with services sets `has_news`.
        """
        is_new = address not in self._held_addresses
        self._held_addresses.add(address)
        if address not in self._service_addresses:
            return
        self.has_news = self.has_news or is_new
        is_informed = self._orders.may_start_services(self._inventory.configuration.voters)
        if not is_informed and not any(self._executor.runs(task.name) for task in self._build_run_once_tasks(address)):
            return  # they may have been stopped while this node was off
        request = self._requests.build_hold_request(
            address, until_ns, maintenance=self.maintained, alone_since_ns=alone_since_ns
        )
        if request is not None:
            self._executor.ask(request)

    def release_address(self, address: str, *, may_return: bool = False) -> None:
        """Have the services of an address that is no longer held ended, or paused if it `may_return` and that is safe.

        Its pending stop, its data handover and its services' start times are forgotten. `has_news` is set if it was held and
        has services.
        """
        self.has_news = self.has_news or (address in self._held_addresses and address in self._service_addresses)
        self._held_addresses.discard(address)
        self._taken_ns.pop(address, None)
        for service in self._inventory.services_of(address):
            self._start_ms.pop(service.name, None)
        self.handovers.forget(address)
        self._pending_stops.pop(address, None)
        request = self._requests.build_release_request(address, may_return=may_return)
        if request is not None:
            self._executor.ask(request)

    def kill_paused_services(self, held_elsewhere: Collection[str]) -> None:
        """Have the executor kill the paused services of the addresses in `held_elsewhere`, which other nodes hold now.
        Earlier kills of these addresses' services are forgotten."""
        for service in self._get_local_services():
            if service.address in held_elsewhere:
                self._paused.forget_kill(service.name)
        paused = {service.address for service in self._get_local_services() if service.name in self._paused.since_ns}
        for address in held_elsewhere:
            if address in paused and (request := self._requests.build_kill_request(address)):
                self._executor.ask(request)

    def stop_services(self, address: str) -> bool:
        """Ask the executor to stop the services of the address; `poll_stopped_addresses` reports when that is done.

        Returns False if there is nothing to wait for, since there has never been an executor that could have started one.
        """
        self.handovers.forget(address)
        leave = self._requests.build_stop_request(address)
        self._pending_stops[address] = leave
        return self._executor.ask(leave) or self._states.executor_heard_ns > 0

    def resume_services(self, address: str) -> None:
        """Let the services of the address run again, because its handover was cancelled.

        Its data handover is forgotten, and so is its stop, whether pending or done but not yet reported.
        """
        self.handovers.forget(address)
        self._pending_stops.pop(address, None)
        self._stopped_unreported = [other for other in self._stopped_unreported if other != address]
        request = self._requests.build_resume_request(address)
        if request is not None:
            self._executor.ask(request)

    def list_services_to_copy(self, address: str) -> list[Service]:
        """Return the services of the address whose data the next holder needs from this node.

        For those that a user has stopped or that cannot run here, the voters' record suffices.
        """
        missing = {report.service for report in self._states.executor_reports if report.state is ServiceState.MISSING}
        with_volumes = (
            service for service in self._get_local_services() if service.address == address and service.moving_volumes
        )
        runnable = (
            service
            for service in with_volumes
            if service.name not in missing and not service.describe_missing_data(self._node)
        )
        return [service for service in runnable if not self._orders.is_stopped(service.name)]

    def start_draining(self, address: str) -> bool:
        """Ask the executor to let the front door finish its open requests at the address; `take_drained_addresses` reports
        the end.

        Returns False if the address has no front door here, or no executor listens.
        """
        front_door = next(
            (service for service in self._get_local_services() if service.answers_at and service.address == address), None
        )
        if front_door is None:
            return False
        number = self._draining.get(address, 0) + 1
        self._draining[address] = number
        return self._executor.ask(Drain(address, number, drain_unit(front_door.name)))

    def take_drained_addresses(self) -> list[str]:
        """Return the addresses whose open requests have ended since the last call."""
        addresses = self._drained
        self._drained = []
        return addresses

    def poll_stopped_addresses(self, now_ns: int, readable: Collection[int]) -> list[str]:
        """Process the answers of executor and replicator, and return the addresses whose services have stopped as requested.

        The returned stops are no longer pending. Answers are read only if the executor's socket is among the `readable`
        descriptors. Drained addresses are queued for `take_drained_addresses`.
        """
        addresses = self._stopped_unreported
        self._stopped_unreported = []
        for address in addresses:
            self._pending_stops.pop(address, None)
        if not readable or self._executor.fileno() not in readable:
            return addresses
        for answer in self._executor.answers():
            if isinstance(answer, DataSent):
                self.handovers.receive(now_ns, answer)
                continue
            self._states.executor_heard_ns = now_ns
            if isinstance(answer, Status):
                self._receive_executor_reports(now_ns, answer.reports)
            elif isinstance(answer, Drained):
                if self._draining.get(answer.address) == answer.number:
                    self._drained.append(answer.address)
            elif isinstance(answer, Left) and self._requests.is_expected_answer(answer.address, answer.number):
                self._pending_stops.pop(answer.address, None)
                addresses.append(answer.address)
        return addresses

    @property
    def longest_stop_ns(self) -> int:
        """How long it may take to stop all services that may not run twice, copy their data, and end the requests to
        sites."""
        stop_ns = (
            sum(service.stop_s for service in self._get_local_services() if service.run is RunMode.ONCE) * 1_000_000_000
        )
        # Data is copied both before and after the stop.
        stop_ns += 2 * LONGEST_COPY_NS * any(service.moving_volumes for service in self._get_local_services())
        return stop_ns + LONGEST_DRAIN_NS * any(service.answers_at for service in self._get_local_services())

    # ── orders of users ─────────────────────────────────────────────────────────────────────────────────────────────

    def give_order(self, service: str, *, stopped: bool, lasting: bool = False) -> None:
        """Order the service to stop on all nodes if `stopped`, or else let it start again. A `lasting` stop outlasts a power
        cut.

        Raises ValueError if no service has that name, if the order is not allowed now, and if it cannot be recorded.
        """
        names = [service.name for service in self._inventory.services]
        if service not in names:
            raise ValueError(f"there is no service {service!r}; there are: {', '.join(names) or 'none'}")
        self._refuse_in_maintenance(service)
        if not stopped:
            self._refuse_if_absent(service)
        self._orders.give_order(service, stopped=stopped, lasting=lasting)
        try:
            self._orders.save_orders()
        except OSError as error:
            raise ValueError(
                f"done, but it may be lost when the agent restarts, since it cannot be recorded: {error}"
            ) from error
        finally:
            self._apply_orders([service])  # after the record, which the unit's start condition reads

    def apply_app_marks(self, marks: Collection[AppMark]) -> None:
        """Adopt the newer ones of these marks, which say who has an app, and start or stop its services accordingly.

        Raises ValueError for a mark that cannot be stored.
        """
        for mark in marks:
            if not MARK_LINE.fullmatch(mark.line):
                raise ValueError(f"{mark.line!r} is no mark of an app")
        self._apply_orders(self._orders.learn_marks(marks))

    def _refuse_if_absent(self, service: str) -> None:
        """Raise ValueError if a mark says that the service's app is not in this cluster now."""
        if absence := self._orders.absences.get(service):
            raise ValueError(describe_refusal(absence))

    def is_node_in_maintenance(self, node: str) -> bool:
        """Return whether the named node is in maintenance, as far as this node knows."""
        return self._maintenance.is_in_maintenance(node)

    def set_maintenance(self, now_ns: int, nodes: Collection[str], *, on: bool) -> None:
        """Begin or end maintenance of these nodes or, if none is named, of all.

        Raises ValueError for a node that does not exist, and if the order cannot be recorded. A true `on` begins it. Nothing
        happens if all the nodes are in that state already.
        """
        node_names = self._inventory.node_names
        if unknown_nodes := [node for node in nodes if node not in node_names]:
            raise ValueError(f"there is no node {unknown_nodes[0]!r}; there are: {', '.join(node_names)}")
        if all(self._maintenance.is_in_maintenance(node) is on for node in nodes or node_names):
            return  # no new order, so that the time since its beginning stays
        self._maintenance.give_order(now_ns, nodes, on=on)
        self._apply_maintenance()
        try:
            self._boot.remember_maintenance(self._maintenance.list_orders(now_ns))
        except OSError as error:
            raise ValueError(
                f"done, but it may be lost when the agent restarts, since it cannot be recorded: {error}"
            ) from error

    def receive_peer_data(self, now_ns: int, message: messages.DataReports, sender: str) -> None:
        """Remember how much memory each service uses on a peer, for its first start here, and what the peer cannot reach."""
        self.has_news |= self.reachability.receive_peer(now_ns, sender, message)
        self._used_mb |= {report.service: report.memory_mb for report in message.reports if report.memory_mb}

    def receive_peer_summary(self, now_ns: int, summary: messages.Services, sender: str = "") -> None:
        """Adopt and apply a peer's newer service orders, maintenance orders and app marks, and note how apps do there.

        `sender` is the peer's name. It counts towards the majority whose orders must be known before services start.
        """
        reports = {report.service: report for report in summary.reports}
        for moves in self._moves_by_app.values():
            moves.receive_peer_reports(now_ns, reports, is_unable=moves.app.parts[0].address in summary.unable)
        if self._maintenance.merge_orders(now_ns, summary.maintenance):
            self._apply_maintenance()
            with suppress(OSError):  # the peer has it recorded as well
                self._boot.remember_maintenance(self._maintenance.list_orders(now_ns))
        if summary.order_storage and (changed := self._orders.learn_marks(summary.order_storage.marks)):
            self._apply_orders(changed)
        if new_orders := self._orders.receive_peer_orders(sender, summary.orders):
            self._apply_orders([order.service for order in new_orders])

    def restart(self, service: str, reason: str = "") -> None:
        """Ask the executor to restart the service on this node. Raises ValueError if that is not allowed or possible."""
        if service not in {service.name for service in self._get_local_services()}:
            raise ValueError(f"no service {service!r} may run here")
        self._refuse_in_maintenance(service)
        self._refuse_if_absent(service)
        if self._orders.is_stopped(service):
            raise ValueError(f"{service} was stopped by hand; start it: picluster services start {service}")
        if not self._ask_to_restart(service):
            raise ValueError(f"{service} cannot be restarted: no executor answers on this node")
        self._restarted.add(service)
        if reason:
            self._events.record_restart(service, reason)
            self.has_news = True
        if moves := self._get_app_moves(service):
            moves.clear_failure()

    def _ask_to_restart(self, service: str) -> bool:
        """Send the executor a restart request, and return whether it could be sent.

        The list of services goes first: an executor that has just started, or has an older inventory, would ignore a service
        that it does not know.
        """
        self._orders.note_start(service)
        return self._executor.ask(Guard(self._build_all_tasks(), self.maintained)) and self._executor.ask(Restart(service))

    def _refuse_in_maintenance(self, service: str) -> None:
        """Raise ValueError if any node that may run the service is in maintenance."""
        [definition] = [candidate for candidate in self._inventory.services if candidate.name == service]
        floating = self._inventory.configuration.find_address(definition.address or "")
        candidates = floating.candidate_names if floating else self._inventory.node_names
        maintained = [node for node in candidates if self._maintenance.is_in_maintenance(node)]
        if maintained:
            problem = f"{maintained[0]} is in maintenance, so picluster does not start or stop {service}"
            raise ValueError(f"{problem}. Use systemctl with {definition.unit} there, or end it: picluster maintenance off")

    def _apply_maintenance(self) -> None:
        """Update whether this node is in maintenance, and tell the executor of a change.

        When maintenance ends, failed checks are forgotten and the orders for services are applied. `has_news` is set even if
        nothing has changed here.
        """
        was_maintained = self.maintained
        self.maintained = self._maintenance.is_in_maintenance(self._node)
        self.has_news = True
        if was_maintained == self.maintained:
            return
        self._executor.ask(Guard(self._build_all_tasks(), self.maintained))
        if not self.maintained:
            for run in self._states.active_runs.values():
                run.problem = ""
            self._apply_orders([order.service for order in self._orders])

    def _apply_orders(self, services: Collection[str]) -> None:
        """Apply the changed start and stop orders of these services, and forget the failures of their apps. In maintenance
        nothing is started.

        The executor receives the orders with the next renewal or repetition. It does not start services that run everywhere
        by itself, so these need a request. The repetition is made due at once, and `has_news` is set.
        """
        self.has_news = True
        self._next_repeat_ns = 0
        for moves in filter(None, map(self._get_app_moves, services)):
            moves.clear_failure()
        if self.maintained:
            return  # this runs again when maintenance ends
        ended = {
            report.service
            for report in self._states.executor_reports
            if report.state in (ServiceState.STOPPED, ServiceState.FAILED)
        }
        for service in self._get_local_services():
            should_run = service.name in services and not self._orders.is_stopped(service.name)
            if should_run and service.run is RunMode.EVERYWHERE and service.name in ended:
                self._ask_to_restart(service.name)

    # ── state ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def record_check(self, now_ns: int, service: str, problem: str, *, passed: bool = True) -> None:
        """Record the result of a service's health check, unless the service is paused or does not run. Raises ValueError if
        no such service may run here.

        `problem` is empty while the service counts as healthy, even if the last check has not `passed`.
        """
        if service not in {service.name for service in self._get_local_services()}:
            raise ValueError(f"no service {service!r} may run here")
        if service in self._paused.since_ns:
            return
        if service in self._states.active_runs and self._states.active_runs[service].record_check(
            now_ns, problem, passed=passed
        ):
            self.has_news = True

    def mark_updating(self, service: str, until_ns: int) -> None:
        """Keep the service's address here until `until_ns` even if it fails, since its update is on trial and would be
        undone.

        Meanwhile the service may not be paused either.
        """
        self._updating_until_ns[service] = until_ns
        self._pausable = find_pausable(self._get_local_services(), self._updating_until_ns)

    def _expire_updates(self, now_ns: int) -> None:
        """Stop treating services as being updated when their time is over, so that they may be paused again."""
        if self._updating_until_ns:
            self._updating_until_ns = {name: end_ns for name, end_ns in self._updating_until_ns.items() if now_ns < end_ns}
            self._pausable = find_pausable(self._get_local_services(), self._updating_until_ns)

    def build_reports(self, now_ns: int) -> tuple[ServiceReport, ...]:
        """Return the state of each service that may run here. Also updates the decisions whether apps should move."""
        executor_reports = {report.service: report for report in self._states.executor_reports}
        absent = self._states.is_executor_absent(now_ns)
        reports = {}
        for service in self._get_local_services():
            is_held = service.address in self._held_addresses
            report = self._states.judge_service(
                now_ns,
                service,
                executor_reports.get(service.name),
                absent=absent,
                maintained=self.maintained,
                is_held=is_held,
            )
            reports[service.name] = self.reachability.judge_report(now_ns, service, report)
        passed = [name for name, run in self._states.active_runs.items() if run.passed_ns is not None]
        for moves in self._moves_by_app.values():
            reports |= moves.update_verdict(
                now_ns, self._wall_s(), reports, passed, is_held=self._should_run(now_ns, moves.app.parts)
            )
        return tuple(reports.values())

    def _should_run(self, now_ns: int, parts: Sequence[Service]) -> bool:
        """Return whether an app should run here: its address is held and not leaving, and no part is stopped or updating.

        The other parts may well fail while one is stopped by hand.
        """
        is_stopped_or_updating = any(
            self._orders.is_stopped(part.name) or now_ns < self._updating_until_ns.get(part.name, 0) for part in parts
        )
        return (
            parts[0].address in self._held_addresses
            and parts[0].address not in self._pending_stops
            and not is_stopped_or_updating
        )

    def list_services_about_to_answer(self, now_ns: int) -> list[Service]:
        """Return the services that run once with an address that is held here, and that are starting, restarting or moving.
        Paused services are left out, and in maintenance the list is empty."""
        held = (service for service in self._inventory.services if service.address in self._held_addresses)
        awaited = [
            service
            for service in held
            if service.run is RunMode.ONCE and self._states.is_first_answer_pending(now_ns, service.name)
        ]
        if not awaited or self.maintained:
            return []
        states = {
            report.service: report.state for report in self.build_reports(now_ns) if not report.find_reason(Code.PAUSED)
        }
        return [service for service in awaited if states.get(service.name) in TRANSITIONAL_STATES]

    @property
    def needs_publishing(self) -> bool:
        """Whether there are services, marks or maintenance orders, so that peers need this node's summary at intervals."""
        return bool(self._inventory.services or self._orders.marks) or self._maintenance.has_orders

    def build_summary(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> messages.Services:
        """Return the message for peers with the states of this node's services and the orders that it knows.

        A caller that has the present `reports` passes them, to save their computation.
        """
        maintenance = self._maintenance.list_orders(now_ns)
        reports = reports or self.build_reports(now_ns)
        timed_reports = tuple(replace(report, start_ms=self._start_ms.get(report.service)) for report in reports)
        return messages.Services(
            timed_reports,
            tuple(self.find_unservable_addresses(now_ns, reports)),
            tuple(self._orders),
            maintenance,
            self._orders.get_storage_state(),
        )

    def find_unservable_addresses(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> dict[str, str]:
        """Return the addresses that other nodes should take because their services do not work here, each with the reason.

        In maintenance, held addresses stay, and no others should come.
        """
        if self.maintained:
            return dict.fromkeys(self._list_candidate_addresses() - self._held_addresses, f"{self._node} is in maintenance")
        reasons = dict[str, str]()
        failed_rehearsals = self.rehearsals.list_apps_left_to_others(now_ns)
        for report, service in zip(reports or self.build_reports(now_ns), self._get_local_services(), strict=True):
            if self._orders.is_stopped(service.name) or now_ns < self._updating_until_ns.get(service.name, 0):
                continue
            is_able = report.can_run
            if (moves := self._get_app_moves(service.name)) and report.state is not ServiceState.MISSING:
                is_able = not moves.failure or moves.failure.service != service.name
            is_held = service.address in self._held_addresses
            if service.address and (self._states.is_unready(service, report, is_held=is_held) or not is_able):
                reasons.setdefault(
                    service.address, f"{service.name} is {report.state.value}: {report.note}".removesuffix(": ")
                )
            elif service.address and not is_held and service.app_name in failed_rehearsals:
                reasons.setdefault(service.address, f"{service.app_name}: {Reason(Code.REHEARSAL_FAILED)}")
        return reasons

    def take_new_events(self, now_ns: int, why_late: str = "", reports: Sequence[ServiceReport] = ()) -> Iterator[Event]:
        """Yield the events since the last call: services that started, stopped or failed, and changes of maintenance.

        Also records how long services took to start. `why_late` tells what would keep this node from renewing its leases.
        Each event is yielded only once. `reports` are the services' present reports, and are built anew if empty.
        """
        yield from self._events.report_maintenance(maintained=self.maintained)
        addresses = {service.name: service.address or "" for service in self._get_local_services()}
        yield from self._events.report_removals(addresses)
        yield from self._events.report_restarts(addresses)
        yield from self._events.report_pauses(addresses, why_late)
        yield from self._events.report_slow_stops(addresses, self._get_local_services(), self._moves_by_part)
        self._taken_ns = {address: self._taken_ns.get(address, now_ns) for address in self._held_addresses}
        for report in reports or self.build_reports(now_ns):
            if (
                report.state is ServiceState.RUNNING
                and (taken_ns := self._taken_ns.get(addresses[report.service])) is not None
            ):
                self._start_ms.setdefault(report.service, (now_ns - taken_ns) // 1_000_000)
                self._used_mb.pop(report.service, None)
            if self._events.record_health(report):
                address = addresses[report.service]
                yield self._events.build_state_event(report, address, partial(self._explain_stop, now_ns, report, address))
                self._restarted.discard(report.service)

    def _explain_stop(self, now_ns: int, report: ServiceReport, address: str) -> str:
        """Return why picluster has stopped the service, or an empty string if it ended for another reason."""
        name = report.service
        if absence := self._orders.absences.get(name):
            return f"it {describe_absence(absence)}"
        if self._orders.is_stopped(name):
            return str(Reason(Code.STOPPED_BY_HAND))
        if report.state is ServiceState.MISSING or report.find_reason(Code.LEASE_KILL):
            return ""
        if any(task.name == name for task in self._build_run_once_tasks(address)) and (
            address in self._pending_stops or address not in self._held_addresses
        ):
            return f"its address {address} leaves this node"
        if now_ns < self._updating_until_ns.get(name, 0):
            return "it is being updated or restarted"
        return "its restart was ordered" if name in self._restarted else ""

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _receive_executor_reports(self, now_ns: int, reports: tuple[ServiceReport, ...]) -> None:
        """Store the executor's reports, update pauses and readiness, and restart services that an outdated order stopped.

        `has_news` is set if a service's state or note has changed.
        """

        def list_states(service_reports: tuple[ServiceReport, ...]) -> list[tuple[str, ServiceState, str]]:
            """Return the name, state and note of each report, which are the fields whose change is news for peers."""
            return [(report.service, report.state, report.note) for report in service_reports]

        self.has_news = self.has_news or list_states(reports) != list_states(self._states.executor_reports)
        self._events.record_slow_stops(self._states.executor_reports, reports)
        self._states.executor_reports = reports
        resumed = self._paused.track_pauses(now_ns, reports)
        if ended := self._orders.take_wrongly_stopped(now_ns, reports):
            self._apply_orders(ended)
        self._states.update_runs(now_ns, self._get_local_services(), resumed)

    def _get_local_services(self) -> list[Service]:
        """Return the services that may run on this node."""
        return self._services_here

    def _list_candidate_addresses(self) -> set[str]:
        """Return the names of the addresses that this node may hold."""
        configuration = self._inventory.configuration
        return {floating.name for floating in configuration.addresses if floating.priority_of(self._node) is not None}

    def _build_all_tasks(self) -> tuple[Task, ...]:
        """Return the executor's task for each service that may run on this node and can have its data here."""
        return tuple(
            self._build_task(service)
            for service in self._get_local_services()
            if not service.describe_missing_data(self._node)
        )

    def _build_run_once_tasks(self, address: str) -> list[Task]:
        """Return the executor's tasks for the services of the address that may not run twice, except those being removed and
        those whose data is not on this node."""
        services = [
            service
            for service in self._get_local_services()
            if service.address == address and not service.describe_missing_data(self._node)
        ]
        return [
            self._build_task(service)
            for service in services
            if service.run is RunMode.ONCE and service.name not in self._removed_services
        ]

    def _build_task(self, service: Service) -> Task:
        """Return the description of a service that the executor needs to start, pause and stop it."""
        once = service.run is RunMode.ONCE
        stopped = self._orders.is_stopped(service.name)
        return Task(
            *(service.name, service.unit, service.after, service.devices, once, service.memory_mb, stopped, service.stop_s),
            volumes=tuple(volume.name for volume in service.volumes if volume.is_copied),
            image=f"{IMAGES}/{service.name}/manifest" if service.container else "",
            restart=service.restart,
            serves=service.is_used_by_clients,
            shares=service.container.shares if service.container else (),
            priority=service.priority if service.app else None,
            start_ms=self.rehearsals.get_ready_ms(service.app_name),
            used_mb=self._used_mb.get(service.name, 0),
            may_pause=service.name in self._pausable,
            app=service.app,
        )


def _find_service_addresses(inventory: Inventory) -> frozenset[str]:
    """Return the names of the floating addresses that have a service."""
    return frozenset(service.address for service in inventory.services if service.address is not None)
