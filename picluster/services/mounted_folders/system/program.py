"""Answers the requests of `picluster.services.mounted_folders.requests`, whichever release the node has.

The input is a line with the order in JSON. An upload goes on with the contents of its files, one after the other.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from typing import Any, BinaryIO

from picluster.runtime.rules.seed_listing import Listing, parse_listing
from picluster.runtime.system.mounts.folders import open_folder
from picluster.runtime.system.mounts.seed_marks import read_archive
from picluster.runtime.system.mounts.seeds import SeededFolder
from picluster.services.mounted_folders.system.image_changes import find_hidden_changes

PIECE_BYTES = 1 << 20


def answer(order: dict[str, Any], stream: BinaryIO) -> dict[str, object]:
    """Raises OSError and ValueError."""
    if order["do"] == "compare-images":
        return {"paths": find_hidden_changes(order["old"], order["new"], order["mounts"])}
    is_installed = hashlib.sha256(read_archive(order["archive"])).hexdigest() == order["archive_digest"]
    if not (os.path.ismount if order["is_copied"] else os.path.isdir)(order["volume"]):
        if order["do"] == "upload":
            raise OSError(f"{order['volume']} is no longer in use on this node")
        return {"is_installed": is_installed}
    folder = SeededFolder(order["volume"], order["path"])
    status: dict[str, object] = {"is_installed": is_installed, "is_open": True}
    if folder.has_archive(order["archive_digest"]):
        state = folder.store.read_state()
        return status | {"is_applied": True, "hidden": state.hidden, "held_back": state.held_back}
    if not order["listing"]:
        return status
    listing = parse_listing(order["listing"].encode())
    if order["do"] == "upload":
        with open_folder(order["volume"], create=False) as volume:  # so that nothing is written below a closed one
            _receive_files(folder, listing, order["files"], stream)
            volume.lock()
            if is_installed and _apply_if_unnoticed(folder, listing, order["archive_digest"]):
                return status | {"is_applied": True}
        return status
    return status | _review(folder, listing) | {"free_bytes": shutil.disk_usage(order["volume"]).free}


def _review(folder: SeededFolder, listing: Listing) -> dict[str, object]:
    merge = folder.plan(folder.find_base(listing), listing)
    return {
        "is_first": merge.is_first,
        "conflicts": merge.conflicts,
        "missing": folder.list_missing(merge, listing) if listing.is_streamed else [],
        "deleted_bytes": merge.deleted_bytes,
    }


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
        print(json.dumps(answer(json.loads(sys.stdin.buffer.readline()), sys.stdin.buffer)), flush=True)
    except (OSError, ValueError) as error:
        print(error, flush=True)
        return 1
    return 0
