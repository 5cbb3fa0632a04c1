"""The orders by which users stop and start services, for the whole cluster.

Each order gets a number above all that the receiving node knows, and nodes send their orders to each other. So all nodes end
up with the same orders: a node that was off receives those it missed as soon as it reaches the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from picluster.core.frozen import replace
from picluster.core.model.services import ServiceOrder


class ServiceOrders:
    """The latest order for each service that this node knows."""

    def __init__(self, orders: Iterable[ServiceOrder] = ()) -> None:
        self._latest: dict[str, ServiceOrder] = {}
        self.merge_orders(orders)

    def __iter__(self) -> Iterator[ServiceOrder]:
        return iter(self._latest.values())

    def is_stopped(self, service: str) -> bool:
        """Return whether the latest order for the service is a stop."""
        order = self._latest.get(service)
        return order is not None and order.stopped

    def get_latest_order(self, service: str) -> ServiceOrder | None:
        """Return the latest order to stop or start the service; None if there is none."""
        return self._latest.get(service)

    def give_order(self, service: str, *, stopped: bool, lasting: bool = False) -> None:
        """Record a new order to stop or start the service, which replaces all earlier ones.

        A true `stopped` orders a stop. `lasting` marks that stop to outlast a power cut, and is ignored for a start.
        """
        previous = self._latest.get(service)
        self.merge_orders([ServiceOrder(service, previous.number + 1 if previous else 1, stopped, stopped and lasting)])

    def merge_orders(self, orders: Iterable[ServiceOrder]) -> list[ServiceOrder]:
        """Take over the orders that are newer than the known ones, and return them. Of two with the same number, as after a
        network partition, a stop counts more, and a lasting one most. A stop that directly follows a lasting one lasts."""
        new_orders = []
        for order in orders:
            previous = self._latest.get(order.service)
            if previous is None or _rank_order(order) > _rank_order(previous):
                keeps_lasting = (
                    previous is not None and previous.lasting and order.stopped and order.number == previous.number + 1
                )
                self._latest[order.service] = replace(order, lasting=True) if keeps_lasting else order
                new_orders.append(self._latest[order.service])
        return new_orders


def _rank_order(order: ServiceOrder) -> tuple[int, bool, bool]:
    """Return the key by which orders compete: the higher number wins, then a stop, then a lasting stop."""
    return order.number, order.stopped, order.lasting
