"""Counts how often addresses and services have moved, and how long addresses had no holder, from successive snapshots.

Prometheus usually asks the holder of a floating address, so the counters have to be the same on all nodes: one that falls
when the address moves looks like a restarted counter. All nodes see the same moves; a node that missed some while it was
off adopts the others' counts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import Plain, from_plain, to_plain
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot, MoveView, NodeState
from picluster.errors import ControlError, PowerError
from picluster.monitoring.web.settings import Http

COUNTERS = "/counters.json"
MOST_TRIES = 10
"""How often the other nodes are asked after the start. If none answers, they serve no pages or run an older version."""
REACHABLE_STATES = frozenset({NodeState.HOLDER, NodeState.READY, NodeState.STANDBY, NodeState.DEGRADED, NodeState.WITNESS})
Fetch = Callable[[str, int], Mapping[str, Plain]]
"""Fetches the counters of the node at this host and port. Raises PowerError if it does not answer."""
Counted = TypeVar("Counted")
SAME_MOVE_S = 5.0
"""The time of a move is derived from heartbeats and cached snapshots, so it differs a little each time. Two reports within
this time, with equal nodes and an equal outage, mean the same move."""
ARRIVAL_S = 1.0
"""A move that seems to be within this time after the first snapshot may have been before it."""
COUNT_LIMIT = 1 << 32


@frozen_dataclass
class Count:
    """The moves and outages of one address."""

    moves: int = 0
    outage_s: float = 0.0
    """Seconds in which nobody held it, over all moves."""
    last: MoveView | None = None
    """The last move that was seen, counted or not; its age is that of the last snapshot."""

    def __post_init__(self) -> None:
        if not 0 <= self.moves < COUNT_LIMIT or not 0 <= self.outage_s < COUNT_LIMIT:
            raise ValueError("invalid counter value")


@frozen_dataclass
class ServiceCount:
    """The moves of one single-instance service."""

    moves: int = 0
    node: str = ""
    """Where it ran last; empty while that is not known."""

    def __post_init__(self) -> None:
        if not 0 <= self.moves < COUNT_LIMIT:
            raise ValueError("invalid counter value")


class MoveCounters:
    """The move counters of all addresses and services. Only the last of several moves between two snapshots is counted."""

    def __init__(self) -> None:
        self._counts: dict[str, Count] = {}
        self._moved_s: dict[str, float] = {}
        """When the last move of each address was."""
        self._since_s: float | None = None
        self._services: dict[str, ServiceCount] = {}

    @property
    def moves(self) -> Mapping[str, int]:
        return {name: count.moves for name, count in self._counts.items()}

    @property
    def outage_s(self) -> Mapping[str, float]:
        """The total seconds in which each floating address had no holder during its moves, by name."""
        return {name: count.outage_s for name, count in self._counts.items()}

    @property
    def service_moves(self) -> Mapping[str, int]:
        """The number of moves of each service that runs on only one node, by name."""
        return {name: count.moves for name, count in self._services.items()}

    def count_moves(self, snapshot: ClusterSnapshot, now_s: float) -> None:
        """Add the moves of addresses, with their outages, and of single-instance services to the counters, if they are new
        in this snapshot. The first snapshot only sets the starting point. `now_s` is from a monotonic clock."""
        is_first_snapshot = self._since_s is None
        if self._since_s is None:
            self._since_s = now_s
        for floating in snapshot.addresses:
            # Present from the first snapshot on: Prometheus would miss the first move of a counter that begins at 1.
            count = self._counts.setdefault(floating.name, Count())
            move = floating.last_move
            if move is None or not move.previous:
                continue
            moved_s = now_s - move.ago_s
            if not self._is_known_move(floating.name, move, moved_s):
                is_counted = not is_first_snapshot and moved_s > self._since_s + ARRIVAL_S
                new_count = Count(count.moves + is_counted, count.outage_s + is_counted * move.outage_ms / 1e3, move)
                self._counts[floating.name] = new_count
                self._moved_s[floating.name] = moved_s
        for service in snapshot.services:
            if service.run is RunMode.ONCE:
                previous = self._services.setdefault(service.name, ServiceCount())
                for node in service.runs_on[:1]:
                    self._services[service.name] = ServiceCount(previous.moves + (previous.node not in {"", node}), node)

    def export_counts(self, now_s: float) -> Plain:
        addresses = {
            name: replace(count, last=count.last and replace(count.last, ago_s=now_s - self._moved_s[name]))
            for name, count in self._counts.items()
        }
        return to_plain({"addresses": addresses, "services": self._services})

    def adopt_counts(self, peer_counts: Plain, now_s: float) -> None:
        """Adopt another node's counts where they have more moves. Malformed ones, and those of addresses or services that
        this node has not seen, are ignored."""
        for name, count in _parse_counts(peer_counts, "addresses", Count):
            if name in self._counts and count.moves > self._counts[name].moves:
                self._counts[name] = count
                if count.last is not None:
                    self._moved_s[name] = now_s - count.last.ago_s
        for name, service in _parse_counts(peer_counts, "services", ServiceCount):
            if name in self._services and service.moves > self._services[name].moves:
                self._services[name] = service

    def _is_known_move(self, name: str, move: MoveView, moved_s: float) -> bool:
        """Return whether this move is the one that was last seen for the named address. `moved_s` is its time on the
        monotonic clock, which has to match within `SAME_MOVE_S`."""
        last = self._counts[name].last
        is_equal = last is not None and replace(last, ago_s=0.0) == replace(move, ago_s=0.0)
        return is_equal and abs(moved_s - self._moved_s[name]) < SAME_MOVE_S


def _parse_counts(peer_counts: Plain, key: str, kind: type[Counted]) -> Iterator[tuple[str, Counted]]:
    """Yield the name and count of each entry under `key` in another node's counters, and skip malformed ones."""
    section = peer_counts.get(key) if isinstance(peer_counts, dict) else None
    for name, fields in section.items() if isinstance(section, dict) else ():
        try:
            yield name, from_plain(kind, fields)
        except (TypeError, ValueError):
            continue


