"""`picluster services remove --delete-data`: lists and deletes the data of volumes that have left the inventory."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import size
from picluster.core.units import MEGABYTE
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory import load
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import alone, open_session, who
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.volumes.kept_requests import DeleteVolume, GetVolumeTraces, MeasureOnDisk, VolumeTraces

ANSWER_S = 600.0

Holdings = Mapping[str, VolumeTraces]
"""The keys are the names of nodes."""


def delete_data(inventory_path: Path | None, name: str | None, *, dry_run: bool, yes: bool) -> int:
    """Without a name, only the list."""
    path, inventory = open_inventory(inventory_path)
    if any(name in (service.name, service.app) for service in inventory.services) or name in _volumes(inventory):
        raise PiclusterError(f"{path} still has {name}. First run picluster services remove {name}, and picluster up")
    with alone(path, "services remove"), open_session(path, inventory, watcher_for(inventory.nodes, quiet=True)) as session:
        left = left_volumes(inventory, _holdings(session.pool, inventory, []))
        holdings = _holdings(session.pool, inventory, [volume.path for volume in left.values() if not volume.is_copied])
        if name is not None:
            _refuse_unless_left(name, holdings, left)
        chosen = [volume for volume in left.values() if name in (None, volume.name)]
        on_disks = {volume: _on_disks(session.pool, inventory, volume, must=name is not None) for volume in chosen}
        for volume in chosen:
            show_lines(f"{volume.name}  {', '.join((*places(volume, holdings), *on_disks[volume])) or 'no data'}")
        if name is None:
            show_lines("To delete one: picluster services remove NAME --delete-data" if left else "no data is left over")
            return 0
        [volume] = chosen
        folder = own_folder(volume, inventory)
        if not folder and not volume.is_copied and any(places(volume, holdings)):
            raise PiclusterError(f"{volume.path} may have other files too, so delete it yourself. Then run this again")
        if dry_run or not confirm(f"Delete the data of {name} for good? Its backups stay.", yes=yes):
            show_message("nothing was done")
            return 0
        for node in inventory.nodes:  # one voter at a time, since its replicator restarts
            request = DeleteVolume(
                who(), volume.name, volume.disk_on(node.name), folder if node.name in volume.nodes else ""
            )
            outcome = send_quietly(session.pool, [node], request, ANSWER_S)[node.name]
            if not outcome.ok:
                raise PiclusterError(f"{node.name}: {outcome.failure}\nThe deletion is not complete. Run this again")
    show_lines(f"✓ the data of {name} is deleted")
    return 0


def left_volumes(inventory: Inventory, holdings: Holdings) -> dict[str, Volume]:
    """After an interrupted deletion, or a removal by an earlier release, only files or records tell of a volume."""
    left: dict[str, Volume] = {}
    for has in holdings.values():
        for name in (*has.recorded, *(file.partition(".")[0] for file in has.files_mb)):
            left.setdefault(name, Volume(name, f"/srv/{name}", (), copy_s=1))
        left |= has.left
    return {name: volume for name, volume in sorted(left.items()) if name not in _volumes(inventory)}


def places(volume: Volume, holdings: Holdings) -> Iterator[str]:
    """Its sizes on the cards."""
    for node, has in holdings.items():
        for file, size_mb in has.files_mb.items():
            if file.partition(".")[0] == volume.name:
                yield f"{size(size_mb * MEGABYTE)} on {node}"
        if not volume.is_copied and node in volume.nodes and volume.path in has.filled_bytes:
            yield f"{size(has.filled_bytes[volume.path])} in {volume.path} on {node}"


def own_folder(volume: Volume, inventory: Inventory) -> str:
    """Its path, if picluster chose that and nothing else uses it. For a copied volume, its first data may be there."""
    paths = [other.path for service in inventory.services for other in service.volumes]
    paths += [mount.source for service in inventory.services if service.container for mount in service.container.mounts]
    is_own = volume.path == f"/srv/{volume.name}" and not any(is_within(path, volume.path) for path in paths)
    return volume.path if is_own else ""


def _on_disks(pool: NodePool, inventory: Inventory, volume: Volume, *, must: bool) -> list[str]:
    """Its sizes there. With `must`, raises PiclusterError if a disk is missing: its copy would bring the volume back."""
    found = []
    for node in (node for node in inventory.nodes if volume.disk_on(node.name)):
        request = MeasureOnDisk(volume.name, volume.disk_on(node.name))
        outcome = send_quietly(pool, [node], request, ANSWER_S)[node.name]
        if outcome.value is not None:
            found.append(f"{size(outcome.value)} on the disk {volume.disk_on(node.name)} of {node.name}")
        elif must:
            raise PiclusterError(f"nothing was deleted, since all copies have to go. {node.name}: {outcome.failure}")
        else:
            found.append(f"unknown on {node.name} ({outcome.failure})")
    return found


def _refuse_unless_left(name: str, holdings: Holdings, left: Mapping[str, Volume]) -> None:
    for node, has in holdings.items():
        if has.inventory and name in _volumes(load(has.inventory, "cluster.toml")):
            raise PiclusterError(f"{node} still uses {name}. Run picluster up first")
        if (
            name in left
            and not left[name].is_copied
            and left[name].path in has.mounts
            and left[name].path in has.filled_bytes
        ):
            raise PiclusterError(
                f"{node} mounts a disk at {left[name].path}, so delete its files yourself. Then run this again"
            )
    if name not in left:
        raise PiclusterError(f"no node has data of a volume {name}. Left over: {', '.join(left) or 'nothing'}")


def _holdings(pool: NodePool, inventory: Inventory, paths: list[str]) -> Holdings:
    """Raises PiclusterError unless all nodes answer: one that kept its copy would bring it back."""
    outcomes = send_quietly(pool, inventory.nodes, GetVolumeTraces(paths), ANSWER_S)
    if silent := [f"{node}: {outcome.failure}" for node, outcome in outcomes.items() if not outcome.value]:
        raise ProvisionError(f"all nodes have to answer, so nothing was done. {'; '.join(silent)}")
    return {node: outcome.value for node, outcome in outcomes.items() if outcome.value}


def _volumes(inventory: Inventory) -> set[str]:
    return {volume.name for service in inventory.services for volume in service.volumes}
