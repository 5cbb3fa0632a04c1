"""Follows the commands that own orders (`picluster.core.stop_owners`), and finds out when nothing of one is left.

Each node tells its peers for which orders it has a process. A wrong verdict harms no data: the command is refused its next
step, and a step that has begun keeps the service from starting on its node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from picluster.core.interfaces import StopLocks
from picluster.core.measures import NS_PER_S
from picluster.core.model.messages import Services
from picluster.core.model.services import ServiceOrder, ServiceState
from picluster.core.model.snapshot import ServiceNodeView
from picluster.core.stop_owners import StopOwner

SILENT_NS = 20 * NS_PER_S
"""How long the last report of a silent peer counts. Its agent may only be restarting."""
ENDED_NS = 2 * NS_PER_S
"""An order ends so long after the last node has reported that its processes are gone."""
UNHEARD_NS = 6 * NS_PER_S
"""The wait for the first report of a process. Peers report every 1.5 s, and a report may be lost."""
Key = tuple[str, str]


class OwnedOrders:
    """The orders for which this node has lock files. Without `locks`, it has only the reports of its peers."""

    def __init__(self, locks: StopLocks | None) -> None:
        self._locks = locks
        self._orders = {_make_key(order): order for order in (locks.read_orders() if locks else ())}
        self._are_stored = True
        self.restored = tuple(self._orders.values())
        """The orders that an earlier agent has left in this boot."""
        self.unfinished: dict[str, StopOwner] = {}
        """The services whose stop has ended elsewhere, while a process here still works on their data."""
        self.in_use: tuple[ServiceOrder, ...] = ()
        """The orders for which this node has a process."""
        self._peer_reports: dict[str, tuple[int, frozenset[Key]]] = {}
        self._used: set[Key] = set()
        self._ends_ns: dict[Key, int] = {}
        """When each order without a process counts as abandoned."""

    def __bool__(self) -> bool:
        return bool(self._orders or self.in_use) or not self._are_stored

    def follow_orders(self, latest_orders: Iterable[ServiceOrder]) -> None:
        """Create the lock files of new orders, and remove those of ended ones. Raises OSError; a later call tries again."""
        owned = {_make_key(order): order for order in latest_orders if order.owner}
        ended = (item for item in self._orders.items() if item[0] not in owned)
        unfinished = {key: order for key, order in ended if self._locks and not self._locks.remove_locks(order)}
        self.unfinished = {order.service: order.owner for order in unfinished.values() if order.owner}
        self._are_stored &= self._orders == unfinished | owned
        self._orders = unfinished | owned
        self.in_use = tuple(self._orders[key] for key in map(_make_key, self.in_use) if key in self._orders)
        self._ends_ns = {key: end_ns for key, end_ns in self._ends_ns.items() if key in self._orders}
        if self._locks and not self._are_stored:
            self._locks.store_orders(self._orders.values())
        self._are_stored = True

    def receive_peer_report(self, now_ns: int, sender: str, in_use: Iterable[ServiceOrder]) -> None:
        self._peer_reports[sender] = (now_ns, frozenset(_make_key(order) for order in in_use if order.owner))

    def look_for_processes(self, now_ns: int, has_processes: Callable[[str], bool]) -> None:
        """`has_processes` tells whether anything runs in a service's slice, as the container of `services run` does."""
        self.in_use = tuple(
            order
            for order in self._orders.values()
            if (self._locks and self._locks.is_in_use(order)) or (order.stopped and has_processes(order.service))
        )
        used = {*map(_make_key, self.in_use)}.union(
            *(keys for heard_ns, keys in self._peer_reports.values() if now_ns < heard_ns + SILENT_NS)
        )
        self._ends_ns = {
            key: self._ends_ns.get(key, now_ns + (ENDED_NS if key in self._used else UNHEARD_NS))
            for key in self._orders.keys() - used
        }
        self._used = used

    def is_abandoned(self, now_ns: int, order: ServiceOrder) -> bool:
        end_ns = self._ends_ns.get(_make_key(order))
        return end_ns is not None and now_ns >= end_ns

    def restart_waits(self) -> None:
        self._used.clear()
        self._ends_ns.clear()


def find_stop_owner(
    order: ServiceOrder | None, summaries: Iterable[Services], reports: Iterable[ServiceNodeView]
) -> StopOwner | None:
    """Return the command that keeps a service stopped: by its latest order, or by work that has outlasted an earlier one."""
    if order is None or order.owner:
        return order.owner if order and order.stopped else None
    if any(report.state in (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNHEALTHY) for report in reports):
        return None
    unfinished = (old for summary in summaries for old in summary.orders_in_use if old not in summary.orders)
    return next((old.owner for old in unfinished if old.service == order.service), None)


def _make_key(order: ServiceOrder) -> Key:
    return order.service, order.owner.identity if order.owner else ""
