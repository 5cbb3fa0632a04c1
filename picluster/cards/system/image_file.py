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
GRAIN = 1 << 16
"""Bytes: the size of the pieces in which zeros are left out."""
ZEROS = bytes(GRAIN)


def first_sector_of(file: Path) -> bytes:
    """Raises ImageError."""
    try:
        with file.open("rb") as image:
            return image.read(ImageFile.sector)
    except OSError as error:
        raise ImageError(f"{file} cannot be read: {error.strerror}") from error


class ImageFile:
    """Gets its name in `finish`; if it is closed before, it is deleted."""

    size = None
    sector = 512

    def __init__(self, place: Path) -> None:
        """Raises ImageError if it cannot be created. An existing file of that name is replaced, a device is not."""
        if place.exists() and not place.is_file():
            raise ImageError(f"{place} is not a file. To write a card, use `picluster image flash`")
        self.place = place
        self.path = place.parent / f".{secrets.token_hex(4)}.{place.name}"
        self._finished = False
        try:
            self._descriptor = open_file(self.path, os.O_RDWR | os.O_CREAT | os.O_EXCL, PRIVATE)
        except OSError as error:
            raise ImageError(f"{place} cannot be created: {error.strerror}") from error

    def write(self, offset: int, data: memoryview) -> None:
        try:
            end = offset + len(data)
            if os.fstat(self._descriptor).st_size < end:
                os.truncate(self._descriptor, end)
            for start, stop in _pieces(data):
                write_at(self._descriptor, data[start:stop], offset + start)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be written: {error.strerror}") from error

    def read(self, offset: int, into: memoryview) -> None:
        try:
            data = read_at(self._descriptor, len(into), offset)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be read: {error.strerror}") from error
        if len(data) != len(into):
            raise ImageError(f"{self.place} ends too early, at {offset + len(data)} bytes")
        into[:] = data

    def sync(self) -> None:
        """Does nothing: `finish` syncs the file before it gets its name."""

    def confirm(self) -> None:
        """Does nothing: no other program knows the temporary name."""

    def finish(self) -> None:
        try:
            os.fsync(self._descriptor)
            self.path.replace(self.place)
        except OSError as error:
            raise ImageError(f"{self.place} cannot be finished: {error.strerror}") from error
        self._finished = True

    def close(self) -> None:
        os.close(self._descriptor)
        if not self._finished:
            self.path.unlink(missing_ok=True)


def _pieces(data: memoryview) -> list[tuple[int, int]]:
    """Start and end of each part with data, in whole grains."""
    found: list[tuple[int, int]] = []
    for start in range(0, len(data), GRAIN):
        stop = min(start + GRAIN, len(data))
        if data[start:stop].tobytes() == ZEROS[: stop - start]:
            continue
        if found and found[-1][1] == start:
            found[-1] = (found[-1][0], stop)
        else:
            found.append((start, stop))
    return found
