"""For verbs that join a running cluster as an observer."""

from __future__ import annotations

import ipaddress
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.agent.observation.entry import open_observer
from picluster.agent.observation.observer import Feed, Observer
from picluster.core.console.options import option, repeated
from picluster.core.console.time_arguments import length_s
from picluster.core.model.serialization import Plain, plain
from picluster.core.model.snapshot import ClusterSnapshot, Health, NodeState
from picluster.core.texts.links import AWAY
from picluster.failover.wire.releases import find_wire_support
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_inventory

STEP_S = 0.02
ANSWERS_S = 0.15
"""How long other machines take to answer a query by mDNS: they wait for up to 120 ms (RFC 6762 section 6)."""
ARRIVAL_S = 1.5
"""How long the first snapshot of a running cluster takes at most: agents send to an observer as soon as mDNS finds it."""


def address(word: str) -> str:
    """An IP address in its canonical form. Raises ValueError."""
    return str(ipaddress.ip_address(word))


def seconds(word: str) -> float:
    """A time to wait. Raises ValueError."""
    value = length_s(word)
    if not 0 <= value <= 3_600:
        raise ValueError(word)
    return value


class ObserverOptions(InventoryOption):
    """Says which cluster to observe, and how."""

    key_file: Path | None = option(
        "--key-file", parse=Path, help="the cluster's key (default: NAME.secrets/cluster.key, or NAME.key, beside NAME.toml)"
    )
    hosts: tuple[str, ...] = repeated(
        "--host", parse=address, help="listen and announce only on this address of this machine"
    )
    wait_s: float = option(
        "--wait", parse=seconds, default=3.0, metavar="S", help="how long to listen as an observer at most (default: 3)"
    )


def join_cluster(options: ObserverOptions) -> Observer:
    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    keyring = read_keyring(options.key_file or key_beside(path))
    return open_observer(inventory, keyring, options.hosts)


def open_feed(options: ObserverOptions) -> Feed:
    """Join, for continuous observation. Waits until the first snapshot shows the cluster, but at most `ARRIVAL_S`."""
    observer = join_cluster(options)
    try:
        listen(observer, ARRIVAL_S, lambda seen: seen.health is not Health.DOWN)
    except BaseException:
        observer.close()
        raise
    return Feed(observer)


def listen(observer: Observer, most_s: float, enough: Callable[[ClusterSnapshot], bool]) -> None:
    """Run the observer until its snapshot is `enough`, and at most so many seconds."""
    end_s = time.monotonic() + most_s
    while True:
        observer.run_for(STEP_S)
        if enough(observer.snapshot()) or time.monotonic() >= end_s:
            return


def key_beside(inventory: Path) -> Path:
    """The cluster's key: where `picluster new` puts it, or a key made by hand beside the inventory."""
    by_hand = inventory.with_suffix(".key")
    return by_hand if by_hand.exists() else inventory.with_suffix(".secrets") / "cluster.key"


def observe_cluster(
    options: ObserverOptions, *, strangers: bool = True, meanwhile: Callable[[], object] = lambda: None
) -> tuple[ClusterSnapshot, Plain]:
    """What an observer sees, as soon as it has heard everybody, or when its time is over; and what it did not believe.
    With `strangers` it also waits for mDNS to find machines that the inventory lacks, and calls `meanwhile` in that time."""
    observer = join_cluster(options)
    try:
        end_s = time.monotonic() + options.wait_s
        listen(observer, options.wait_s, lambda seen: any(node.version for node in seen.nodes))
        # The query has gone out with the announcement that this node has answered.
        answered_s = min(end_s, time.monotonic() + ANSWERS_S)
        seen = observer.snapshot()
        if not complete(seen):
            listen(observer, end_s - time.monotonic(), complete)
            seen = observer.snapshot()
        if strangers:
            meanwhile()  # heartbeats wait meanwhile, so the round trips of a later snapshot would be too long
            observer.run_for(max(answered_s - time.monotonic(), 0.001))
            seen = replace(seen, notices=observer.snapshot().notices)
        return seen, plain(dict(observer.messenger.counters))
    finally:
        observer.close()


def complete(seen: ClusterSnapshot) -> bool:
    """Whether everybody has been heard, and has told how its services are. Every node reports on a service without an
    address."""
    if any(node.state is NodeState.STARTING for node in seen.nodes):
        return False
    there = {node.name for node in seen.nodes if node.state not in AWAY and find_wire_support(node.version).services}
    candidates = {floating.name: floating.candidates for floating in seen.addresses}
    return all(
        there.intersection(candidates.get(service.address or "", there)) <= {node.node for node in service.nodes}
        for service in seen.services
    )
