"""An image's content, from the cache or a user's own file, decompressed once for all cards that are written from it.

The content is read in blocks. Each block is passed to every card, and its memory is reused after all have written it: so
memory is bounded, and all cards advance at the pace of the slowest. Each block's digest is kept for reading back; if the
digest of the whole content is known beforehand, it is compared at the end.
"""

from __future__ import annotations

import hashlib
import mmap
import queue
import threading
from collections.abc import Callable
from pathlib import Path
from typing import BinaryIO, Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.errors import ImageError

BLOCK = 1 << 22
"""The bytes in a block. A card's controller erases this much at once, so nothing is erased twice."""
POOL_BLOCKS = 12
"""The number of blocks in memory."""
LARGEST_SECTOR = 4096
WAIT_S = 0.2


class Source(Protocol):
    """A system image that can be written to cards.

    A source can be opened any number of times, and by several threads at once: each gets its own stream.
    """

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
        return self.container.path.name

    @property
    def size(self) -> int | None:
        """The bytes of the decompressed content, as the file or else its publisher states them; None if neither does."""
        return self.content_size if self.container.size is None else self.container.size

    def open(self) -> BinaryIO:
        return self.container.open()


class Block:
    """A piece of the content, shared by the cards that are written."""

    def __init__(self, pool: BlockPool) -> None:
        self._pool = pool
        self._users = 0
        self.memory = allocate_aligned_block()
        self.offset = 0
        self.length = 0

    def padded_content(self, sector: int) -> memoryview:
        """Return the block's data in whole sectors. The end of the image is padded with zeros."""
        return self.memory[: round_up_to_sector(self.length, sector)]

    def set_user_count(self, users: int) -> None:
        """Set how many card writers have to release the block before it is reused. Call this before passing the block on.

        If `users` is 0, the block returns to the pool at once.
        """
        self._users = users
        if not users:
            self._pool.free.put(self)

    def release(self) -> None:
        """Note that one card writer is done with the block. After the last one, the block returns to the pool."""
        with self._pool.lock:
            self._users -= 1
            if self._users:
                return
        self._pool.free.put(self)


class BlockPool:
    """A fixed number of blocks, which are reused."""

    def __init__(self, number: int = POOL_BLOCKS) -> None:
        self.lock = threading.Lock()
        self.free: queue.SimpleQueue[Block] = queue.SimpleQueue()
        for _ in range(number):
            self.free.put(Block(self))

    def acquire(self, is_stopped: Callable[[], bool]) -> Block | None:
        """Wait for a free block and return it. Return None as soon as `is_stopped` returns True."""
        while not is_stopped():
            try:
                return self.free.get(timeout=WAIT_S)
            except queue.Empty:
                continue
        return None


class Digests:
    """A digest of each block, if cards are read back; and one of the whole content, if its expected value is known."""

    def __init__(self, *, of_blocks: bool, of_all: bool) -> None:
        self.blocks: list[bytes] = []
        self.size = 0
        self._of_blocks = of_blocks
        self._whole = hashlib.sha256() if of_all else None

    def add_block(self, content: memoryview) -> None:
        if self._of_blocks:
            self.blocks.append(hash_block(content))
        if self._whole is not None:
            self._whole.update(content)
        self.size += len(content)

    def check(self, name: str, size: int | None, sha256: str | None) -> None:
        """Raise ImageError if the size or SHA-256 of all content read differs from the expected one. None is not compared.

        `sha256` is in hexadecimal, and is ignored if no digest of the whole content is kept.
        """
        if size is not None and size != self.size:
            raise ImageError(f"{name} ends after {self.size} bytes, expected {size}; download it again")
        if sha256 is not None and self._whole is not None and sha256.lower() != self._whole.hexdigest():
            raise ImageError(
                f"SHA-256 mismatch in the content of {name}: expected {sha256}, got {self._whole.hexdigest()}; "
                "download it again"
            )


def hash_block(content: memoryview) -> bytes:
    return hashlib.sha256(content).digest()


def fill_block(block: Block, stream: BinaryIO, offset: int) -> int:
    """Read the stream's next bytes into the block, which begins at `offset` in the image. Return their number, 0 at the
    end."""
    length = 0
    while length < BLOCK and (chunk := stream.read(BLOCK - length)):
        block.memory[length : length + len(chunk)] = chunk
        length += len(chunk)
    block.offset = offset
    block.length = length
    padded_length = round_up_to_sector(length, LARGEST_SECTOR)
    block.memory[length:padded_length] = bytes(padded_length - length)
    return length


def allocate_aligned_block() -> memoryview:
    """Return a zeroed buffer of a block's size, aligned to a page of memory as O_DIRECT requires (man 2 open)."""
    return memoryview(mmap.mmap(-1, BLOCK))


def round_up_to_sector(length: int, sector: int) -> int:
    return -(-length // sector) * sector
