"""Lets verbs join a running cluster as an observer."""

from __future__ import annotations

import ipaddress
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from picluster.agent.configuration import compute_files_digest, read_keyring
from picluster.agent.observation.entry import open_observer
from picluster.agent.observation.observer import Observer, SnapshotFeed
from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.console.options import option, repeated
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.model.snapshot import ClusterSnapshot, Health, NodeState
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_inventory

STEP_S = 0.02
MDNS_ANSWER_S = 0.15
"""How long other machines take to answer a query by mDNS: they wait for up to 120 ms (RFC 6762 section 6)."""
ARRIVAL_S = 1.5
"""How long the first snapshot of a running cluster takes at most: agents send to an observer as soon as mDNS finds it."""
InventoryReader = Callable[[Path], Inventory]


def address(text: str) -> str:
    """Parse an option's IP address, and return its canonical form. Raises ValueError.

    The parser shows this function's name in its error message.
    """
    return str(ipaddress.ip_address(text))


def seconds(text: str) -> float:
    """Parse an option's duration of at most an hour, and return it in seconds. Raises ValueError.

    The parser shows this function's name in its error message.
    """
    duration_s = parse_duration_s(text)
    if not 0 <= duration_s <= 3_600:
        raise ValueError(text)
    return duration_s


class ObserverOptions(InventoryOption):
    """Says which cluster to observe, and how."""

    key_file: Path | None = option(
        "--key-file",
        parse=Path,
        help="the cluster's key (default: NAME.secrets/cluster.key, or NAME.key, next to NAME.toml)",
    )
    hosts: tuple[str, ...] = repeated(
        "--host", parse=address, help="use only this local IP address for listening and mDNS (default: all)"
    )
    wait_s: float = option(
        "--wait",
        parse=seconds,
        default=3.0,
        metavar="S",
        help="how many seconds to wait for the nodes to report (default: 3)",
    )


class ClusterFiles:
    """The inventory and the key of the cluster that is observed."""

    def __init__(self, options: ObserverOptions) -> None:
        self._inventory = find_inventory(options.inventory)
        self._key = options.key_file or find_cluster_key_file(self._inventory)
        self._digest = ""

    def read(self, reader: InventoryReader = read_inventory) -> tuple[Inventory, Keyring]:
        self._digest = compute_files_digest(self._inventory, self._key)
        return reader(self._inventory), read_keyring(self._key)

    def reload(self, observer: Observer) -> None:
        """Give the observer the files if they have changed. Raises PiclusterError, once for each change."""
        if compute_files_digest(self._inventory, self._key) not in ("", self._digest):  # an editor may be replacing one
            inventory, keyring = self.read()
            if inventory.cluster != observer.messenger.inventory.cluster:
                raise PiclusterError(f"{self._inventory} now describes another cluster; run the command again")
            observer.use_inventory(inventory, keyring)


def open_feed(options: ObserverOptions) -> SnapshotFeed:
    """Join the cluster as an observer that keeps running in a thread, and return the feed of its snapshots.

    Waits until the first snapshot shows the cluster, but at most `ARRIVAL_S`. The feed follows edits of the inventory and
    the key.
    """
    files = ClusterFiles(options)
    observer = open_observer(*files.read(), options.hosts)
    try:
        observe_until(observer, ARRIVAL_S, lambda snapshot: snapshot.health is not Health.DOWN)
    except BaseException:
        observer.close()
        raise
    return SnapshotFeed(observer, lambda: files.reload(observer))


def observe_until(observer: Observer, timeout_s: float, condition: Callable[[ClusterSnapshot], bool]) -> None:
    """Run the observer until its snapshot meets the condition or the timeout has passed.

    `condition` is called with a new snapshot after each step of `STEP_S`, of which at least one runs. A timeout raises
    nothing.
    """
    end_s = time.monotonic() + timeout_s
    while True:
        observer.run_for(STEP_S)
        if condition(observer.snapshot()) or time.monotonic() >= end_s:
            return


def find_cluster_key_file(inventory: Path) -> Path:
    """Return the path of the cluster's key: one made by hand beside the inventory, or else where `picluster new` puts
    it."""
    manual_key = inventory.with_suffix(".key")
    return manual_key if manual_key.exists() else inventory.with_suffix(".secrets") / "cluster.key"


def observe_cluster(
    options: ObserverOptions,
    *,
    strangers: bool = True,
    meanwhile: Callable[[], object] = lambda: None,
    reader: InventoryReader = read_inventory,
) -> tuple[ClusterSnapshot, Plain]:
    """Observe the cluster until all nodes have reported or the time is over.

    Returns the snapshot, and the counts of rejected datagrams by kind. With `strangers` it also waits for mDNS to find
    machines that the inventory lacks, and calls `meanwhile` in that time.
    """
    observer = open_observer(*ClusterFiles(options).read(reader), options.hosts)
    try:
        end_s = time.monotonic() + options.wait_s
        observe_until(observer, options.wait_s, lambda snapshot: any(node.version for node in snapshot.nodes))
        # The query has gone out with the announcement that this node has answered.
        answered_s = min(end_s, time.monotonic() + MDNS_ANSWER_S)
        snapshot = observer.snapshot()
        if not is_snapshot_complete(snapshot):
            observe_until(observer, end_s - time.monotonic(), is_snapshot_complete)
            snapshot = observer.snapshot()
        if strangers:
            meanwhile()  # heartbeats wait meanwhile, so the round trips of a later snapshot would be too long
            observer.run_for(max(answered_s - time.monotonic(), 0.001))
            snapshot = replace(snapshot, notices=observer.snapshot().notices)
        return snapshot, to_plain(dict(observer.messenger.counters))
    finally:
        observer.close()


def is_snapshot_complete(snapshot: ClusterSnapshot) -> bool:
    """Return whether every node's state is known, and each live node has reported on the services that it may run.

    Every node reports on a service without an address.
    """
    if any(node.state is NodeState.STARTING for node in snapshot.nodes):
        return False
    reporting_nodes = {node.name for node in snapshot.nodes if node.state not in NOT_SENDING_STATES}
    candidates = {floating.name: floating.candidates for floating in snapshot.addresses}
    return all(
        reporting_nodes.intersection(candidates.get(service.address or "", reporting_nodes))
        <= {node.node for node in service.nodes}
        for service in snapshot.services
    )
