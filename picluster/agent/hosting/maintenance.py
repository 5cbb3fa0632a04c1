"""Which nodes are in maintenance: there picluster starts, stops and moves nothing, and continues to monitor.

Users begin and end maintenance for one node or for all. Each such order gets a number above all that the receiving node
knows, and nodes send their orders to each other. For each node the order with the highest number counts, among those for
this node and those for all: so `off` for all also ends maintenance of a single node, and `off` for one node ends it there
only.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.services import MaintenanceOrder

EVERYWHERE = ""


class Maintenance:
    """The orders that this node knows. Times are CLOCK_BOOTTIME in nanoseconds."""

    def __init__(self, orders: Iterable[MaintenanceOrder] = (), now_ns: int = 0) -> None:
        self._latest: dict[str, tuple[MaintenanceOrder, int]] = {}
        """The latest order and when it was received, by node or under `EVERYWHERE`."""
        self.merge_orders(now_ns, orders)

    def list_orders(self, now_ns: int) -> tuple[MaintenanceOrder, ...]:
        """Return the maintenance orders with their ages brought up to date, as they are sent to other nodes."""
        return tuple(
            replace(order, for_s=order.for_s + (now_ns - at_ns) // NS_PER_S) for order, at_ns in self._latest.values()
        )

    @property
    def has_orders(self) -> bool:
        """Whether any order to begin or end maintenance is known."""
        return bool(self._latest)

    def is_in_maintenance(self, node: str) -> bool:
        """Return whether the latest order that concerns the node puts it in maintenance."""
        return self.get_duration_s(0, node) is not None

    def get_duration_s(self, now_ns: int, node: str) -> int | None:
        """Return for how many seconds the node has been in maintenance; None if it is not."""
        relevant_orders = [order for order in self.list_orders(now_ns) if order.node in (EVERYWHERE, node)]
        latest = max(relevant_orders, key=_rank_order, default=None)
        return latest.for_s if latest is not None and latest.on else None

    def give_order(self, now_ns: int, nodes: Collection[str], *, on: bool) -> None:
        """Record a new order to begin or end maintenance of these nodes or, if none is named, of all.

        A true `on` begins it. The order is numbered above all known ones, so that it wins.
        """
        number = 1 + max((order.number for order, _ in self._latest.values()), default=0)
        self.merge_orders(now_ns, [MaintenanceOrder(node, number, on) for node in nodes or [EVERYWHERE]])

    def merge_orders(self, now_ns: int, orders: Iterable[MaintenanceOrder]) -> bool:
        """Adopt the orders that are newer than the known ones, and return whether there was any.

        Of two with the same number, as after a network partition, `on` wins.
        """
        has_changed = False
        for order in orders:
            rivals = [rival for rival, _ in self._latest.values() if rival.node in (EVERYWHERE, order.node)]
            if all(_rank_order(order) > _rank_order(rival) for rival in rivals):
                self._latest[order.node] = (order, now_ns)
                has_changed = True
        cluster_entry = self._latest.get(EVERYWHERE)
        if cluster_entry is not None:
            self._latest = {
                node: entry
                for node, entry in self._latest.items()
                if entry is cluster_entry or _rank_order(entry[0]) > _rank_order(cluster_entry[0])
            }
        return has_changed


def _rank_order(order: MaintenanceOrder) -> tuple[int, bool]:
    """Return the key by which orders compete: the higher number wins, and then `on`."""
    return order.number, order.on
