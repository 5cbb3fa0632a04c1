"""`picluster services remove --delete-data`: lists and deletes the data of volumes and containers that were removed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.node_stores import REPLICAS, Fate
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory import load
from picluster.inventory.stored import read_installed
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import identify_controller, lock_cluster, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import call
from picluster.services.commands.container_images import delete_unused_builds
from picluster.services.volume_data.kept_data import VolumeTraces, request_volume_traces
from picluster.volumes.commands.newest_backup import describe_newest_backup
from picluster.volumes.remote.delete_volume import delete_volume, measure_volume

ANSWER_S = 600.0

TracesByNode = Mapping[str, VolumeTraces]
"""The files and records of volumes that each node has, by the node's name."""


def delete_leftover_data(inventory_path: Path | None, name: str | None, *, dry_run: bool, yes: bool) -> int:
    """Delete from all nodes the data of a volume that has left the inventory, if the owner agrees. Return the exit code.

    Without a name, only list such volumes with their sizes. Raises PiclusterError. `yes` skips the question, and `dry_run`
    ends before it.
    """
    path, inventory = open_inventory(inventory_path)
    if any(name in (service.name, service.app) for service in inventory.services) or name in _list_volume_names(inventory):
        raise PiclusterError(f"{path} still contains {name}. First run picluster services remove {name}, then picluster up")
    with (
        lock_cluster(path, "services remove"),
        open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session,
    ):
        leftovers = find_leftover_volumes(inventory, _fetch_volume_traces(session.pool, inventory, []))
        traces_by_node = _fetch_volume_traces(
            session.pool, inventory, [volume.path for volume in leftovers.values() if not volume.is_copied]
        )
        if name is not None:
            _require_deletable_volume(name, traces_by_node, leftovers)
        chosen = [volume for volume in leftovers.values() if name in (None, volume.name)]
        disk_usage = {
            volume: _describe_disk_usage(session.pool, inventory, volume, require_disks=name is not None)
            for volume in chosen
        }
        for volume in chosen:
            others = list(describe_other_data(volume.name, inventory, traces_by_node, Fate.DATA))
            usage_text = ", ".join((*describe_card_usage(volume, traces_by_node), *disk_usage[volume]))
            show_lines(f"{volume.name}  {usage_text or ('no volume' if others else 'no data')}", *others)
        if name is None:
            show_lines(
                "To delete one: picluster services remove NAME --delete-data" if leftovers else "no data is left over"
            )
            return 0
        [volume] = chosen
        folder = find_deletable_folder(volume, inventory)
        if not folder and not volume.is_copied and any(describe_card_usage(volume, traces_by_node)):
            raise PiclusterError(f"{volume.path} may contain other files, so delete it manually. Then run this again")
        backup = describe_newest_backup(session.pool, inventory, name, [volume])
        if dry_run or yes:
            show_lines(backup)
        if dry_run or not confirm(f"{backup} Permanently delete the data of {name}?", yes=yes):
            show_message("nothing was done")
            return 0
        containers = list_removed_containers(name, inventory, traces_by_node)
        for node in inventory.nodes:  # one voter at a time, since its replicator restarts
            own_folder = folder if node.name in volume.nodes else ""
            request = call(delete_volume, identify_controller(), name, volume.disk_on(node.name), own_folder, containers)
            outcome = send_quietly(session.pool, [node], request, ANSWER_S)[node.name]
            if not outcome.ok:
                raise PiclusterError(f"{node.name}: {outcome.failure}\nThe deletion is not complete. Run this again")
        delete_unused_builds(path, inventory)
    show_lines(f"✓ the data of {name} was deleted")
    if kept := list(describe_other_data(name, inventory, traces_by_node, Fate.KEPT)):
        show_lines("This stays until you delete it with picluster services kept:", *kept)
    return 0


def find_leftover_volumes(inventory: Inventory, traces_by_node: TracesByNode) -> dict[str, Volume]:
    """Return, by name, the volumes of which nodes have traces, though the inventory no longer has them.

    After an interrupted deletion, or a removal by an earlier release, only files or records tell of a volume. A removed
    container with files that belong to no such volume counts as one.
    """
    volumes: dict[str, Volume] = {}
    claimed = {name for traces in traces_by_node.values() for users in traces.users.values() for name in users}
    claimed |= _list_service_names(inventory, traces_by_node)
    for traces in traces_by_node.values():
        entries = [entry for entry in traces.stores if entry.store.fate is Fate.DATA and entry.container not in claimed]
        owners = (entry.container or entry.volume for entry in entries)
        for name in (*traces.recorded, *(file.partition(".")[0] for file in traces.files_mb), *owners):
            volumes.setdefault(name, Volume(name, f"/srv/{name}", (), copy_s=1))
        volumes |= traces.left
    return {name: volume for name, volume in sorted(volumes.items()) if name not in _list_volume_names(inventory)}


