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

WRITE_INTERVAL_S = 0.01
CRASH_CODE = 3
FRESH_NS = 200_000_000
"""A run has ended if it has written no line for this long."""


class Runs:
    """All runs of the service, with their nodes and times. All times are of one clock."""

    def __init__(self) -> None:
        self.spans: dict[tuple[str, int], tuple[int, int]] = {}
        """The times in ns of each run's first and last line, by node and number of the run."""

    def record_line(self, node: str, run: int, at_ns: int) -> None:
        """Extend the time span of a run so that it includes a line written at `at_ns`."""
        first_ns, last_ns = self.spans.get((node, run), (at_ns, at_ns))
        self.spans[node, run] = (min(first_ns, at_ns), max(last_ns, at_ns))

    def running_node(self, now_ns: int) -> str:
        """Return the node on which the service runs now, or an empty string if it runs on none."""
        return next((node for (node, _), (_, last_ns) in self.spans.items() if now_ns - last_ns < FRESH_NS), "")

    def overlap_ms(self) -> float:
        """Return the total time for which two runs of the service overlapped."""
        spans = sorted(self.spans.values())
        overlaps = (max(0, min(end, other_end) - start) for (_, end), (start, other_end) in pairwise(spans))
        return sum(overlaps) / 1e6

    def longest_downtime_ms(self, since_ns: int) -> float:
        """Return the longest time between the end of one run and the start of the next, since `since_ns`."""
        spans = sorted(span for span in self.spans.values() if span[1] >= since_ns)
        return max((start - end for (_, end), (start, _) in pairwise(spans)), default=0) / 1e6


def read_runs(file: Path) -> Runs:
    """Return the runs that the service has recorded in the file, on any node. A missing file has no runs."""
    runs = Runs()
    try:
        lines = file.read_text(encoding="ascii").splitlines()
    except FileNotFoundError:
        return runs
    for line in lines:
        node, run, at_ns = line.split()
        runs.record_line(node, int(run), int(at_ns))
    return runs


def order_crash(file: Path) -> None:
    """Make the service that writes to this file exit with `CRASH_CODE`, once."""
    _locate_crash_order(file).touch()


def _locate_crash_order(file: Path) -> Path:
    return file.with_suffix(".crash")


def main(node: str, file: str, parent: str) -> None:
    """Append a line to the file every `WRITE_INTERVAL_S`, until SIGTERM or the end of the process with the PID `parent`.

    If `parent` is `alone`, the service outlives its parent, like a daemon.
    """
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit())
    run_number = time.monotonic_ns()
    order = _locate_crash_order(Path(file))
    with Path(file).open("a", encoding="ascii", buffering=1) as diary:
        while parent == "alone" or os.getppid() == int(parent):
            diary.write(f"{node} {run_number} {time.monotonic_ns()}\n")
            if order.exists():
                order.unlink()
                sys.exit(CRASH_CODE)
            time.sleep(WRITE_INTERVAL_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
