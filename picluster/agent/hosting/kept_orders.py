"""Keeps the orders for services, and the marks that say who has an app, across restarts of the agent and across boots.

An order counts as stored when a majority of the voters has it on their cards. After a boot a node starts no
single-instance service until a majority has told it their orders. The two majorities share a voter, so the node misses no
stored order.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress

from picluster.agent.hosting.manual_orders import ServiceOrders
from picluster.agent.hosting.owned_orders import OwnedOrders
from picluster.core.app_marks import AppMark, find_absence, find_latest_marks
from picluster.core.frozen import replace
from picluster.core.interfaces import BootRecord, OrderCard, StopLocks
from picluster.core.majority import is_majority
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import OrderStorage, Service, ServiceOrder, ServiceReport, ServiceState
from picluster.core.stop_owners import StopOwner

LONGEST_WAIT_NS = 10 * NS_PER_S
"""How long a holder waits for the orders of voters. Some never send any: a gateway that breaks ties, and a node whose
inventory has no services."""
STOP_SHOWS_NS = 30 * NS_PER_S
"""Within this time the executor reports a stop that it has begun. The unit stays active while its requests end."""


class KeptOrders(ServiceOrders):
    """The orders of this node. Without a card they last for one boot. No method waits for the card."""

    def __init__(
        self, boot: BootRecord, card: OrderCard | None, node: str, inventory: Inventory, locks: StopLocks | None = None
    ) -> None:
        """Load the orders and marks from the card and from this boot's record, and store the merged orders again."""
        stored = card.stored if card else ()
        super().__init__((*(entry for entry in stored if isinstance(entry, ServiceOrder)), *boot.service_orders()))
        self.owned = OwnedOrders(locks)
        self.merge_orders(self.owned.restored)
        self.marks = find_latest_marks(entry for entry in stored if isinstance(entry, AppMark))
        self.absences: dict[str, AppMark] = {}
        """The mark that forbids a service's start, by service."""
        self.use_services(inventory.services)
        self._boot = boot
        self._card = card
        self._nodes_heard = {node}
        self._is_informed = card is None or not inventory.services
        self._waits_since_ns: int | None = None
        self._stopped = self._list_stopped_services()
        self._released_ns: dict[str, int] = {}
        """The time at which a service's stop order was lifted, by service."""
        self._last_storage = self.get_storage_state()
        if any(self):
            with suppress(OSError):  # they stay where they were read
                self.save_orders()

    def is_stopped(self, service: str) -> bool:
        """Return whether the service must not run, because of a stop order, a mark that its app is elsewhere, or a command
        that still works on its data."""
        return service in self.absences or service in self.owned.unfinished or super().is_stopped(service)

    def get_owner(self, service: str) -> StopOwner | None:
        """Return the command that has the service to itself, if there is one."""
        order = self.get_latest_order(service)
        return self.owned.unfinished.get(service) or (order.owner if order else None)

    def use_services(self, services: Collection[Service]) -> None:
        """Remember the services of the present inventory, and compute which of them an app's mark forbids to start."""
        self._services = services
        self.absences = {
            service.name: absence
            for service in services
            if (absence := find_absence(service.app_name, self.marks.get(service.app_name), is_held=service.is_held))
        }

    def learn_marks(self, marks: Collection[AppMark]) -> list[str]:
        """Take over and store the newer marks. Returns the services that have to start or stop because of them."""
        if all(self.marks.get(mark.app) == mark for mark in marks):
            return []
        absent_before = set(self.absences)
        self.marks = find_latest_marks((*self.marks.values(), *marks))
        self.use_services(self._services)
        self._store_on_card()
        return sorted(absent_before.symmetric_difference(self.absences))

    def save_orders(self) -> None:
        """Write the orders to the run directory and queue them for the card. Also notes which stops were lifted.

        Raises OSError if the run directory cannot be written. `get_storage_state` tells whether the card has followed.
        """
        stopped = self._list_stopped_services()
        self._released_ns |= dict.fromkeys(self._stopped - stopped, self._boot.uptime_ns())
        self._stopped = stopped
        self._store_on_card()
        try:
            self.owned.follow_orders(self)
        finally:
            self._boot.remember_service_orders(self)

    def get_storage_state(self) -> OrderStorage | None:
        """Return which orders and marks are not yet on the card, and any write error; None without a card."""
        if self._card is None:
            return None
        pending = tuple(order.service for order in self if _lift_temporary_stop(order) not in self._card.stored)
        marks = tuple(self.marks.values())
        return OrderStorage(pending, self._card.problem, marks, not self._card.stored.issuperset(marks))

    def has_storage_changed(self) -> bool:
        """Return whether the state of the orders on the card has changed since the last call."""
        previous = self._last_storage
        self._last_storage = self.get_storage_state()
        return self._last_storage != previous

    def receive_peer_orders(self, sender: str, orders: Iterable[ServiceOrder]) -> list[ServiceOrder]:
        """Note that the peer has sent its orders, adopt and save those that are newer than the known ones, and return them.

        `sender` is the peer's name. From now on it counts as heard for `may_start_services`, even if it sent no orders.
        """
        self._nodes_heard.add(sender)
        if new_orders := self.merge_orders(orders):
            with suppress(OSError):  # the peer has them recorded as well
                self.save_orders()
        return new_orders

    def may_start_services(self, voters: Collection[str]) -> bool:
        """Return whether a majority of the voters has sent its orders, or this holder has waited long enough for them.

        The wait begins with the first call. Once the answer is True, it stays so.
        """
        if not self._is_informed:
            now_ns = self._boot.uptime_ns()
            self._waits_since_ns = self._waits_since_ns or now_ns
            has_majority = is_majority(self._nodes_heard, voters)
            self._is_informed = has_majority or now_ns >= self._waits_since_ns + LONGEST_WAIT_NS
        return self._is_informed

    def take_wrongly_stopped(self, now_ns: int, reports: Iterable[ServiceReport]) -> list[str]:
        """Return the services that have ended by a stop order which no longer counts, each only once.

        This happens after a boot, if the card has a stop and the peers have a later start.
        """
        ended = []
        for report in reports:
            released_ns = self._released_ns.pop(report.service, None)
            if released_ns is None or self.is_stopped(report.service):
                continue
            if report.state in (ServiceState.STOPPED, ServiceState.FAILED):
                ended.append(report.service)
            elif report.state is not ServiceState.RUNNING or now_ns < released_ns + STOP_SHOWS_NS:
                self._released_ns[report.service] = released_ns
        return ended

    def note_start(self, service: str) -> None:
        """Note that the executor was asked to start the service, so that it is not reported as wrongly stopped."""
        self._released_ns.pop(service, None)

    def _store_on_card(self) -> None:
        """Queue the marks and the orders, as they should apply after a boot, for writing to the card, if there is one."""
        if self._card:
            self._card.store((*map(_lift_temporary_stop, self), *self.marks.values()))

    def _list_stopped_services(self) -> set[str]:
        return {order.service for order in self if order.stopped}


def _lift_temporary_stop(order: ServiceOrder) -> ServiceOrder:
    """Return the order as it applies after a boot, where a stop that does not last is lifted.

    Such a stop keeps its number, so a peer that has stayed on brings it back into force. So does the order of a command.
    """
    if order.owner:
        stays_stopped = order.lasting or (order.owner.then_stopped and not order.stopped)
        return ServiceOrder(order.service, order.number, stays_stopped, stays_stopped)
    return replace(order, stopped=False) if order.stopped and not order.lasting else order
