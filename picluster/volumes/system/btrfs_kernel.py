"""Binary formats of btrfs: the information on a subvolume (linux/btrfs.h), and send streams (fs/btrfs/send.h)."""

from __future__ import annotations

import fcntl
import os
import struct
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from picluster.errors import VolumeError

GET_SUBVOL_INFO, INFO_BYTES = 0x81F8_943C, 504
INFO = struct.Struct("=280xQ56xQ")
"""`generation` and `ctransid` of struct btrfs_ioctl_get_subvol_info_args."""
STREAM_HEADER_BYTES = 17
COMMAND = struct.Struct("<IH4x")
ATTRIBUTE = struct.Struct("<HH")
UPDATE_EXTENT, SIZE = 22, 4


class Transactions(NamedTuple):
    """The numbers of the last transactions that touched a subvolume. A new snapshot has those of its source."""

    committed: int
    changed: int
    """It may not be committed yet. Writes that are only in the page cache do not count."""


def transactions(subvolume: Path) -> Transactions:
    """Raises VolumeError."""
    try:
        descriptor = os.open(subvolume, os.O_RDONLY | os.O_DIRECTORY)
        try:
            return Transactions(*INFO.unpack_from(fcntl.ioctl(descriptor, GET_SUBVOL_INFO, bytes(INFO_BYTES))))
        finally:
            os.close(descriptor)
    except OSError as error:
        raise VolumeError(f"{subvolume} cannot be read: {error.strerror}") from error


def changed_bytes(stream: Iterable[bytes]) -> int:
    """How much data a stream of `btrfs send --no-data` has left out."""
    total, rest, at = 0, b"", STREAM_HEADER_BYTES
    for piece in stream:
        rest += piece
        while at + COMMAND.size <= len(rest):
            length, command = COMMAND.unpack_from(rest, at)
            end = at + COMMAND.size + length
            if end > len(rest):
                break
            if command == UPDATE_EXTENT:
                total += _size_in(rest[at + COMMAND.size : end])
            at = end
        rest, at = rest[at:], max(0, at - len(rest))
    return total


def _size_in(attributes: bytes) -> int:
    at = 0
    while at < len(attributes):
        kind, length = ATTRIBUTE.unpack_from(attributes, at)
        at += ATTRIBUTE.size + length
        if kind == SIZE:
            return int.from_bytes(attributes[at - length : at], "little")
    return 0
