"""Keeps the samples of a run, and makes its table."""

import json
import statistics
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import IO, NamedTuple

from benchmarks.commands.inputs import Size
from benchmarks.figures import ratio_in_words
from picluster.core.texts.layout import format_table


class Timing(NamedTuple):
    command: str
    size: Size
    seconds: float
    peer: str = ""
    peer_s: float = 0.0

    @property
    def gap_s(self) -> float:
        """Without a peer, the whole time counts."""
        return self.seconds - self.peer_s


class Samples:
    """They lie in an open file, since the measurements run in forked processes."""

    def __init__(self, file: IO[str]) -> None:
        self._file = file

    def add(self, timing: Timing) -> None:
        print(json.dumps(timing), file=self._file, flush=True)

    def compute_medians(self) -> list[Timing]:
        self._file.seek(0)
        groups = defaultdict(list)
        for command, size, seconds, peer, peer_s in map(json.loads, self._file):
            groups[command, Size(*size), peer].append((seconds, peer_s))
        timings = []
        for (command, size, peer), pairs in groups.items():
            seconds, peer_s = map(statistics.median, zip(*pairs, strict=True))
            timings.append(Timing(command, size, seconds, peer, peer_s))
        return timings


def format_timings(timings: Sequence[Timing]) -> list[str]:
    rows = [("command", "cluster", "time", "gap", "peer's time", "ratio", "peer")]
    for timing in sorted(timings, key=lambda timing: -timing.gap_s):
        peer = (f"{timing.peer_s:.2f} s", ratio_in_words(timing.seconds / timing.peer_s)) if timing.peer else ("", "")
        rows.append(
            (timing.command, str(timing.size), f"{timing.seconds:.2f} s", f"{timing.gap_s:.2f} s", *peer, timing.peer)
        )
    return format_table(rows, right=(2, 3, 4, 5))


def describe_steep_growth(timings: Sequence[Timing], small: Size, large: Size) -> Iterator[str]:
    """Yield a line for each command whose time grows by a larger factor than both the Pis and the apps."""
    input_factor = max(large.pis / small.pis, large.apps / small.apps)
    small_s = {timing.command: timing.seconds for timing in timings if timing.size == small}
    for timing in timings:
        if timing.size == large and (factor := timing.seconds / small_s.get(timing.command, timing.seconds)) > input_factor:
            yield f"{timing.command} takes {factor:.1f} times as long for {input_factor:.1f} times the input"
