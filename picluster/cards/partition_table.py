"""Finds the boot partition in an image's partition table, since its place differs between releases.

Images for Pis have a master boot record: four entries of 16 bytes from byte 446 of the first sector, and the signature 55 AA
at its end. An entry has its type at byte 4, its first sector at byte 8 and its number of sectors at byte 12, little-endian.
The firmware boots from the first partition, which is FAT. In Raspberry Pi OS it begins at 4 MiB until March 2025, and at 8
MiB since (pi-gen, export-image/prerun.sh).
"""

from __future__ import annotations

import struct

from picluster.core.frozen import frozen_dataclass
from picluster.errors import ImageError

SECTOR = 512
"""The bytes in a sector, the unit in which the table counts."""
TABLE_OFFSET = 446
MBR_SIGNATURE = b"\x55\xaa"
FAT_TYPES = frozenset({0x0B, 0x0C, 0x0E})
"""FAT32; FAT32 with LBA; FAT16 with LBA."""
GPT_PROTECTIVE_TYPE = 0xEE
"""The entry that covers the whole disk if there is a GPT."""


@frozen_dataclass
class BootPartition:
    """The offset and size of a boot partition, in bytes."""

    offset: int
    size: int


def locate_boot_partition(first_sector: bytes) -> BootPartition:
    """Return the offset and size of the first partition, from the first 512 bytes of an image or a card.

    Raises ImageError if there is no MBR, or the partition is not FAT.
    """
    if len(first_sector) < SECTOR or first_sector[SECTOR - len(MBR_SIGNATURE) : SECTOR] != MBR_SIGNATURE:
        raise ImageError("this is not an SD card image: it has no partition table. Is it complete and decompressed?")
    kind = first_sector[TABLE_OFFSET + 4]
    start_sector, sectors = struct.unpack_from("<II", first_sector, TABLE_OFFSET + 8)
    if kind == GPT_PROTECTIVE_TYPE:
        raise ImageError("this image has a GPT partition table instead of an MBR. Use a Raspberry Pi image")
    if kind not in FAT_TYPES or start_sector == 0 or sectors == 0:
        description = f"type {kind:#04x}, {sectors} sectors from sector {start_sector}"
        raise ImageError(
            f"the first partition of this image is not FAT ({description}), so a Pi cannot boot it. Use a Raspberry Pi image"
        )
    return BootPartition(start_sector * SECTOR, sectors * SECTOR)
