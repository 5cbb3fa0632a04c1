"""Reads and writes small files of a boot partition, inside an image file or on a card, without mounting it.

Mounting needs root, and the system would write more than these files: access times, a "dirty" mark, a trash directory.
Windows and macOS have no mtools. This module knows FAT16 and FAT32 with long names (Microsoft's "FAT32 File System
Specification", 2000), and creates no folders.

FAT cannot replace a file atomically. So an image file is changed before it gets its name, and a card before it gets its
partition table: after an interruption there is nothing that a Pi would boot.
"""

from __future__ import annotations

import os
import re
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count, islice
from pathlib import Path
from typing import BinaryIO

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.descriptors import open_file
from picluster.errors import ImageError

BOOT_SECTOR = struct.Struct("<11xHBHBHHxH8xII4xIH")
"""Bytes per sector, sectors per cluster, reserved sectors, tables, root entries, sectors (16 bits), sectors per table (16
bits), sectors; for FAT32: sectors per table, the root's cluster, the sector of FSInfo."""
ENTRY = struct.Struct("<11sB8xHHHHI")
"""Short name, attributes, upper half of the first cluster, time, date, lower half, size."""
LONG_ENTRY = struct.Struct("<B10sBxB12s2x4s")
"""Number, five characters, attributes, checksum of the short name, six and two characters."""
SLOT_BYTES = 32
LABEL = 0x08
FOLDER = 0x10
ARCHIVE = 0x20
LONG_NAME = 0x0F
NEVER_USED = 0x00
DELETED = 0xE5
LAST_PART = 0x40
PART_BYTES = 26
FIRST_CLUSTER = 2
FEWEST_CLUSTERS = 4085
"""A file system with fewer clusters is FAT12."""
FREE_COUNT_OFFSET = 488
"""The offset in FSInfo of the number of free clusters."""
DATE = (2000 - 1980) << 9 | 1 << 5 | 1


class BootFat:
    """A `picluster.cards.flashing.ports.BootPartitionFiles` at an offset (bytes) in a file or on a device.
    Methods raise ImageError."""

    def __init__(self, file: Path, offset: int) -> None:
        self._file = file
        self._offset = offset

    def read(self, path: str) -> bytes | None:
        """Return the content of a file on the boot partition, or None if there is no such file."""
        with self._open_volume(os.O_RDONLY) as volume:
            folder, name = volume.find_parent_folder(path)
            entry = volume.find_entry(folder, name)
            return None if entry is None else volume.read_file(entry)

    def write(self, path: str, content: bytes) -> None:
        """Create or replace a file on the boot partition, unless it has this content already."""
        if self.read(path) != content:
            with self._open_volume(os.O_RDWR) as volume:
                volume.write_file(path, content)

    @contextmanager
    def _open_volume(self, flags: int) -> Iterator[_Volume]:
        """Open the image file or device and yield its FAT file system. Errors within the block become ImageError."""
        try:
            descriptor = open_file(self._file, flags)
            with os.fdopen(descriptor, "r+b") if flags == os.O_RDWR else os.fdopen(descriptor, "rb") as file:
                yield _Volume(file, self._offset)
        except _FullError:
            raise ImageError(f"the boot partition of {self._file} is full") from None
        except (ValueError, IndexError, struct.error) as error:
            raise ImageError(f"{self._file} has no valid boot partition: {error}") from error
        except OSError as error:
            raise ImageError(f"the boot partition of {self._file} cannot be used: {error.strerror}") from error


class _FullError(Exception):
    """No cluster is free, or no slot in the root of a FAT16."""


@frozen_dataclass
class _Entry:
    """The entry of a file in a FAT folder."""

    place: int
    """The offset of the entry in the image file or device."""
    short_name: bytes
    name: str
    attributes: int
    cluster: int
    size: int


