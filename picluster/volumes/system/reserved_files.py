"""Files that hold a file system, with all their space reserved: a write inside one never fails because the card is full."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path

from picluster.core.model.readable_sizes import format_size
from picluster.errors import VolumeError

SPARE_BYTES = 20_000_000
"""No volume takes the last space of a card: the system and the journal need some."""
STAT_BLOCK = 512
AT_FDCWD = -100
RENAME_EXCHANGE = 2
OWN_SIZE = "user.picluster.own-size"
"""While a file is larger for data that was set aside, this attribute has the bytes to which it returns."""


def reserve(file: Path, size_bytes: int) -> None:
    """Allocate `size_bytes` for a file: create it, enlarge it, or fill its holes. It never shrinks. Raises VolumeError, and
    then the file has its earlier size; an empty one is deleted."""
    try:
        with file.open("ab") as stream:
            old_status = os.fstat(stream.fileno())
            try:
                _allocate(stream.fileno(), max(size_bytes, old_status.st_size), old_status)
            except (OSError, VolumeError):
                if old_status.st_size:
                    stream.truncate(old_status.st_size)  # a failed allocation keeps the blocks that it got
                else:
                    file.unlink()
                raise
    except OSError as error:
        raise VolumeError(f"{file} cannot be written: {error.strerror}") from error


def measure_reserved_mb(file: Path) -> int:
    """Return the megabytes that a volume's file has reserved for its app, or 0 if the file is missing."""
    try:
        status = file.stat()
    except OSError:
        return 0
    return round((read_own_size(file) or min(status.st_size, status.st_blocks * STAT_BLOCK)) / 1_000_000)


def read_own_size(file: Path) -> int:
    """Return the regular size in bytes of a file that is temporarily enlarged, or 0 if it is not."""
    try:
        return int(os.getxattr(file, OWN_SIZE))
    except (OSError, ValueError):
        return 0


def exchange_names(first: Path, second: Path) -> None:
    """Swap the names of two files in one step, which needs no space (man 2 renameat2). Raises OSError."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, bytes(first), AT_FDCWD, bytes(second), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(first))


def _allocate(descriptor: int, size_bytes: int, old_status: os.stat_result) -> None:
    """Allocate and sync the first `size_bytes` of an open file. Raises VolumeError if too little of the card would stay
    free."""
    missing_bytes = size_bytes - old_status.st_blocks * STAT_BLOCK
    if missing_bytes <= 0 and size_bytes == old_status.st_size:
        return
    card = os.fstatvfs(descriptor)
    free_bytes = max(0, card.f_bavail * card.f_frsize - SPARE_BYTES)
    if missing_bytes > free_bytes:
        raise VolumeError(
            f"it needs {format_size(missing_bytes)} more on this node, which has {format_size(free_bytes)} free"
        )
    os.posix_fallocate(descriptor, 0, size_bytes)
    os.fsync(descriptor)