def list_removed_containers(name: str, inventory: Inventory, traces_by_node: TracesByNode) -> list[str]:
    """Return the containers whose files go with this volume: those that have used it, and one of its name.

    Those that still exist are left out, and so are those whose files go with another volume that is left over.
    """
    users = [pair for traces in traces_by_node.values() for pair in traces.users.items()]
    own = {name, *(container for volume, containers in users if volume == name for container in containers)}
    shared = {container for volume, containers in users if volume != name for container in containers}
    return sorted(own - shared - _list_service_names(inventory, traces_by_node))


def describe_other_data(name: str, inventory: Inventory, traces_by_node: TracesByNode, fate: Fate) -> Iterator[str]:
    """Yield a line for each thing with this fate that the volume or its containers have, besides its replicas."""
    containers = list_removed_containers(name, inventory, traces_by_node)
    for node, traces in traces_by_node.items():
        for entry in (entry for entry in traces.stores if entry.volume == name or entry.container in containers):
            if entry.store.fate is fate and entry.store not in REPLICAS:
                yield f"  {entry.describe()} on {node}"


def describe_card_usage(volume: Volume, traces_by_node: TracesByNode) -> Iterator[str]:
    """Yield a phrase such as "2 GB on pi1" for each place on the nodes' cards where the volume has data."""
    for node, traces in traces_by_node.items():
        for file, size_mb in traces.files_mb.items():
            if file.partition(".")[0] == volume.name:
                yield f"{format_size(size_mb * MEGABYTE)} on {node}"
        if not volume.is_copied and node in volume.nodes and volume.path in traces.filled_bytes:
            size = traces.filled_bytes[volume.path]  # 0 if measuring took too long
            yield f"{format_size(size) if size else 'files'} in {volume.path} on {node}"


def find_deletable_folder(volume: Volume, inventory: Inventory) -> str:
    """Return the volume's path if picluster chose it and no service uses it any more; otherwise an empty string.

    A copied volume may have its first data in that folder.
    """
    paths = [other.path for service in inventory.services for other in service.volumes]
    paths += [mount.source for service in inventory.services if service.container for mount in service.container.mounts]
    is_exclusive = volume.path == f"/srv/{volume.name}" and not any(is_within(path, volume.path) for path in paths)
    return volume.path if is_exclusive else ""


def _describe_disk_usage(pool: NodePool, inventory: Inventory, volume: Volume, *, require_disks: bool) -> list[str]:
    """Measure the volume on each node that keeps it on a disk, and return a phrase with the size for each.

    With `require_disks`, raises PiclusterError if a disk is missing: its copy would bring the volume back.
    """
    descriptions = []
    for node in (node for node in inventory.nodes if volume.disk_on(node.name)):
        request = call(measure_volume, volume.name, volume.disk_on(node.name))
        outcome = send_quietly(pool, [node], request, ANSWER_S)[node.name]
        if outcome.value is not None:
            descriptions.append(f"{format_size(outcome.value)} on the disk {volume.disk_on(node.name)} of {node.name}")
        elif require_disks:
            raise PiclusterError(
                f"nothing was deleted because all copies must be deleted together. {node.name}: {outcome.failure}"
            )
        else:
            descriptions.append(f"unknown on {node.name} ({outcome.failure})")
    return descriptions


def _require_deletable_volume(name: str, traces_by_node: TracesByNode, leftovers: Mapping[str, Volume]) -> None:
    """Raise PiclusterError if a node still uses the volume, mounts a disk with files at its path, or if none has its data.

    `leftovers` has, by name, the volumes that have left the inventory and remain on a node. `name` has to be among them.
    """
    for node, traces in traces_by_node.items():
        if traces.inventory and name in _list_volume_names(load(traces.inventory, "cluster.toml")):
            raise PiclusterError(f"{node} still uses {name}. Run picluster up first")
        if (
            name in leftovers
            and not leftovers[name].is_copied
            and leftovers[name].path in traces.mounts
            and leftovers[name].path in traces.filled_bytes
        ):
            raise PiclusterError(
                f"{node} mounts a disk at {leftovers[name].path}, so delete its files manually. Then run this again"
            )
    if name not in leftovers:
        raise PiclusterError(f"no node has data for a volume named {name}. Left over: {', '.join(leftovers) or 'nothing'}")


def _fetch_volume_traces(pool: NodePool, inventory: Inventory, paths: list[str]) -> TracesByNode:
    """Ask every node which files and records of volumes it has, and how much data is in these paths.

    Raises PiclusterError unless all nodes answer: one that kept its copy would bring the volume back.
    """
    outcomes = send_quietly(pool, inventory.nodes, request_volume_traces(paths), ANSWER_S)
    if failures := [f"{node}: {outcome.failure}" for node, outcome in outcomes.items() if not outcome.value]:
        raise ProvisionError(f"all nodes must respond, so nothing was done. {'; '.join(failures)}")
    return {node: outcome.value for node, outcome in outcomes.items() if outcome.value}


def _list_service_names(inventory: Inventory, traces_by_node: TracesByNode) -> set[str]:
    """Those that a node still runs count too."""
    installed = (read_installed(text) for text in {traces.inventory for traces in traces_by_node.values()})
    return {service.name for one in (inventory, *installed) if one for service in one.services}


def _list_volume_names(inventory: Inventory) -> set[str]:
    return {volume.name for service in inventory.services for volume in service.volumes}
