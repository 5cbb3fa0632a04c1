"""Writes many cards from one image: it is decompressed once, and each card is written in its own thread.

A card that fails does not stop the others; a damaged image stops all. On Ctrl-C every card ends after its present block, and
`Interrupted` tells which cards are unfinished.

Threads suffice, since they wait for devices or run code that releases Python's global lock (decompression, hashes).
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from typing import BinaryIO

from picluster.cards.flashing.boot_partition import Confirm
from picluster.cards.flashing.card_progress import CardState, RateMeter
from picluster.cards.flashing.card_writer import CardJob, CardWriter, SharedImage, StoppedError
from picluster.cards.flashing.ports import OpenPartition
from picluster.cards.flashing.stream import BLOCK, BlockPool, Digests, Source, fill_block
from picluster.cards.partition_table import SECTOR, locate_boot_partition
from picluster.core.frozen import frozen_dataclass
from picluster.errors import PiclusterError

OnProgress = Callable[[Sequence[CardState]], None]
"""Receives the progress of all cards, several times a second."""
TICK_S = 0.2
GRACE_S = 20.0
"""Seconds that a card has to finish its present block after an interruption."""


@frozen_dataclass
class Outcome:
    """The result of one card."""

    node: str
    took_s: float
    failure: Exception | None
    touched: bool
    """Whether anything was written. A card that was touched and failed does not boot."""

    @property
    def ok(self) -> bool:
        return self.failure is None


class Interrupted(KeyboardInterrupt):
    """Ctrl-C, after all cards were stopped."""

    def __init__(self, outcomes: Sequence[Outcome]) -> None:
        self.outcomes = tuple(outcomes)
        super().__init__("interrupted")


def flash_image(
    source: Source, jobs: Sequence[CardJob], open_partition: OpenPartition, confirm: Confirm, watch: OnProgress
) -> list[Outcome]:
    """Write the image to all these cards at once, each with its node's settings. Return their outcomes in the same
    order.

    Raises Interrupted. An error that is neither a card's nor the image's is a bug, and is raised after all cards ended.
    """
    digests = Digests(of_blocks=any(job.check for job in jobs), of_all=source.sha256 is not None)
    content = SharedImage(source.name, source.size, digests, open_partition, confirm)
    return _FlashRun(source, content, [CardWriter(job, content) for job in jobs], watch).run()


class _FlashRun:
    """The cards that are written from one image."""

    def __init__(self, source: Source, content: SharedImage, writers: Sequence[CardWriter], watch: OnProgress) -> None:
        self._source = source
        self._content = content
        self._writers = writers
        self._watch = watch
        self._rate_meters = [RateMeter() for _ in writers]
        self._began_s = time.monotonic()
        self._ended_s: dict[CardWriter, float] = {}

    def run(self) -> list[Outcome]:
        """Start a thread that reads the image and one for each card, report progress until all end, and return the outcomes.

        A card's PiclusterError or OSError is part of its outcome. Any other error is raised once all cards have ended.
        Raises Interrupted after Ctrl-C.
        """
        # Daemon threads: a card that hangs must not keep the program from ending.
        feeder = threading.Thread(target=self._feed_writers, name="image", daemon=True)
        threads = {writer: threading.Thread(target=writer.run, name=writer.node, daemon=True) for writer in self._writers}
        for thread in (feeder, *threads.values()):
            thread.start()
        try:
            while running := [writer for writer in self._writers if writer.running]:
                self._report_progress()
                threads[running[0]].join(TICK_S)
            feeder.join()
        except KeyboardInterrupt:
            self._stop_writers(threads)
            raise Interrupted(self._collect_outcomes()) from None
        self._report_progress()
        outcomes = self._collect_outcomes()
        for outcome in outcomes:
            if outcome.failure is not None and not isinstance(outcome.failure, PiclusterError | OSError):
                raise outcome.failure
        return outcomes

    # ── in the image's thread ───────────────────────────────────────────────────────────────────────────────────────

    def _feed_writers(self) -> None:
        """Open the image and pass its content to all card writers. Then tell each that it has ended, with the error if
        any."""
        failure: Exception | None = None
        try:
            with closing(self._source.open()) as stream:
                self._distribute_blocks(stream)
        except Exception as error:  # a damaged image fails each card
            failure = error
        for writer in self._writers:
            writer.end_input(failure)

    def _distribute_blocks(self, stream: BinaryIO) -> None:
        """Read the image block by block, queue each block for every card, and check its size and digest at the end.

        Raises ImageError if the image has no boot partition or fails that check. If the run ends early, nothing is checked.
        """
        blocks = BlockPool()
        digests = self._content.digests
        while (block := blocks.acquire(self._is_over)) is not None:
            length = fill_block(block, stream, digests.size)
            if not digests.size:
                # Before any card is written: a file that is not an image is detected by its first sector.
                self._content.store_head(block.memory, locate_boot_partition(bytes(block.memory[:SECTOR])))
            digests.add_block(block.memory[:length])
            block.set_user_count(len(self._writers))
            for writer in self._writers:
                writer.queue_block(block)
            if length < BLOCK:
                digests.check(self._source.name, self._source.size, self._source.sha256)
                self._content.size = digests.size
                return

    def _is_over(self) -> bool:
        """Return whether reading can stop, because the user has interrupted or no card is still being written."""
        return self._content.stopped or not any(writer.running for writer in self._writers)

    # ── in the caller's thread ──────────────────────────────────────────────────────────────────────────────────────

    def _report_progress(self) -> None:
        """Pass the state of all cards to the progress callback, and note the time of those that have ended."""
        now_s = time.monotonic()
        states = []
        for writer, rate_meter in zip(self._writers, self._rate_meters, strict=True):
            if not writer.running:
                self._ended_s.setdefault(writer, now_s)
            states.append(
                CardState(writer.node, writer.stage, writer.done, writer.total, rate_meter.add_sample(now_s, writer.done))
            )
        self._watch(states)

    def _stop_writers(self, threads: Mapping[CardWriter, threading.Thread]) -> None:
        """Tell all card writers to stop, and wait for their threads for a limited time."""
        self._content.stopped = True
        deadline_s = time.monotonic() + GRACE_S
        for thread in threads.values():
            thread.join(max(0.0, deadline_s - time.monotonic()))

    def _collect_outcomes(self) -> list[Outcome]:
        """Return the outcome of each card. One that is still being written counts as interrupted."""
        now_s = time.monotonic()
        return [
            Outcome(
                writer.node,
                self._ended_s.get(writer, now_s) - self._began_s,
                StoppedError("interrupted") if writer.running else writer.failure,
                writer.touched,
            )
            for writer in self._writers
        ]
