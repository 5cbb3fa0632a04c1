"""Answers a `FolderOrder` on a node, whichever release that has."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from typing import BinaryIO

from picluster.runtime.rules.seed_listing import Listing, parse_listing
from picluster.runtime.system.mounts.folders import open_folder
from picluster.runtime.system.mounts.seed_marks import read_archive
from picluster.runtime.system.mounts.seeds import SeededFolder
from picluster.services.mounted_folders.protocol import FolderOrder, FolderStatus

PIECE_BYTES = 1 << 20


def answer(order: FolderOrder, stream: BinaryIO) -> FolderStatus:
    """Raises OSError and ValueError."""
    is_installed = hashlib.sha256(read_archive(order.archive)).hexdigest() == order.archive_digest
    if not (os.path.ismount if order.is_copied else os.path.isdir)(order.volume):
        if order.upload is not None:
            raise OSError(f"{order.volume} is no longer in use on this node")
        return FolderStatus(is_installed)
    folder = SeededFolder(order.volume, order.path)
    status = FolderStatus(is_installed, is_open=True)
    if folder.has_archive(order.archive_digest):
        state = folder.store.read_state()
        return status._replace(is_applied=True, hidden=tuple(state.hidden), held_back=tuple(state.held_back))
    if not order.listing:
        return status
    listing = parse_listing(order.listing.encode())
    if order.upload is not None:
        with open_folder(order.volume, create=False) as volume:  # so that nothing is written below a closed one
            _receive_files(folder, listing, order.upload, stream)
            volume.lock()
            return status._replace(is_applied=is_installed and _apply_if_unnoticed(folder, listing, order.archive_digest))
    merge = folder.plan(folder.find_base(listing), listing)
    return status._replace(
        is_first=merge.is_first,
        conflicts=tuple(merge.conflicts),
        missing=tuple(folder.list_missing(merge, listing)) if listing.is_streamed else (),
        deleted_bytes=merge.deleted_bytes,
        free_bytes=shutil.disk_usage(order.volume).free,
    )


def _receive_files(folder: SeededFolder, listing: Listing, files: Sequence[tuple[str, float]], stream: BinaryIO) -> None:
    """The listing comes last, so that no start uses an upload that was interrupted."""

    def read_pieces(size: int) -> Iterator[bytes]:
        while size and (piece := stream.read(min(size, PIECE_BYTES))):
            size -= len(piece)
            yield piece

    for path, modified_s in files:
        entry = listing.entries[path]
        folder.store.add_content(entry.content, read_pieces(entry.size), modified_s)
    folder.store.write_listing(listing)


def _apply_if_unnoticed(folder: SeededFolder, listing: Listing, archive_digest: str) -> bool:
    """A folder that has the owner's files already, as after a migration, needs no restart."""
    merge = folder.plan(folder.find_base(listing), listing)
    if merge.is_first or merge.writes or merge.removals or merge.permissions or folder.store.read_open_merge():
        return False
    folder.deliver(listing, archive_digest, {})
    return True


def main(_arguments: Sequence[str]) -> int:
    try:
        order = FolderOrder(*json.loads(sys.stdin.buffer.readline()))
        print(json.dumps(answer(order, sys.stdin.buffer)), flush=True)
    except (OSError, ValueError) as error:
        print(error, flush=True)
        return 1
    return 0
