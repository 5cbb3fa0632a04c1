"""What flashing needs from adapters: a device or file to write to, and the files of its boot partition.

`picluster.cards.system.block_devices`, `.image_file` and `.fat` implement them. All methods raise ImageError when they fail.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Protocol


class Target(Protocol):
    """A card that is opened exclusively, or an image file that has no name yet. Each place is written once, except for the
    beginning. Offsets and lengths are multiples of `sector`, and buffers begin at a page of memory."""

    @property
    def path(self) -> Path:
        """The path for other programs."""
        ...

    @property
    def size(self) -> int | None:
        """Bytes; None where the size is not limited."""
        ...

    @property
    def sector(self) -> int: ...

    def write(self, offset: int, data: memoryview) -> None: ...

    def read(self, offset: int, into: memoryview) -> None:
        """Read from the medium, and not from a cache."""
        ...

    def sync(self) -> None:
        """Return after all data is on the medium."""
        ...

    def confirm(self) -> None:
        """Raises ImageError if another card was inserted."""
        ...

    def finish(self) -> None:
        """Make the finished target visible to others."""
        ...

    def close(self) -> None: ...


class BootPartitionFiles(Protocol):
    """Paths are from the partition's root."""

    def read(self, path: str) -> bytes | None: ...

    def write(self, path: str, content: bytes) -> None:
        """Does nothing where the content is the same already."""
        ...


OpenPartition = Callable[[Path, int], BootPartitionFiles]
"""From the path of an image file or a device, and the offset of its boot partition in bytes."""
