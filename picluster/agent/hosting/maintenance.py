"""Which nodes are in maintenance: there picluster starts, stops and moves nothing, and continues to monitor.

Users begin and end maintenance for one node or for all. Each such order gets a number above all that the receiving node
knows, and nodes send their orders to each other. For each node the order with the highest number counts, among those for
this node and those for all: so `off` for all also ends maintenance of a single node, and `off` for one node ends it there
only.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from picluster.core.model.services import MaintenanceOrder
from picluster.core.units import NS_PER_S

EVERYWHERE = ""


class Maintenance:
    """The orders that this node knows. Times are CLOCK_BOOTTIME in nanoseconds."""

    def __init__(self, known: Iterable[MaintenanceOrder] = (), now_ns: int = 0) -> None:
        self._latest: dict[str, tuple[MaintenanceOrder, int]] = {}
        """By node, or for all, the latest order and when it was received."""
        self.learn(now_ns, known)

    def orders(self, now_ns: int) -> tuple[MaintenanceOrder, ...]:
        """The orders, as they are sent to other nodes now."""
        return tuple(
            replace(order, for_s=order.for_s + (now_ns - at_ns) // NS_PER_S) for order, at_ns in self._latest.values()
        )

    @property
    def known(self) -> bool:
        """Whether there has been any order."""
        return bool(self._latest)

    def of(self, node: str) -> bool:
        """Whether this node is in maintenance."""
        return self.for_s(0, node) is not None

    def for_s(self, now_ns: int, node: str) -> int | None:
        """How long this node has been in maintenance; None where it is not."""
        concerned = [order for order in self.orders(now_ns) if order.node in (EVERYWHERE, node)]
        latest = max(concerned, key=_weight, default=None)
        return latest.for_s if latest is not None and latest.on else None

    def give(self, now_ns: int, nodes: Collection[str], *, on: bool) -> None:
        """Record a new order, for these nodes or, where none is named, for all."""
        number = 1 + max((order.number for order, _ in self._latest.values()), default=0)
        self.learn(now_ns, [MaintenanceOrder(node, number, on) for node in nodes or [EVERYWHERE]])

    def learn(self, now_ns: int, told: Iterable[MaintenanceOrder]) -> bool:
        """Take over the orders that are newer than the known ones; True where there was any. Of two with the same number, as
        after a network partition, `on` counts more."""
        new = False
        for order in told:
            rivals = [known for known, _ in self._latest.values() if known.node in (EVERYWHERE, order.node)]
            if all(_weight(order) > _weight(known) for known in rivals):
                self._latest[order.node] = (order, now_ns)
                new = True
        whole = self._latest.get(EVERYWHERE)
        if whole is not None:
            self._latest = {
                node: known
                for node, known in self._latest.items()
                if known is whole or _weight(known[0]) > _weight(whole[0])
            }
        return new


def _weight(order: MaintenanceOrder) -> tuple[int, bool]:
    return order.number, order.on
