"""Keeps the orders for services, and the marks that say who has an app, across restarts of the agent and across boots.

An order counts as stored when a majority of the voters has it on their cards. After a boot a node starts no service that
runs once until a majority has told it their orders. The two majorities share a voter, so the node misses no stored order.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import replace

from picluster.agent.hosting.manual_orders import Orders
from picluster.core.app_marks import AppMark, find_absence, find_latest_marks
from picluster.core.majority import is_majority
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import OrderStorage, Service, ServiceOrder, ServiceReport, ServiceState
from picluster.core.ports import BootRecord, OrderCard
from picluster.core.units import NS_PER_S

LONGEST_WAIT_NS = 10 * NS_PER_S
"""How long a holder waits for the orders of voters. Some never send any: a gateway that breaks ties, an agent of 0.1.0, and
one whose inventory has no services."""
STOP_SHOWS_NS = 30 * NS_PER_S
"""Within this time the executor reports a stop that it has begun. The unit stays active while its requests end."""


class KeptOrders(Orders):
    """The orders of this node. Without a card they last for one boot. No method waits for the card."""

    def __init__(self, boot: BootRecord, card: OrderCard | None, node: str, inventory: Inventory) -> None:
        stored = card.stored if card else ()
        super().__init__((*(entry for entry in stored if isinstance(entry, ServiceOrder)), *boot.service_orders()))
        self.marks = find_latest_marks(entry for entry in stored if isinstance(entry, AppMark))
        self.absences: dict[str, AppMark] = {}
        """By service, the mark that forbids its start."""
        self.use_services(inventory.services)
        self._boot = boot
        self._card = card
        self._heard = {node}
        self._is_informed = card is None or not inventory.services
        self._waits_since_ns: int | None = None
        self._stopped = self._stopped_names()
        self._released_ns: dict[str, int] = {}
        """By service whose stop has ended, when that was."""
        self._told_storage = self.storage()
        if any(self):
            with suppress(OSError):  # they stay where they were read
                self.record()

    def stopped(self, service: str) -> bool:
        return service in self.absences or super().stopped(service)

    def use_services(self, services: Collection[Service]) -> None:
        """Apply the marks to the services of the present inventory."""
        self._services = services
        self.absences = {
            service.name: absence
            for service in services
            if (absence := find_absence(service.app_name, self.marks.get(service.app_name), is_held=service.is_held))
        }

    def learn_marks(self, told: Collection[AppMark]) -> list[str]:
        """Take over and store the newer marks. Returns the services that have to start or stop because of them."""
        if all(self.marks.get(mark.app) == mark for mark in told):
            return []
        absent_before = set(self.absences)
        self.marks = find_latest_marks((*self.marks.values(), *told))
        self.use_services(self._services)
        self._store()
        return sorted(absent_before.symmetric_difference(self.absences))

    def record(self) -> None:
        """Raises OSError if the run directory cannot be written. The card follows later, and `storage` tells how."""
        stopped = self._stopped_names()
        self._released_ns |= dict.fromkeys(self._stopped - stopped, self._boot.uptime_ns())
        self._stopped = stopped
        self._store()
        self._boot.remember_service_orders(self)

    def storage(self) -> OrderStorage | None:
        if self._card is None:
            return None
        pending = tuple(order.service for order in self if _after_boot(order) not in self._card.stored)
        marks = tuple(self.marks.values())
        return OrderStorage(pending, self._card.problem, marks, not self._card.stored.issuperset(marks))

    def has_storage_changed(self) -> bool:
        """Since the last call."""
        before = self._told_storage
        self._told_storage = self.storage()
        return self._told_storage != before

    def hear(self, sender: str, told: Iterable[ServiceOrder]) -> list[ServiceOrder]:
        """Learn and record the orders of a peer; returns the new ones."""
        self._heard.add(sender)
        if new := self.learn(told):
            with suppress(OSError):  # the peer has them recorded as well
                self.record()
        return new

    def allow_starts(self, voters: Collection[str]) -> bool:
        """Whether this node, which holds an address, knows enough to start its services. Once true, it stays so."""
        if not self._is_informed:
            now_ns = self._boot.uptime_ns()
            self._waits_since_ns = self._waits_since_ns or now_ns
            has_majority = is_majority(self._heard, voters)
            self._is_informed = has_majority or now_ns >= self._waits_since_ns + LONGEST_WAIT_NS
        return self._is_informed

    def stopped_too_late(self, now_ns: int, reports: Iterable[ServiceReport]) -> list[str]:
        """The services that have ended by an order which no longer counts, each once. This happens after a boot, if the card
        has a stop and the peers have a later start."""
        ended = []
        for report in reports:
            released_ns = self._released_ns.pop(report.service, None)
            if released_ns is None or self.stopped(report.service):
                continue
            if report.state in (ServiceState.STOPPED, ServiceState.FAILED):
                ended.append(report.service)
            elif report.state is not ServiceState.RUNNING or now_ns < released_ns + STOP_SHOWS_NS:
                self._released_ns[report.service] = released_ns
        return ended

    def note_start(self, service: str) -> None:
        """The executor was asked to start it."""
        self._released_ns.pop(service, None)

    def _store(self) -> None:
        if self._card:
            self._card.store((*map(_after_boot, self), *self.marks.values()))

    def _stopped_names(self) -> set[str]:
        return {order.service for order in self if order.stopped}


def _after_boot(order: ServiceOrder) -> ServiceOrder:
    """A stop that does not last keeps its number, so a peer that has stayed on brings it back into force."""
    return replace(order, stopped=False) if order.stopped and not order.lasting else order
