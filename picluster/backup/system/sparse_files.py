"""Files with holes in the archive that `restic dump` prints. restic 0.14 restores holes as zeros, and later releases keep
only some of them."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import IO

BLOCK = 4_096
ZEROS = bytes(BLOCK)
LEAST_HOLE_BYTES = 16 * BLOCK
MOST_FILES = 2_000
"""The largest number of files that are restored with holes. Their names have to fit into a command line."""
XATTR_PREFIX = "SCHILY.xattr."


def measure_archive(stream: IO[bytes]) -> tuple[int, list[str]]:
    """Return the bytes that the files of a tar stream take on a disk, and the paths of those that need holes for that.

    Only files with at least `LEAST_HOLE_BYTES` of zeros get holes, and of those the `MOST_FILES` with the most.
    """
    size = 0
    hole_bytes_by_path = {}
    for member, blocks in _read_regular_files(stream):
        zero_bytes = sum(BLOCK for block in blocks if block == ZEROS)
        size += -(-member.size // BLOCK) * BLOCK
        if zero_bytes >= LEAST_HOLE_BYTES:
            hole_bytes_by_path[f"/{member.name}"] = zero_bytes
    sparse_paths = sorted(hole_bytes_by_path, key=hole_bytes_by_path.__getitem__, reverse=True)[:MOST_FILES]
    return size - sum(hole_bytes_by_path[path] for path in sparse_paths), sparse_paths


def extract_with_holes(stream: IO[bytes], paths: Collection[str], target: str) -> None:
    """Extract these files of a tar stream below the target, with holes in place of blocks of zeros.

    They get their owner, mode, attributes, and their time to the second. Raises OSError. `paths` are names in the archive
    with a slash before them; all other members are skipped. Existing files are overwritten.
    """
    for member, blocks in _read_regular_files(stream):
        if f"/{member.name}" not in paths:
            continue
        path = Path(target, member.name)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            for block in blocks:
                if block == ZEROS:
                    file.seek(BLOCK, os.SEEK_CUR)
                else:
                    file.write(block)
            file.truncate(member.size)
        os.chown(path, member.uid, member.gid)
        path.chmod(member.mode & 0o7777)
        for name, value in member.pax_headers.items():
            if name.startswith(XATTR_PREFIX):
                os.setxattr(path, name.removeprefix(XATTR_PREFIX), os.fsencode(value))
        os.utime(path, (member.mtime, member.mtime))


def _read_regular_files(stream: IO[bytes]) -> Iterator[tuple[tarfile.TarInfo, Iterator[bytes]]]:
    """Yield each regular file of a tar stream, with an iterator over the blocks of its content."""
    with tarfile.open(fileobj=stream, mode="r|") as archive:
        while (member := archive.next()) is not None:
            archive.members.clear()  # type: ignore[attr-defined]  # a million of them would fill a Pi's memory
            if member.isfile() and (content := archive.extractfile(member)):
                yield member, _read_blocks(content)


def _read_blocks(content: IO[bytes]) -> Iterator[bytes]:
    while piece := content.read(256 * BLOCK):
        yield from (piece[start : start + BLOCK] for start in range(0, len(piece), BLOCK))
