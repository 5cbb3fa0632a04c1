"""Writes one card in its own thread. The partition table comes last, so that an unfinished card does not boot.

    1  the first megabyte is overwritten with zeros, so the card's old content no longer boots
    2  the image is written as its blocks arrive, except for its first megabyte
    3  the card is read back and compared block by block
    4  the node's files are written to the boot partition and read back
    5  the first megabyte, with the partition table, is written and read back

A card that is removed, fails or is interrupted before the last step has no partition table, so no Pi boots from it. A Pi
with half a system would be worse: it might still answer under the node's name.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from contextlib import closing

from picluster.cards.card import Card
from picluster.cards.flashing.boot_partition import Confirm, check_written_files, customise_boot_partition
from picluster.cards.flashing.card_progress import Stage
from picluster.cards.flashing.ports import OpenPartition, Target
from picluster.cards.flashing.stream import BLOCK, Block, Digests, allocate_aligned_block, hash_block, round_up_to_sector
from picluster.cards.partition_table import BootPartition
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.errors import ImageError

HEAD_BYTES = 1 << 20
"""Bytes at the beginning that are written last; fewer where the boot partition begins earlier."""
WAIT_S = 0.2


class StoppedError(ImageError):
    """The user interrupted the command."""


@frozen_dataclass
class CardJob:
    """One card to write."""

    card: Card
    open: Callable[[], Target]
    check: bool = True
    """Whether the card is read back. Broken or counterfeit cards lose data; the file system under an image file does not."""


class SharedImage:
    """What all card writers know of the image after its first block."""

    def __init__(
        self, name: str, size: int | None, digests: Digests, open_partition: OpenPartition, confirm: Confirm
    ) -> None:
        self.name = name
        self.size = size
        self.digests = digests
        self.open_partition = open_partition
        self.confirm = confirm
        self.stopped = False
        self._head = b""
        self._partition: BootPartition | None = None

    def store_head(self, first_block: memoryview, partition: BootPartition) -> None:
        """Remember the beginning of the image from its first block, and where its boot partition is."""
        self._partition = partition
        self._head = bytes(first_block[: min(HEAD_BYTES, partition.offset)])

    @property
    def head(self) -> bytes:
        """The beginning of the image, which is written last."""
        return self._head

    @property
    def partition(self) -> BootPartition:
        """The offset and size of the image's boot partition, once the first block was read."""
        assert self._partition is not None, "no block was read yet"
        return self._partition


