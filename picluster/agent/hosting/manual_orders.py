"""The orders by which users stop and start services, for the whole cluster.

Each order gets a number above all that the receiving node knows, and nodes send their orders to each other. So all nodes end
up with the same orders: a node that was off receives those it missed as soon as it reaches the others.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from picluster.core.model.services import ServiceOrder


class Orders:
    """The latest order for each service that this node knows."""

    def __init__(self, known: Iterable[ServiceOrder] = ()) -> None:
        self._latest: dict[str, ServiceOrder] = {}
        self.learn(known)

    def __iter__(self) -> Iterator[ServiceOrder]:
        return iter(self._latest.values())

    def stopped(self, service: str) -> bool:
        order = self._latest.get(service)
        return order is not None and order.stopped

    def latest(self, service: str) -> ServiceOrder | None:
        return self._latest.get(service)

    def give(self, service: str, *, stopped: bool, lasting: bool = False) -> None:
        """Record a new order, which replaces all earlier ones for this service."""
        before = self._latest.get(service)
        self.learn([ServiceOrder(service, before.number + 1 if before else 1, stopped, stopped and lasting)])

    def learn(self, told: Iterable[ServiceOrder]) -> list[ServiceOrder]:
        """Take over the orders that are newer than the known ones, and return them. Of two with the same number, as after a
        network partition, a stop counts more, and a lasting one most. A stop that directly follows a lasting one lasts."""
        new = []
        for order in told:
            before = self._latest.get(order.service)
            if before is None or _weight(order) > _weight(before):
                goes_on = before is not None and before.lasting and order.stopped and order.number == before.number + 1
                self._latest[order.service] = replace(order, lasting=True) if goes_on else order
                new.append(self._latest[order.service])
        return new


def _weight(order: ServiceOrder) -> tuple[int, bool, bool]:
    return order.number, order.stopped, order.lasting
