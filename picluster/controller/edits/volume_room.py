"""Judges whether existing data fits into a volume, and the volume onto the cards."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import EditSituation
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Volume
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.volume_space import APP_RESERVE_BYTES, CARD_RESERVE_BYTES
from picluster.provision.plan import Refusal
from picluster.volumes.install.volume_space import COPIES

USABLE_FRACTION = 0.9
"""The approximate fraction of a small file system that is available for data."""


def refuse_oversized_data(situation: EditSituation, volume: Volume, node: str, data_bytes: int) -> Iterator[Refusal]:
    """Yield a refusal if the data exceeds the volume's size or, for a growing volume, the free space of a card.

    Only `USABLE_FRACTION` of the size counts. There is no size limit for a plain directory, or for an unmirrored volume with
    a disk on each node. `data_bytes` is the size of the data that is now on `node`.
    """
    if volume.grows:
        yield from _refuse_full_cards(situation, volume, data_bytes)
        return
    has_limit = volume.mirrored or (volume.is_copied and not all(map(volume.disk_on, volume.nodes)))
    if has_limit and data_bytes > USABLE_FRACTION * volume.size_mb * MEGABYTE:
        size_limit = format_size(volume.size_mb * MEGABYTE)
        reason = f"{volume.name} has {format_size(data_bytes)} of data on {node}, too much for {size_limit}"
        advice = f"Set size_mb = {2 * data_bytes // MEGABYTE} in [volumes.{volume.name}]"
        advice += "" if volume.mirrored else ", or remove its size limit"
        yield Refusal(RefusalCode.NO_ROOM, volume.name, reason, advice)


def _refuse_full_cards(situation: EditSituation, volume: Volume, data_bytes: int) -> Iterator[Refusal]:
    """Yield a refusal for each node whose card lacks the space for a growing volume with this much data.

    Nothing is refused if `data_bytes` is 0, or for a node whose free space is unknown.
    """
    for node, holdings in situation.seen.items():
        needed_bytes = estimate_card_bytes(volume, node, data_bytes)
        if data_bytes and needed_bytes > holdings.free.get(COPIES, needed_bytes):
            free_size = format_size(holdings.free[COPIES])
            reason = f"{volume.name} needs {format_size(needed_bytes)} for its data on {node}, which has {free_size}"
            yield Refusal(
                RefusalCode.NO_ROOM, volume.name, reason, "Free up space there, or add a disk with the `disks` key"
            )


def estimate_card_bytes(volume: Volume, node: str, data_bytes: int) -> int:
    """Return the free space that a new volume needs on this node's card, to take that data.

    This is the volume's reserved size, unless it grows and `data_bytes`, the size of the data, exceeds half of that: then it
    is the data plus a margin, which is larger for a copy. It is 0 if the node does not have the volume,
    or has a disk for it.
    """
    if node not in volume.nodes or volume.disk_on(node):
        return 0
    if volume.grows and data_bytes > volume.reserved_mb * MEGABYTE // 2:
        return (
            round(data_bytes / USABLE_FRACTION) + CARD_RESERVE_BYTES + (APP_RESERVE_BYTES if node in volume.nodes[1:] else 0)
        )
    return volume.reserved_mb * MEGABYTE


def explain_unmeasured_folders(situation: EditSituation, refusal: Refusal) -> Refusal:
    """Add to a refusal for lack of room that a size in it may be an upper limit."""
    folders = [f"{path} on {node}" for node, holdings in situation.seen.items() for path in holdings.unmeasured]
    if refusal.code is not RefusalCode.NO_ROOM or not folders:
        return refusal
    unknown = f"Measuring {' and '.join(folders)} failed or took too long, so all data on that disk was counted"
    return replace(refusal, reason=f"{refusal.reason}. {unknown}", way=f"Try again, since that may be faster. {refusal.way}")
