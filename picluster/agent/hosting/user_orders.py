"""Carries out what users order, on this node or on a peer: stops, starts, restarts, marks of apps, and maintenance.

An order that a command owns (`picluster.core.stop_owners`) is protected from all others until that command has ended.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress

from picluster.agent.hosting.executor_tasks import ExecutorTasks
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.maintenance import Maintenance
from picluster.agent.hosting.outbox import Outbox
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.agent.hosting.service_events import ServiceEvents
from picluster.agent.hosting.service_states import LONGEST_WAIT_NS, ServiceStates
from picluster.core.app_marks import MARK_LINE, AppMark, describe_refusal
from picluster.core.frozen import replace
from picluster.core.interfaces import BootRecord, Executor
from picluster.core.model import messages
from picluster.core.model.executor_messages import Guard, Restart
from picluster.core.model.services import RunMode, ServiceOrder, ServiceState
from picluster.core.stop_owners import IDENTITY, StopOwner, describe_busy_service

REVIEW_NS = 500_000_000
LONGEST_OWNER_TEXT = 200


class UserOrders:
    """Checks each order and tells the executor. `KeptOrders` and `Maintenance` decide which order is the newest."""

    def __init__(
        self,
        executor: Executor,
        boot: BootRecord,
        catalog: ServiceCatalog,
        kept_orders: KeptOrders,
        tasks: ExecutorTasks,
        states: ServiceStates,
        events: ServiceEvents,
        outbox: Outbox,
    ) -> None:
        self._executor = executor
        self._boot = boot
        self._catalog = catalog
        self._kept_orders = kept_orders
        self._tasks = tasks
        self._states = states
        self._events = events
        self._outbox = outbox
        self.maintenance = Maintenance(boot.maintenance(), boot.uptime_ns())
        self.maintained = self.maintenance.is_in_maintenance(catalog.node)
        """Whether this node is in maintenance: picluster starts, stops and moves nothing here, but continues to monitor."""
        self.restarted: set[str] = set()
        """Services whose restart was ordered, until they have stopped."""
        self.before_restart: Callable[[int], None] = lambda _now_ns: None
        """Called when a restart is noted, and the executor has not heard of it yet."""
        self._review_ns = 0
        self._had_quorum = True

    def give_order(self, service: str, *, stopped: bool, lasting: bool = False, identity: str = "") -> None:
        """Order the service to stop on all nodes if `stopped`, or else let it start again. A `lasting` stop outlasts a power
        cut, and the stop of a command. Only that command, with its `identity`, may start the service, and its start is
        ignored if the user has ordered a stop meanwhile.

        Raises ValueError if no service has that name, if the order is not allowed now, and if it cannot be recorded.
        """
        self._require_service(service)
        self._refuse_in_maintenance(service)
        if not stopped:
            self._refuse_if_absent(service)
        previous = self._kept_orders.get_latest_order(service)
        owner = previous.owner if previous and previous.stopped and stopped and lasting else None
        if self._kept_orders.is_stopped(service) and not (stopped and lasting):
            self._refuse_if_owned(service, identity)
        if previous and previous.owner and previous.owner.identity == identity and _has_user_stopped_meanwhile(previous):
            return
        self._record_order(service, stopped=stopped, lasting=lasting, owner=owner)

    def give_owned_order(self, service: str, owner: StopOwner, *, stopped: bool) -> str:
        """Stop or start the service until the command `owner` has ended. A repetition changes nothing.

        Returns why another command or an update forbids that, or an empty string. Raises ValueError like `give_order`.
        """
        text = owner.command + owner.who
        if not IDENTITY.fullmatch(owner.identity) or not text.isprintable() or len(text) > LONGEST_OWNER_TEXT:
            raise ValueError(f"an owner needs a hexadecimal identity, and at most {LONGEST_OWNER_TEXT} printable characters")
        self._require_service(service)
        if (other := self._find_live_owner(service)) and other.identity != owner.identity:
            return describe_busy_service(service, other)
        if self._catalog.is_updating(self._boot.uptime_ns(), service) and owner.pins_address:
            return f"{service} is being updated. Try again when that has ended"
        previous = self._kept_orders.get_latest_order(service)
        if previous and previous.owner and previous.owner.identity == owner.identity and previous.stopped == stopped:
            self._kept_orders.owned.restart_waits()
            self._save_order(service)  # its locks may be missing, if the run directory was full
            return ""
        if self._kept_orders.is_stopped(service) != stopped:
            self._refuse_in_maintenance(service)
        if not stopped:
            self._refuse_if_absent(service)
        was_stopped = previous is not None and _is_stopped_without_owner(previous)
        lasting = previous is not None and (previous.lasting or (was_stopped and not previous.stopped))
        self._record_order(service, stopped=stopped, lasting=lasting, owner=replace(owner, then_stopped=was_stopped))
        return ""

    def end_owned_order(self, service: str, identity: str) -> bool:
        """Take back the order of the command with this identity, if it still counts. Returns whether the service stays
        stopped. Raises ValueError if that cannot be recorded.

        A service that has left the inventory stays stopped, for the nodes that have missed that.
        """
        order = self._kept_orders.get_latest_order(service)
        if order and order.owner and order.owner.identity == identity:
            has_left = all(other.name != service for other in self._catalog.inventory.services)
            stopped = has_left or _is_stopped_without_owner(order)
            self._record_order(service, stopped=stopped, lasting=order.lasting or not order.stopped)
        return self._kept_orders.is_stopped(service)

    def review_owned_orders(self, now_ns: int, has_quorum: Callable[[], bool]) -> None:
        """End the orders of commands that are gone. A node without a majority ends none, since the others may hear them."""
        owned = self._kept_orders.owned
        if not owned or now_ns < self._review_ns:
            return
        self._review_ns = now_ns + REVIEW_NS
        in_use = owned.in_use
        if (is_quorate := has_quorum()) and not self._had_quorum:
            owned.restart_waits()  # the reports of the returning nodes are still to come
        self._had_quorum = is_quorate
        unfinished = set(owned.unfinished)
        with suppress(OSError):
            owned.follow_orders(self._kept_orders)
        if finished := unfinished - owned.unfinished.keys():
            self.apply_orders(finished)
        owned.look_for_processes(now_ns, self._states.has_processes)
        self._outbox.has_news |= owned.in_use != in_use
        for order in list(self._kept_orders) if is_quorate else ():
            if order.owner and owned.is_abandoned(now_ns, order):
                with suppress(ValueError):  # the peers record it as well
                    self.end_owned_order(order.service, order.owner.identity)

    def explain_pinned_address(self, address: str, identity: str = "") -> str:
        """Return why the address has to stay on its node, or an empty string. The command `identity` may move it."""
        for service in self._catalog.inventory.services_of(address):
            owner = self._find_live_owner(service.name)
            if owner and owner.pins_address and owner.identity != identity and service.run is RunMode.ONCE:
                return describe_busy_service(service.name, owner)
        return ""

    def _record_order(self, service: str, *, stopped: bool, lasting: bool, owner: StopOwner | None = None) -> None:
        self._kept_orders.give_order(service, stopped=stopped, lasting=lasting, owner=owner)
        self._save_order(service)

    def _save_order(self, service: str) -> None:
        try:
            self._kept_orders.save_orders()
        except OSError as error:
            raise ValueError(
                f"done, but the change could not be saved and may be lost when the agent restarts: {error}"
            ) from error
        finally:
            self.apply_orders([service])  # after the record, which the unit's start condition reads

    def apply_app_marks(self, marks: Collection[AppMark]) -> None:
        """Adopt the newer ones of these marks, which say who has an app, and start or stop its services accordingly.

        Raises ValueError for a mark that cannot be stored, and for a new one while a command uses the app's data.
        """
        for mark in marks:
            if not MARK_LINE.fullmatch(mark.line):
                raise ValueError(f"{mark.line!r} is not a valid app mark")
            if mark.number > self._kept_orders.marks.get(mark.app, replace(mark, number=0)).number:
                for service in (service for service in self._catalog.inventory.services if service.app_name == mark.app):
                    if (owner := self._find_live_owner(service.name)) and owner.pins_address:
                        raise ValueError(describe_busy_service(service.name, owner))
        self.apply_orders(self._kept_orders.learn_marks(marks))

    def set_maintenance(self, now_ns: int, nodes: Collection[str], *, on: bool) -> None:
        """Begin or end maintenance of these nodes or, if none is named, of all.

        Raises ValueError for a node that does not exist, and if the order cannot be recorded.
        """
        node_names = self._catalog.inventory.node_names
        if unknown_nodes := [node for node in nodes if node not in node_names]:
            raise ValueError(f"there is no node {unknown_nodes[0]!r}; available: {', '.join(node_names)}")
        if all(self.maintenance.is_in_maintenance(node) is on for node in nodes or node_names):
            return  # no new order, so that the time since its beginning stays
        self.maintenance.give_order(now_ns, nodes, on=on)
        self._apply_maintenance()
        try:
            self._boot.remember_maintenance(self.maintenance.list_orders(now_ns))
        except OSError as error:
            raise ValueError(
                f"done, but the change could not be saved and may be lost when the agent restarts: {error}"
            ) from error

    def adopt_peer_orders(self, now_ns: int, summary: messages.Services, sender: str) -> None:
        """Apply the peer's newer orders. It counts towards the majority whose orders must be known before services start."""
        self._kept_orders.owned.receive_peer_report(now_ns, sender, summary.orders_in_use)
        if self.maintenance.merge_orders(now_ns, summary.maintenance):
            self._apply_maintenance()
            with suppress(OSError):  # the peer has it recorded as well
                self._boot.remember_maintenance(self.maintenance.list_orders(now_ns))
        if summary.order_storage and (changed := self._kept_orders.learn_marks(summary.order_storage.marks)):
            self.apply_orders(changed)
        if new_orders := self._kept_orders.receive_peer_orders(sender, summary.orders):
            self.apply_orders([order.service for order in new_orders])

    def restart(self, service: str, reason: str = "") -> None:
        """Ask the executor to restart the service on this node. Raises ValueError if that is not allowed or possible."""
        if service not in {service.name for service in self._catalog.local_services}:
            raise ValueError(f"service {service!r} is not configured on this node")
        self._refuse_in_maintenance(service)
        self._refuse_if_absent(service)
        if self._kept_orders.is_stopped(service):
            self._refuse_if_owned(service)
            raise ValueError(f"{service} was stopped by hand; start it: picluster services start {service}")
        now_ns = self._boot.uptime_ns()
        self._states.expect_restart(now_ns + LONGEST_WAIT_NS, service, self._catalog.local_services)
        self.before_restart(now_ns)
        if not self._ask_to_restart(service):
            self._states.expect_restart(0, service, self._catalog.local_services)
            self._outbox.has_news = True
            raise ValueError(f"{service} cannot be restarted: no executor answers on this node")
        self.restarted.add(service)
        if reason:
            self._events.record_restart(service, reason)
            self._outbox.has_news = True
        if moves := self._catalog.get_app_moves(service):
            moves.clear_failure()

    def apply_orders(self, services: Collection[str]) -> None:
        """Apply the changed start and stop orders of these services, and forget the failures of their apps. In maintenance
        nothing is started.

        The executor receives the orders with the next renewal or repetition. It does not start services that run everywhere
        by itself, so these need a request.
        """
        self._outbox.has_news = True
        self._outbox.next_repeat_ns = 0
        for moves in filter(None, map(self._catalog.get_app_moves, services)):
            moves.clear_failure()
        if self.maintained:
            return  # this runs again when maintenance ends
        ended = {
            report.service
            for report in self._states.executor_reports
            if report.state in (ServiceState.STOPPED, ServiceState.FAILED)
        }
        for service in self._catalog.local_services:
            should_run = service.name in services and not self._kept_orders.is_stopped(service.name)
            if should_run and service.run is RunMode.EVERYWHERE and service.name in ended:
                self._ask_to_restart(service.name)

    def _apply_maintenance(self) -> None:
        was_maintained = self.maintained
        self.maintained = self.maintenance.is_in_maintenance(self._catalog.node)
        self._outbox.has_news = True
        if was_maintained == self.maintained:
            return
        self._executor.ask(Guard(self._tasks.build_all_tasks(), self.maintained))
        if not self.maintained:
            for run in self._states.active_runs.values():
                run.problem = ""
            self.apply_orders([order.service for order in self._kept_orders])

    def _ask_to_restart(self, service: str) -> bool:
        """Send the executor a restart request, and return whether it could be sent.

        The list of services goes first: an executor that has just started, or has an older inventory, would ignore a service
        that it does not know.
        """
        self._kept_orders.note_start(service)
        return self._executor.ask(Guard(self._tasks.build_all_tasks(), self.maintained)) and self._executor.ask(
            Restart(service)
        )

    def _find_live_owner(self, service: str) -> StopOwner | None:
        """Return the service's owner, unless it is gone and its order only waits for a majority to end it."""
        kept_orders = self._kept_orders
        order = kept_orders.get_latest_order(service)
        is_abandoned = order and kept_orders.owned.is_abandoned(self._boot.uptime_ns(), order)
        return kept_orders.owned.unfinished.get(service) if is_abandoned else kept_orders.get_owner(service)

    def _refuse_if_owned(self, service: str, identity: str = "") -> None:
        if (owner := self._find_live_owner(service)) and owner.identity != identity:
            raise ValueError(describe_busy_service(service, owner))

    def _require_service(self, service: str) -> None:
        names = [service.name for service in self._catalog.inventory.services]
        if service not in names:
            raise ValueError(f"there is no service {service!r}; available: {', '.join(names) or 'none'}")

    def _refuse_if_absent(self, service: str) -> None:
        """Raise ValueError if a mark says that the service's app is not in this cluster now."""
        if absence := self._kept_orders.absences.get(service):
            raise ValueError(describe_refusal(absence))

    def _refuse_in_maintenance(self, service: str) -> None:
        [definition] = [candidate for candidate in self._catalog.inventory.services if candidate.name == service]
        floating = self._catalog.inventory.configuration.find_address(definition.address or "")
        candidates = floating.candidate_names if floating else self._catalog.inventory.node_names
        maintained = [node for node in candidates if self.maintenance.is_in_maintenance(node)]
        if maintained:
            problem = f"{maintained[0]} is in maintenance, so picluster does not start or stop {service}"
            raise ValueError(f"{problem}. Use systemctl with {definition.unit} there, or run: picluster maintenance off")


def _has_user_stopped_meanwhile(order: ServiceOrder) -> bool:
    return order.lasting and order.owner is not None and not order.owner.then_stopped


def _is_stopped_without_owner(order: ServiceOrder) -> bool:
    """Return whether the service is stopped once the command that owns the order, if any, has ended."""
    return order.lasting or order.owner.then_stopped if order.owner else order.stopped
