"""The orders by which users stop and start services, for the whole cluster.

Each order gets a number above all that the receiving node knows, and nodes send their orders to each other. So all nodes end
up with the same orders: a node that was off receives those it missed as soon as it reaches the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from picluster.core.frozen import replace
from picluster.core.model.services import ServiceOrder
from picluster.core.stop_owners import StopOwner


class ServiceOrders:
    """The latest order for each service that this node knows."""

    def __init__(self, orders: Iterable[ServiceOrder] = ()) -> None:
        self._latest: dict[str, ServiceOrder] = {}
        self.merge_orders(orders)

    def __iter__(self) -> Iterator[ServiceOrder]:
        return iter(self._latest.values())

    def is_stopped(self, service: str) -> bool:
        order = self._latest.get(service)
        return order is not None and order.stopped

    def get_latest_order(self, service: str) -> ServiceOrder | None:
        """Return the latest order to stop or start the service; None if there is none."""
        return self._latest.get(service)

    def give_order(self, service: str, *, stopped: bool, lasting: bool = False, owner: StopOwner | None = None) -> None:
        """Record a new order to stop or start the service, which replaces all earlier ones.

        A true `stopped` orders a stop. `lasting` marks that stop to outlast a power cut, and is ignored for a start.
        """
        previous = self._latest.get(service)
        number = previous.number + 1 if previous else 1
        self.merge_orders([ServiceOrder(service, number, stopped, stopped and lasting, owner)])

    def merge_orders(self, orders: Iterable[ServiceOrder]) -> list[ServiceOrder]:
        """Take over the orders that are newer than the known ones, and return them. Of two with the same number, as after a
        network partition, a command's counts most, and then a stop. A stop lasts if it meets or directly follows a lasting
        one."""
        new_orders = []
        for order in orders:
            previous = self._latest.get(order.service)
            latest = order
            if previous is not None:
                loser, latest = sorted((order, previous), key=_rank_order)
                is_next_to_lasting = loser.lasting and (
                    loser.number == latest.number or (loser is previous and loser.number + 1 == latest.number)
                )
                if is_next_to_lasting and latest.stopped and not latest.lasting:
                    latest = replace(latest, lasting=True)
            if latest != previous:
                self._latest[order.service] = latest
                new_orders.append(latest)
        return new_orders


def _rank_order(order: ServiceOrder) -> tuple[int, str, bool, bool]:
    return order.number, order.owner.identity if order.owner else "", order.stopped, order.lasting
