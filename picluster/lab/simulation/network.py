"""Unreliable datagrams between simulated nodes: lost, delayed, repeated, out of order, or cut off in one direction."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from random import Random

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class NetworkFaults:
    """The present behaviour of the network. Delays are in nanoseconds, all other values are probabilities."""

    shortest_ns: int
    """The shortest delay of a datagram."""
    spread_ns: int
    """How much longer the delay may be in the usual case."""
    loss: float = 0.0
    repeat: float = 0.0
    late: float = 0.0
    """How often a datagram is delayed much longer, but still arrives."""
    latest_ns: int = 0
    """The longest such delay."""

    @property
    def calm(self) -> NetworkFaults:
        """A copy with the usual delays only, in which no datagram is lost, repeated or late."""
        return replace(self, loss=0.0, repeat=0.0, late=0.0)

    @property
    def round_trip_ns(self) -> int:
        """The longest round trip without faults."""
        return 2 * (self.shortest_ns + self.spread_ns)


class Network:
    """Which nodes reach each other, and with which delay."""

    def __init__(self, chance: Random, weather: NetworkFaults) -> None:
        self.weather = weather
        self._chance = chance
        self._cuts: dict[tuple[str, str], int] = {}

    def cut(self, links: Iterable[tuple[str, str]]) -> None:
        """Cut these directed links. A link that several faults have cut works again when all of them have ended."""
        for link in links:
            self._cuts[link] = self._cuts.get(link, 0) + 1

    def repair(self, links: Iterable[tuple[str, str]]) -> None:
        for link in links:
            self._cuts[link] = max(0, self._cuts.get(link, 0) - 1)

    def repair_all(self) -> None:
        self._cuts.clear()

    def draw_delays_ns(self, sender: str, receiver: str) -> tuple[int, ...]:
        """Return a random travel time for each copy of one datagram. The tuple is empty if no copy arrives. That happens by
        random loss, and always while the link from the node `sender` to `receiver` is cut."""
        if self._cuts.get((sender, receiver)):
            return ()
        faults = self.weather
        random = self._chance.random
        if faults.loss and random() < faults.loss:
            return ()
        delay_ns = faults.shortest_ns + int(random() * faults.spread_ns)
        if faults.late and random() < faults.late:
            delay_ns += int(random() * faults.latest_ns)
        if faults.repeat and random() < faults.repeat:
            return delay_ns, delay_ns + int(random() * (faults.latest_ns or faults.spread_ns))
        return (delay_ns,)