class _Volume:
    """A FAT16 or FAT32 file system. A folder is represented by the offsets of its slots in the image file or device."""

    def __init__(self, file: BinaryIO, start: int) -> None:
        """Read the boot sector at offset `start`, and the allocation table. Raises ValueError unless it is FAT16 or
        FAT32."""
        self._file = file
        fields = BOOT_SECTOR.unpack(self._read_at(start, BOOT_SECTOR.size))
        sector, per_cluster, reserved, tables, root_slots, total_16, table_16, total_32, table_32, root, info = fields
        if sector not in (512, 1024, 2048, 4096) or not (per_cluster and tables):
            raise ValueError("its first sector is not a FAT boot sector")
        self._is_32 = not table_16
        table_bytes = (table_16 or table_32) * sector
        self._table_offsets = [start + reserved * sector + number * table_bytes for number in range(tables)]
        self._root_offset = self._table_offsets[-1] + table_bytes
        self._data_offset: int = self._root_offset + -(-root_slots * SLOT_BYTES // sector) * sector
        self._root_slots = root_slots
        self._root_cluster = root
        self._info_offset = start + info * sector
        self._cluster_bytes: int = sector * per_cluster
        clusters = (start + (total_16 or total_32) * sector - self._data_offset) // self._cluster_bytes
        if clusters < FEWEST_CLUSTERS and not self._is_32:
            raise ValueError("it is FAT12")
        self._end_marker = 0x0FFFFFFF if self._is_32 else 0xFFFF
        self._table_format = struct.Struct(f"<{FIRST_CLUSTER + clusters}{'I' if self._is_32 else 'H'}")
        self._next_cluster = [
            number & self._end_marker
            for number in self._table_format.unpack(self._read_at(self._table_offsets[0], self._table_format.size))
        ]

    def find_parent_folder(self, path: str) -> tuple[list[int], str]:
        """Return the slot offsets of the folder that holds a path, or none if that folder is missing; and the file's
        name."""
        *folders, name = path.split("/")
        root = range(self._root_offset, self._root_offset + self._root_slots * SLOT_BYTES, SLOT_BYTES)
        folder = self._list_slot_offsets(self._follow_chain(self._root_cluster)) if self._is_32 else list(root)
        for part in folders:
            entry = self.find_entry(folder, part)
            folder = (
                self._list_slot_offsets(self._follow_chain(entry.cluster)) if entry and entry.attributes & FOLDER else []
            )
        return folder, name

    def find_entry(self, folder: list[int], name: str) -> _Entry | None:
        """Return the folder's entry of that name, ignoring case, or None."""
        return next((entry for entry in self._read_entries(folder) if entry.name.lower() == name.lower()), None)

    def read_file(self, entry: _Entry) -> bytes:
        """Return the content of the file with this entry. Raises ValueError if its clusters end too early."""
        data = b"".join(
            self._read_at(self._locate_cluster(cluster), self._cluster_bytes)
            for cluster in self._follow_chain(entry.cluster)
        )
        if len(data) < entry.size:
            raise ValueError(f"{entry.name} is incomplete")
        return data[: entry.size]

    def write_file(self, path: str, content: bytes) -> None:
        """Create or replace a file in an existing folder, and update the allocation tables.

        The former content is overwritten with zeros, since it may have another node's secrets.
        """
        folder, name = self.find_parent_folder(path)
        if not folder:
            raise ValueError(f"the folder of {path} is missing")
        entry = self.find_entry(folder, name)
        old_clusters = self._follow_chain(entry.cluster) if entry else []
        size = self._cluster_bytes
        clusters = self._allocate_clusters(-(-len(content) // size))
        for number, cluster in enumerate(clusters):
            self._write_at(self._locate_cluster(cluster), content[number * size : (number + 1) * size])
        entry_offset, short_name = (entry.place, entry.short_name) if entry else self._add_name(folder, name)
        upper, lower = divmod(clusters[0] if clusters else 0, 1 << 16)
        fields = ENTRY.pack(short_name, ARCHIVE, upper, 0, DATE, lower, len(content))
        lower_case = self._read_at(entry_offset + 12, 1) if entry else b"\0"
        self._write_at(entry_offset, fields[:12] + lower_case + fields[13:])
        for cluster in old_clusters:
            self._write_at(self._locate_cluster(cluster), bytes(size))
            self._next_cluster[cluster] = 0
        for table in self._table_offsets:
            self._write_at(table, self._table_format.pack(*self._next_cluster))
        if self._is_32 and self._read_at(self._info_offset, 4) == b"RRaA":
            self._write_at(self._info_offset + FREE_COUNT_OFFSET, struct.pack("<I", self._next_cluster.count(0)))

    def _read_entries(self, folder: list[int]) -> Iterator[_Entry]:
        """Yield the files and subfolders of a folder, under their long names if they have any."""
        long_name = b""
        for offset in folder:
            slot = self._read_at(offset, SLOT_BYTES)
            short_name, attributes, upper, _, _, lower, size = ENTRY.unpack(slot)
            if slot[0] == NEVER_USED:
                return
            if slot[0] != DELETED and attributes == LONG_NAME:  # the end of the name comes first
                long_name = slot[1:11] + slot[14:26] + slot[28:] + (b"" if slot[0] & LAST_PART else long_name)
                continue
            if slot[0] != DELETED and not attributes & LABEL:
                dotted_name = b".".join(filter(None, (short_name[:8].rstrip(), short_name[8:].rstrip()))).decode("cp437")
                name = long_name.decode("utf-16-le", "replace").partition("\0")[0] or dotted_name
                yield _Entry(offset, short_name, name, attributes, (upper << 16 if self._is_32 else 0) | lower, size)
            long_name = b""

    def _add_name(self, folder: list[int], name: str) -> tuple[int, bytes]:
        """Write a new file's long name into a folder, which grows if necessary.

        Returns the offset for the file's own entry, and its short name.
        """
        short_name = _make_short_name(name, {entry.short_name for entry in self._read_entries(folder)})
        slots = _build_long_name_slots(name, short_name)
        free_offsets = [offset for offset in folder if self._read_at(offset, 1)[0] == NEVER_USED]
        while len(free_offsets) <= len(slots):
            if folder[0] < self._data_offset:
                raise _FullError
            last_cluster = ((free_offsets or folder)[-1] - self._data_offset) // self._cluster_bytes + FIRST_CLUSTER
            [self._next_cluster[last_cluster]] = self._allocate_clusters(1)
            free_offsets += self._list_slot_offsets([self._next_cluster[last_cluster]])
        for offset, slot in zip(free_offsets, slots, strict=False):
            self._write_at(offset, slot)
        return free_offsets[len(slots)], short_name

    def _allocate_clusters(self, cluster_count: int) -> list[int]:
        """Link this many free clusters into a chain, fill them with zeros, and return their numbers. Raises `_FullError`.

        The chain is recorded only in the allocation table in memory. If fewer than `cluster_count` are free, nothing is
        changed.
        """
        free_clusters = (
            cluster for cluster in range(FIRST_CLUSTER, len(self._next_cluster)) if not self._next_cluster[cluster]
        )
        clusters = list(islice(free_clusters, cluster_count))
        if len(clusters) < cluster_count:
            raise _FullError
        for cluster, following in zip(clusters, [*clusters[1:], self._end_marker], strict=False):
            self._next_cluster[cluster] = following
            self._write_at(self._locate_cluster(cluster), bytes(self._cluster_bytes))
        return clusters

    def _follow_chain(self, cluster: int) -> list[int]:
        """Return the numbers of all clusters of the file that begins at this cluster. Raises ValueError for a loop."""
        chain: list[int] = []
        while FIRST_CLUSTER <= cluster < self._end_marker - 7:  # the last eight numbers mark the end
            if len(chain) == len(self._next_cluster):
                raise ValueError("its table has a loop")
            chain.append(cluster)
            cluster = self._next_cluster[cluster]
        return chain

    def _list_slot_offsets(self, clusters: list[int]) -> list[int]:
        """Return the offsets of all 32-byte slots for folder entries in these clusters."""
        return [
            self._locate_cluster(cluster) + offset
            for cluster in clusters
            for offset in range(0, self._cluster_bytes, SLOT_BYTES)
        ]

    def _locate_cluster(self, cluster: int) -> int:
        return self._data_offset + (cluster - FIRST_CLUSTER) * self._cluster_bytes

    def _read_at(self, offset: int, length: int) -> bytes:
        self._file.seek(offset)
        return self._file.read(length)

    def _write_at(self, offset: int, data: bytes) -> None:
        self._file.seek(offset)
        self._file.write(data)


def _make_short_name(name: str, taken_names: set[bytes]) -> bytes:
    """Return an unused FAT short name of eight and three characters for a file, such as `USER-D~1`.

    It has 11 bytes, padded with blanks and without a dot.
    """
    stem, _, ending = re.sub(r"[^A-Z0-9.-]", "_", name.upper()).partition(".")
    tails = (f"~{number}" for number in count(1))
    names = (f"{stem[: 8 - len(tail)] + tail:<8}{ending.replace('.', '')[:3]:<3}".encode() for tail in tails)
    return next(short for short in names if short not in taken_names)


def _build_long_name_slots(name: str, short_name: bytes) -> list[bytes]:
    """Return the 32-byte slots that store a file's long name, in their order in the folder.

    Each slot has the checksum of `short_name`, which ties it to the file's entry.
    """
    checksum = 0
    for byte in short_name:
        checksum = ((checksum & 1) << 7) + (checksum >> 1) + byte & 0xFF
    text = name.encode("utf-16-le")
    slot_count = -(-len(text) // PART_BYTES)
    padded = (text + bytes(2)).ljust(slot_count * PART_BYTES, b"\xff")
    slots = []
    for number in range(slot_count, 0, -1):
        part = padded[(number - 1) * PART_BYTES : number * PART_BYTES]
        order = number | (LAST_PART if number == slot_count else 0)
        slots.append(LONG_ENTRY.pack(order, part[:10], LONG_NAME, checksum, part[10:22], part[22:]))
    return slots
