"""Keeps sightings of agents, and derives hints for the link layer: addresses where a node may be.

A hint is an address to which a sealed datagram is sent on trial. The machine that answers has to prove that it knows the
cluster's key; until then nothing changes. So forged records cost at most a few datagrams. Everything that they can fill has
a limit (runs per node, hints per node, observers, strangers, other clusters) and drops its oldest entry when it is full.

A sighting does not prove that a node is alive, nor a missing one that it is dead. A goodbye removes the hints of its run. A
run that was not sighted for `FORGET_NS` is dropped, since a machine that loses power sends no goodbye.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable
from itertools import chain, islice
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent

FORGET_NS = 600 * 1_000_000_000
"""A sighting expires after this long. Running agents are sighted about every two minutes, so five sightings in a row may be
missed."""
MOST_HINTS = 8
"""Endpoints that are tried for one node."""
MOST_RUNS = 4
"""Runs remembered of one node: the present one, earlier ones that ended without a goodbye, a second machine."""
MOST_OBSERVERS = 8
MOST_STRANGERS = 8
MOST_CLUSTERS = 8

Key = TypeVar("Key", bound=Hashable)
Value = TypeVar("Value")


@frozen_dataclass
class _Run:
    """One run of an agent: its latest sighting, and the numbers of its first and its latest one in the order of all."""

    sighting: DiscoveredAgent
    first: int
    latest: int
    at_ns: int


class SightingTable:
    """The sightings of one cluster's agents, as one node remembers them.

    `nodes` are the names in the inventory. Sightings under other names are kept apart as strangers, so that invented names
    cannot displace real ones. Time is CLOCK_BOOTTIME in nanoseconds and never goes back.
    """

    def __init__(self, cluster: str, own_node: str, nodes: Collection[str]) -> None:
        self._cluster = cluster
        self._own_node = own_node
        self._nodes = frozenset(nodes)
        self._runs: dict[str, dict[int, _Run]] = {}
        self._observers: dict[int, _Run] = {}
        self._strangers: dict[str, _Run] = {}
        self._clusters: dict[str, _Run] = {}
        self._sighting_count = 0

    def set_nodes(self, nodes: Collection[str]) -> None:
        """Replace the names of the inventory's nodes after it was reloaded. A removed node becomes a stranger, and a
        stranger that was added is found without another sighting."""
        self._nodes = frozenset(nodes)
        for node in [node for node in self._runs if node not in self._nodes]:
            if runs := self._runs.pop(node):
                self._strangers[node] = next(reversed(runs.values()))
        for node in [node for node in self._strangers if node in self._nodes]:
            run = self._strangers.pop(node)
            self._runs[node] = {run.sighting.incarnation: run}
        _drop_oldest(self._strangers, MOST_STRANGERS)

    def observe(self, sighting: DiscoveredAgent, now_ns: int) -> None:
        """Record an mDNS sighting of an agent. A sighting without endpoints is a goodbye, and removes the entry."""
        self._sighting_count += 1
        if sighting.cluster != self._cluster:
            self._record_name(self._clusters, sighting.cluster, sighting, now_ns, MOST_CLUSTERS)
        elif sighting.role is Role.OBSERVER:
            self._record_run(self._observers, sighting, now_ns, MOST_OBSERVERS)
        elif sighting.node in self._nodes:
            self._record_run(self._runs.setdefault(sighting.node, {}), sighting, now_ns, MOST_RUNS)
        else:
            self._record_name(self._strangers, sighting.node, sighting, now_ns, MOST_STRANGERS)

    def endpoint_hints(self, node: str, now_ns: int) -> tuple[Endpoint, ...]:
        """Return at most eight endpoints at which the node may be, those of the latest sighting first."""
        endpoints = chain.from_iterable(
            run.sighting.endpoints for run in self._unexpired_runs(self._runs.get(node, {}), now_ns)
        )
        return tuple(islice(dict.fromkeys(endpoints), MOST_HINTS))

    def observers(self, now_ns: int) -> tuple[DiscoveredAgent, ...]:
        """Return at most eight recently sighted observers, such as dashboards, the latest first."""
        return tuple(run.sighting for run in self._unexpired_runs(self._observers, now_ns))

    def other_clusters(self, now_ns: int) -> tuple[str, ...]:
        """Return the names of other clusters that were sighted recently, in alphabetical order."""
        return tuple(sorted(name for name, run in self._clusters.items() if now_ns - run.at_ns <= FORGET_NS))

    def find_unknown_nodes(self, now_ns: int) -> tuple[str, ...]:
        """Return the node names that were recently sighted in this cluster but are not in the inventory, in alphabetical
        order."""
        return tuple(sorted(name for name, run in self._strangers.items() if now_ns - run.at_ns <= FORGET_NS))

    def find_duplicate_nodes(self, now_ns: int) -> tuple[str, ...]:
        """Return the nodes under whose name two machines seem to run, in alphabetical order. The usual cause is a copied
        card.

        This is only a suspicion: mDNS can be forged, and only sealed datagrams prove it. A restart does not count, since the
        old run is never sighted again after the new one. Under our own name any other run counts.
        """
        return tuple(sorted(node for node, runs in self._runs.items() if self._is_duplicate(node, runs, now_ns)))

    def _is_duplicate(self, node: str, runs: dict[int, _Run], now_ns: int) -> bool:
        """Return whether two machines seem to run as this node, because the sightings of two runs overlap. Under this node's
        own name any other run counts."""
        recent_runs = sorted(self._unexpired_runs(runs, now_ns), key=lambda run: run.first)
        if node == self._own_node:
            return bool(recent_runs)
        latest = 0
        for run in recent_runs:
            if run.first < latest:
                return True
            latest = max(latest, run.latest)
        return False

    def _record_run(self, runs: dict[int, _Run], sighting: DiscoveredAgent, now_ns: int, limit: int) -> None:
        """Store a sighting as the newest of at most `limit` runs, or remove its run if it is a goodbye."""
        previous_run = runs.pop(sighting.incarnation, None)
        if not sighting.endpoints:
            return
        first = (
            previous_run.first
            if previous_run is not None and now_ns - previous_run.at_ns <= FORGET_NS
            else self._sighting_count
        )
        runs[sighting.incarnation] = _Run(sighting, first, self._sighting_count, now_ns)
        _drop_oldest(runs, limit)

    def _record_name(self, names: dict[str, _Run], name: str, sighting: DiscoveredAgent, now_ns: int, limit: int) -> None:
        """Store a name's last sighting, keeping at most `limit` names, or remove the name if the sighting is a goodbye."""
        names.pop(name, None)
        if sighting.endpoints:
            names[name] = _Run(sighting, self._sighting_count, self._sighting_count, now_ns)
        _drop_oldest(names, limit)

    @staticmethod
    def _unexpired_runs(runs: dict[int, _Run], now_ns: int) -> Iterable[_Run]:
        """Return the runs that have not expired, the latest sighting first."""
        return (run for run in reversed(runs.values()) if now_ns - run.at_ns <= FORGET_NS)


def _drop_oldest(entries: dict[Key, Value], limit: int) -> None:
    """Delete the first entries until at most `limit` remain. They are the oldest, since a new sighting moves its entry to
    the end."""
    while len(entries) > limit:
        del entries[next(iter(entries))]
