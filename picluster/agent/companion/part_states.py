"""Which parts of the companion work, and why the others do not."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from picluster.core.model.vitals import CompanionStatus, PartFailure

RECOVERED_S = 10.0
"""A part that has run for so long since its restart counts as working again."""
LONGEST_CAUSE = 200
MOST_FAILURES = 8
"""With `LONGEST_CAUSE`, this keeps a status within the size of one request."""


class PartStates:
    """Thread-safe. `on_change` is called whenever a part fails or confirms that it works."""

    def __init__(self, on_change: Callable[[], None], now_s: Callable[[], float] = time.monotonic) -> None:
        self._on_change = on_change
        self._now_s = now_s
        self._lock = threading.Lock()
        self._failures: dict[str, tuple[str, float]] = {}
        """The cause by part, and the time until which it counts."""
        self._working: set[str] = set()

    def record_failure(self, part: str, cause: str) -> None:
        printable = "".join(letter if " " <= letter <= "~" else " " for letter in cause[:LONGEST_CAUSE])
        with self._lock:
            is_new = self._failures.get(part, ("", 0.0))[0] != printable
            self._failures[part] = (printable, float("inf"))
            self._working.discard(part)
        if is_new:
            self._on_change()

    def record_restart(self, part: str) -> None:
        with self._lock:
            if part in self._failures:
                self._failures[part] = (self._failures[part][0], self._now_s() + RECOVERED_S)

    def record_working(self, part: str) -> None:
        """Confirm that the part has what it needs, such as its pins. This ends its failure at once."""
        with self._lock:
            is_new = part not in self._working
            self._working.add(part)
            self._failures.pop(part, None)
        if is_new:
            self._on_change()

    def record_end(self, part: str) -> None:
        with self._lock:
            self._working.discard(part)

    def build_status(self, digest: str) -> CompanionStatus:
        with self._lock:
            now_s = self._now_s()
            failures = [PartFailure(part, cause) for part, (cause, until_s) in self._failures.items() if now_s < until_s]
            return CompanionStatus(digest, tuple(sorted(self._working)), tuple(failures[:MOST_FAILURES]))
