"""Tells now and then how far a long copy has come."""

import time
from collections.abc import Iterable, Iterator

from picluster.core.console.dialogue import show_progress
from picluster.core.model.readable_sizes import format_size

PROGRESS_INTERVAL_S = 1.0


class CopyProgress:
    def __init__(self, total_bytes: int = 0) -> None:
        self.total_bytes = total_bytes
        self.copied_bytes = 0
        self._last_report_s = time.monotonic()

    def add(self, piece: bytes) -> None:
        """Count the piece as copied, and print the progress if the last report is a second old."""
        self.copied_bytes += len(piece)
        if time.monotonic() >= self._last_report_s + PROGRESS_INTERVAL_S:
            self._last_report_s = time.monotonic()
            total = f" of about {format_size(max(self.copied_bytes, self.total_bytes))}" if self.total_bytes else ""
            show_progress(f"copied {format_size(self.copied_bytes)}{total}")

    def count_pieces(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the pieces unchanged, while counting their bytes and printing the progress."""
        for piece in pieces:
            yield piece
            self.add(piece)
