"""A file that holds a little space for the commands that clean a full card.

The blocks that ext4 keeps for root are no help, since most containers run as root.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.provision.remote.node import Node

NAME = "spare-space"
MEBIBYTE = 1 << 20
SPARE_BYTES = 32 * MEBIBYTE
FULL_BYTES = 8 * MEBIBYTE
"""With less free space, the spare space is lent."""


def fill_spare_file(node: Node) -> None:
    """Creates or completes it, if the card can easily do without that space. Raises OSError."""
    file = node.state(NAME)
    if file.parent.is_dir() and _free_bytes(file.parent) >= 4 * SPARE_BYTES:
        _allocate(file, SPARE_BYTES)


@contextmanager
def lend_spare_space(node: Node) -> Iterator[None]:
    """On a full card, its space is free during the block. What is left of it is then taken back for the next command."""
    file = node.state(NAME)
    lent_bytes = 0
    with suppress(OSError):  # without the file, a write that fails names the full card
        if _free_bytes(file) < FULL_BYTES:
            lent_bytes = file.stat().st_size
            os.truncate(file, 0)
    try:
        yield
    finally:
        if lent_bytes:
            with suppress(OSError):  # it is completed when the card has room again
                _allocate(file, lent_bytes)


def _allocate(file: Path, size_bytes: int) -> None:
    """This goes in steps, so that the file keeps what it has got when the space ends."""
    step_bytes = MEBIBYTE // 4
    with file.open("ab") as opened:
        for offset in range(opened.tell(), size_bytes, step_bytes):
            os.posix_fallocate(opened.fileno(), offset, min(step_bytes, size_bytes - offset))


def _free_bytes(path: Path) -> int:
    """For ordinary users. `f_bfree` includes blocks of ext4 that not even root gets."""
    space = os.statvfs(path)
    return space.f_bavail * space.f_frsize
