"""Writes an image file: with a temporary name until it is finished, private, and sparse.

A system image mostly consists of zeros. These are left out (holes, man 2 lseek): the file has its full size, but only uses
disk space for its data.
"""

from __future__ import annotations

import os
import secrets
from pathlib import Path

from picluster.core.portable.descriptors import open_file, read_at, write_at
from picluster.errors import ImageError

PRIVATE = 0o600
HOLE_BYTES = 1 << 16
"""The size of the pieces in which zeros are left out."""
ZEROS = bytes(HOLE_BYTES)


def read_image_first_sector(file: Path) -> bytes:
    """Return the first 512 bytes of an image file. Raises ImageError."""
    try:
        with file.open("rb") as image:
            return image.read(ImageFile.sector)
    except OSError as error:
        raise ImageError(f"{file} cannot be read: {error.strerror}") from error


class ImageFile:
    """An image file that is being written. It gets its name in `finish`, and is deleted if it is closed before."""

    size = None
    sector = 512

    def __init__(self, final_path: Path) -> None:
        """Create a private temporary file beside `final_path`. Raises ImageError if that fails.

        An existing file of the final name is replaced at the end. A device is refused.
        """
        if final_path.exists() and not final_path.is_file():
            raise ImageError(f"{final_path} is not a file. To write a card, use `picluster image flash`")
        self.place = final_path
        self.path = final_path.parent / f".{secrets.token_hex(4)}.{final_path.name}"
        self._finished = False
        try:
            self._descriptor = open_file(self.path, os.O_RDWR | os.O_CREAT | os.O_EXCL, PRIVATE)
        except OSError as error:
            raise ImageError(f"{final_path} cannot be created: {error.strerror}") from error

    def write(self, offset: int, data: memoryview) -> None:
        """Write the data at this offset, and leave holes where it has long runs of zeros. Raises ImageError."""
        try:
            end = offset + len(data)
            if os.fstat(self._descriptor).st_size < end:
                os.truncate(self._descriptor, end)
            for start, stop in _find_nonzero_ranges(data):
                write_at(self._descriptor, data[start:stop], offset + start)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be written: {error.strerror}") from error

    def read(self, offset: int, into: memoryview) -> None:
        """Fill the buffer from this offset of the file. Raises ImageError."""
        try:
            data = read_at(self._descriptor, len(into), offset)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be read: {error.strerror}") from error
        if len(data) != len(into):
            raise ImageError(f"{self.place} ended unexpectedly, at {offset + len(data)} bytes")
        into[:] = data

    def sync(self) -> None:
        """Do nothing, since `finish` syncs the file before it gets its name."""

    def require_same_card(self) -> None:
        """Do nothing, since no other program knows the temporary name and could exchange the file."""

    def finish(self) -> None:
        """Sync the file and give it its final name. Raises ImageError."""
        try:
            os.fsync(self._descriptor)
            self.path.replace(self.place)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be finished: {error.strerror}") from error
        self._finished = True

    def close(self) -> None:
        """Close the file, and delete it unless it was finished."""
        os.close(self._descriptor)
        if not self._finished:
            self.path.unlink(missing_ok=True)


def _find_nonzero_ranges(data: memoryview) -> list[tuple[int, int]]:
    """Return the start and end of each part of the data that is not all zeros, in steps of 64 KiB."""
    ranges: list[tuple[int, int]] = []
    for start in range(0, len(data), HOLE_BYTES):
        stop = min(start + HOLE_BYTES, len(data))
        if data[start:stop].tobytes() == ZEROS[: stop - start]:
            continue
        if ranges and ranges[-1][1] == start:
            ranges[-1] = (ranges[-1][0], stop)
        else:
            ranges.append((start, stop))
    return ranges