class CardWriter:
    """Writes one card. Other threads may read `stage` and `done` at any time, and `failure` after the end."""

    def __init__(self, job: CardJob, content: SharedImage) -> None:
        self.job = job
        self.stage = Stage.OPENING
        self.done = 0
        self.failure: Exception | None = None
        self.touched = False
        """Whether anything was written: then the card's old content is lost."""
        self._content = content
        self._queue: queue.SimpleQueue[Block | Exception | None] = queue.SimpleQueue()
        self._lock = threading.Lock()
        self._ended = False

    @property
    def node(self) -> str:
        return self.job.card.node

    @property
    def running(self) -> bool:
        """Whether the card has neither finished nor failed yet."""
        return not self._ended

    @property
    def total(self) -> int | None:
        """The bytes to write plus those to read back, or None while the image's size is unknown."""
        size = self._content.size
        return None if size is None else size * (1 + self.job.check)

    # ── called by other threads ─────────────────────────────────────────────────────────────────────────────────────

    def queue_block(self, block: Block) -> None:
        """Queue the image's next block for this card. It is released after it was written, or at once if the card has
        ended."""
        with self._lock:
            if not self._ended:
                self._queue.put(block)
                return
        block.release()

    def end_input(self, failure: Exception | None = None) -> None:
        """Tell the writer that no more blocks follow. `failure` is the reason if the image is incomplete."""
        self._queue.put(failure)

    def run(self) -> None:
        """Open the target and write the whole card, in the card's thread. An error is stored in `failure`, and not
        raised."""
        try:
            with closing(self.job.open()) as target:
                self._flash_target(target)
            self.stage = Stage.DONE
        except Exception as error:  # reported by the thread that waits
            self.failure = error
            self.stage = Stage.FAILED
        finally:
            self._release_queued_blocks()

    # ── in the card's thread ────────────────────────────────────────────────────────────────────────────────────────

    def _flash_target(self, target: Target) -> None:
        """Write the image, read it back if the job asks for that, add the node's settings, and write the partition table
        last.

        Raises ImageError, before anything is written if the target is known to be too small.
        """
        size = self._content.size
        if size is not None and target.size is not None and target.size < size:
            raise ImageError(
                f"{target.path} is too small: {self._content.name} needs {format_size(size)}, but the card holds "
                f"{format_size(target.size)}. Nothing was written"
            )
        self._write_blocks(target)
        target.sync()
        if self.job.check:
            self._verify_blocks(target)
        self._write_node_settings(target)
        self._write_partition_table(target)
        target.finish()

    def _write_blocks(self, target: Target) -> None:
        """Write the image's blocks as they arrive. The beginning, which has the partition table, is zeroed instead."""
        self.stage = Stage.WRITING
        while (block := self._await_block()) is not None:
            try:
                head_length = 0 if block.offset else len(self._content.head)
                if head_length:
                    self._wipe_head(target)
                target.write(block.offset + head_length, block.padded_content(target.sector)[head_length:])
                self.done += block.length
            finally:
                block.release()

    def _await_block(self) -> Block | None:
        """Wait for the next block, and return it, or None at the image's end. Raises the reader's error, or
        StoppedError."""
        while True:
            self._raise_if_stopped()
            try:
                queued = self._queue.get(timeout=WAIT_S)
            except queue.Empty:
                continue
            if isinstance(queued, Exception):
                raise queued
            return queued

    def _wipe_head(self, target: Target) -> None:
        """Overwrite the beginning of the card with zeros, so that its old content no longer boots."""
        self.touched = True
        target.write(0, allocate_aligned_block()[: len(self._content.head)])
        target.sync()

    def _verify_blocks(self, target: Target) -> None:
        """Read the card back, and raise ImageError if the digest of a block differs from that of the image.

        The image's beginning is not on the card yet, so it is not read.
        """
        self.stage = Stage.CHECKING
        size = self._content.digests.size
        head = self._content.head
        memory = allocate_aligned_block()
        for number, digest in enumerate(self._content.digests.blocks):
            self._raise_if_stopped()
            offset = number * BLOCK
            length = min(BLOCK, size - offset)
            skipped_bytes = 0 if number else len(head)
            target.read(offset + skipped_bytes, memory[skipped_bytes : round_up_to_sector(length, target.sector)])
            if not number:
                memory[:skipped_bytes] = head
            if hash_block(memory[:length]) != digest:
                raise ImageError(
                    f"{target.path} returned different data than was written, at {offset / 1_000_000:,.0f} MB: the card "
                    "or its reader is broken, or its capacity is fake. Try another card"
                )
            self.done += length

    def _write_node_settings(self, target: Target) -> None:
        """Write the node's files to the boot partition, and read them back. Raises ImageError if they differ."""
        self.stage = Stage.CUSTOMISING
        self._raise_if_stopped()
        target.require_same_card()
        files = self._content.open_partition(target.path, self._content.partition.offset)
        expected_files = customise_boot_partition(files, self.job.card, self._content.confirm)
        target.sync()
        check_written_files(files, expected_files, str(target.path))

    def _write_partition_table(self, target: Target) -> None:
        """Write the beginning of the image, which makes the card bootable, and read it back. Raises ImageError if it
        differs."""
        self._raise_if_stopped()
        target.require_same_card()
        head = self._content.head
        memory = allocate_aligned_block()[: len(head)]
        memory[:] = head
        target.write(0, memory)
        target.sync()
        memory[:] = bytes(len(head))
        target.read(0, memory)
        if bytes(memory) != head:
            raise ImageError(f"{target.path} returned a different partition table than was written; try another card")

    def _raise_if_stopped(self) -> None:
        if self._content.stopped:
            raise StoppedError("interrupted")

    def _release_queued_blocks(self) -> None:
        """Mark this writer as ended, and release the blocks that it will not write."""
        with self._lock:
            self._ended = True
        while not self._queue.empty():
            queued = self._queue.get()
            if isinstance(queued, Block):
                queued.release()