class CounterSync:
    """Fetches the counters of other nodes after the start of this node, and when it has taken an address."""

    def __init__(self, name: str, inventory: Inventory, http: Http, fetch: Fetch) -> None:
        self._name = name
        self._fetch = fetch
        self._ports = {node.name: http.port or node.port for node in inventory.nodes}
        self._tries = MOST_TRIES if len(self._ports) > 1 else 0
        self._held: frozenset[str] = frozenset()

    @property
    def settled(self) -> bool:
        """Whether no request for other nodes' counters is due until the next event."""
        return not self._tries

    def fetch_if_due(self, take_snapshot: Callable[[], ClusterSnapshot], adopt: Callable[[Plain], None]) -> None:
        """Fetch the other nodes' counters if this node has just started or taken an address, and pass each answer to
        `adopt`. A failed fetch uses up one of the remaining tries, and a successful one clears them. ControlError is
        ignored."""
        with suppress(ControlError):
            snapshot = take_snapshot()
            held = frozenset(floating.name for floating in snapshot.addresses if floating.holder == self._name)
            if held - self._held:
                self._tries = self._tries or 1
            self._held = held
            if self._tries:
                self._tries = 0 if self._fetch_from_peers(snapshot, adopt) else self._tries - 1

    def _fetch_from_peers(self, snapshot: ClusterSnapshot, adopt: Callable[[Plain], None]) -> bool:
        """Fetch the counters of each reachable peer, pass them to `adopt`, and return whether any peer answered."""
        answered = False
        for node in snapshot.nodes:
            port = self._ports.get(node.name)  # None: the agent has read a newer inventory
            if port is not None and node.name != self._name and node.state in REACHABLE_STATES and node.endpoint:
                host = node.endpoint.rpartition(":")[0].strip("[]")
                with suppress(PowerError):
                    adopt(dict(self._fetch(host, port)))
                    answered = True
        return answered
