"""A service of the lab that may not run twice: it writes a line every few milliseconds, which shows where it runs.

    python -m picluster.lab.sample_service NODE FILE PARENT|alone

writes until it is stopped, or until its parent, the process with that PID, has ended: on a Pi without power nothing runs.
Each run has a number of its own, so two runs that overlap in time are two copies.
"""

from __future__ import annotations

import os
import signal
import sys
import time
from itertools import pairwise
from pathlib import Path

EVERY_S = 0.01
FRESH_NS = 200_000_000
"""A run without a line for so long has ended."""


class Runs:
    """All runs of the service, with their nodes and times. All times are of one clock."""

    def __init__(self) -> None:
        self.spans: dict[tuple[str, int], tuple[int, int]] = {}
        """By node and number of the run, the times of its first and last line (ns)."""

    def note(self, node: str, run: int, at_ns: int) -> None:
        first_ns, last_ns = self.spans.get((node, run), (at_ns, at_ns))
        self.spans[node, run] = (min(first_ns, at_ns), max(last_ns, at_ns))

    def running(self, now_ns: int) -> str:
        """The node on which it runs now; empty where it runs on none."""
        return next((node for (node, _), (_, last_ns) in self.spans.items() if now_ns - last_ns < FRESH_NS), "")

    def twice_ms(self) -> float:
        """For how long two runs overlapped."""
        spans = sorted(self.spans.values())
        overlaps = (max(0, min(end, other_end) - start) for (_, end), (start, other_end) in pairwise(spans))
        return sum(overlaps) / 1e6

    def away_ms(self, since_ns: int) -> float:
        """The longest time between the end of one run and the start of the next, since `since_ns`."""
        spans = sorted(span for span in self.spans.values() if span[1] >= since_ns)
        return max((start - end for (_, end), (start, _) in pairwise(spans)), default=0) / 1e6


def read(file: Path) -> Runs:
    """All that the service has written so far, on any node."""
    runs = Runs()
    try:
        lines = file.read_text(encoding="ascii").splitlines()
    except FileNotFoundError:
        return runs
    for line in lines:
        node, run, at = line.split()
        runs.note(node, int(run), int(at))
    return runs


def main(node: str, file: str, parent: str) -> None:
    """With `alone` it does not depend on its parent, which may end, as that of a daemon."""
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit())
    run = time.monotonic_ns()
    with Path(file).open("a", encoding="ascii", buffering=1) as diary:
        while parent == "alone" or os.getppid() == int(parent):
            diary.write(f"{node} {run} {time.monotonic_ns()}\n")
            time.sleep(EVERY_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
