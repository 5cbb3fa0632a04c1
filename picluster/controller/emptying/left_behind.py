"""Names the data that a node has for itself, before a command gives that node up. Pure."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Mapping
from itertools import starmap

from picluster.controller.edits.holdings import Holdings, collect_used_volumes
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.node_stores import BACKUPS, REPLICAS, StoreEntry
from picluster.services.volume_data.kept_data import describe_piece
from picluster.services.volume_data.remote.kept import KeptPieces
from picluster.volumes.rules.kept_names import TEMPORARY
from picluster.volumes.rules.snapshots import is_before, turn_of
from picluster.volumes.rules.uncopied_folders import list_uncopied_volumes


@frozen_dataclass
class Departure:
    node: str
    inventory: Inventory
    """What the Pis run."""
    holdings: Mapping[str, Holdings]
    """Those of the nodes that answer."""
    kept: KeptPieces | None
    """What the node has set aside, or None if it has not told."""
    moved: Collection[str] = ()
    """The volumes that other Pis have, or get."""
    named: Collection[str] = ()
    """The volumes whose fate the command tells itself."""


def describe_data_left_behind(departure: Departure, now_s: float) -> list[str]:
    """Return the lines for the plan, which are none if nothing stays behind."""
    node = departure.node
    lines = [f"  {line}" for line in (*_describe_volumes(departure), *_describe_unused_data(departure, now_s))]
    lines = [f"! This data is on {node}, and no other Pi gets it:", *lines] if lines else []
    if departure.kept and departure.kept.pieces and lines:
        lines.append(f"  To keep set-aside data, first copy it from {node}, or restore it: picluster services kept")
    if departure.kept is None and (node in departure.holdings or _list_volumes(departure)):
        lines.append(f"! {node} cannot be asked for set-aside data. If it has any, no other Pi gets it")
    return lines


def is_replicated(volume: Volume) -> bool:
    return volume.is_copied and len(volume.nodes) > 1


def _list_volumes(departure: Departure) -> list[Volume]:
    return [volume for volume in collect_used_volumes(departure.inventory).values() if departure.node in volume.nodes]


def _describe_volumes(departure: Departure) -> Iterator[str]:
    own_volumes = list_uncopied_volumes(departure.inventory.services, departure.node)
    for volume in (volume for volume in _list_volumes(departure) if volume.name not in (*departure.moved, *departure.named)):
        if volume in own_volumes or volume.nodes == (departure.node,):
            yield f"{volume.name}: its volume {volume.path}, which has no replica"
        elif volume.is_copied and _has_newest_copy_alone(departure, volume):
            yield f"{volume.name}: its newest changes, which no other Pi that responds has"


def _has_newest_copy_alone(departure: Departure, volume: Volume) -> bool:
    """The voters' record alone does not tell: it may be lost or outdated, and it names a new card like the old one."""
    records = [holdings.records[volume.name] for holdings in departure.holdings.values() if volume.name in holdings.records]
    current = max(records).current if records and max(records).had_data else ()
    positions = {
        name: holdings.copies[volume.name].position if volume.name in holdings.copies else ""
        for name, holdings in departure.holdings.items()
        if volume.name in holdings.copies or (volume.mirrored and volume.disk_on(name))  # no mirror on a disk is listed
    }
    own = positions.pop(departure.node, "")

    def has_same_data(name: str, position: str) -> bool:
        """A current replica may lack the last seconds, which the handover brings."""
        return turn_of(position) >= turn_of(own) if name in current else bool(own) and not is_before(position, own)

    return (bool(own) or departure.node in current) and not any(starmap(has_same_data, positions.items()))


def _describe_unused_data(departure: Departure, now_s: float) -> Iterator[str]:
    """What is set aside inside a volume is replicated or moved with it. A backup may lack it."""
    volumes = [one for one in _list_volumes(departure) if is_replicated(one) or one.name in departure.moved]
    pieces = departure.kept.pieces if departure.kept else ()
    for piece in pieces:
        if not any(is_within(piece.place, volume.path) for volume in volumes):
            yield f"{piece.volume}: {describe_piece(piece, now_s)}, in {piece.place}"
    holdings = departure.holdings.get(departure.node, Holdings())
    for volume in _list_volumes(departure):
        if "btrfs" in holdings.list_storage_kinds(volume.name) and volume.is_copied and volume.name not in holdings.copies:
            yield f"{volume.name}: any data that is set aside in its replica, which cannot be listed now"
    for entry in holdings.stores:
        if not _is_accounted_for(departure, entry) and all(piece.place != entry.path for piece in pieces):
            yield entry.describe()


def _is_accounted_for(departure: Departure, entry: StoreEntry) -> bool:
    if entry.store == BACKUPS:
        return departure.inventory.backup is not None and departure.inventory.backup.node == departure.node
    if entry.store in REPLICAS:
        return any(volume.name == entry.volume and volume.is_copied for volume in _list_volumes(departure))
    return bool(entry.volume) and posixpath.basename(entry.path) in TEMPORARY
