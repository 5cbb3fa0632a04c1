"""An image's content, read from the cache or from a user's own file.

A source can be opened any number of times, and by several threads at once: each gets its own stream.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO, Protocol

from picluster.core.frozen import frozen_dataclass


class Source(Protocol):
    """A system image that can be written to cards."""

    @property
    def name(self) -> str:
        """The name of the image's file, for messages."""
        ...

    @property
    def size(self) -> int | None:
        """Bytes of the decompressed content; None where the file does not tell."""
        ...

    @property
    def sha256(self) -> str | None:
        """SHA-256 of the content, in hexadecimal digits, as its publisher states it; None where it is not known."""
        ...

    def open(self) -> BinaryIO:
        """Return a stream of the decompressed content, from its first byte.

        Reading raises ImageError if the file is damaged or unreadable. Closing the stream also ends the decompressing
        process.
        """
        ...


class Container(Protocol):
    """The file of an image, compressed or not: `picluster.cards.system.decompression`."""

    @property
    def path(self) -> Path:
        """The path of the image's file."""

    @property
    def size(self) -> int | None:
        """Bytes of the decompressed content; None where the file does not tell."""
        ...

    def open(self) -> BinaryIO:
        """Return a stream of the decompressed content, as `Source.open` does."""
        ...


Examine = Callable[[Path], Container]
"""Detects the kind of container. Raises ImageError where the file is none, or is visibly damaged."""


@frozen_dataclass
class Image:
    """A source that is read from a file."""

    container: Container
    sha256: str | None = None
    content_size: int | None = None
    """The bytes of the decompressed content, as the image's publisher states them."""

    @property
    def path(self) -> Path:
        return self.container.path

    @property
    def name(self) -> str:
        """The name of the image's file, for messages."""
        return self.container.path.name

    @property
    def size(self) -> int | None:
        """The bytes of the decompressed content, as the file or else its publisher states them; None if neither does."""
        return self.content_size if self.container.size is None else self.container.size

    def open(self) -> BinaryIO:
        return self.container.open()
