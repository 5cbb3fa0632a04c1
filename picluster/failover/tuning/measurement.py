"""The delays and losses that one node measured to the voters: values that cross the control socket and are stored as JSON.

Durations are whole microseconds, counted in buckets that are 3 % wide at most and named by their upper end, so that no
duration is reported as shorter than it was. A distribution has some hundred buckets, however long the measurement takes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass

EXACT_BITS = 6
"""Durations of up to so many bits are counted exactly, longer ones by so many leading bits."""


@frozen_dataclass
class Distribution:
    """Durations, and how often each occurred."""

    buckets: tuple[tuple[int, int], ...] = ()
    """Duration (µs) and how often, ascending."""
    longest_us: int = 0

    @property
    def count(self) -> int:
        return sum(occurrences for _, occurrences in self.buckets)

    def percentile_us(self, percent: float) -> int:
        """Return the duration that this percentage of the durations did not exceed; 0 if nothing was counted."""
        target_count = self.count * percent / 100
        running_count = 0
        for duration_us, occurrences in self.buckets:
            running_count += occurrences
            if running_count >= target_count:
                return min(duration_us, self.longest_us)
        return self.longest_us

    def count_longer_than(self, limit_us: float) -> int:
        """Return how many durations were longer than the limit. A whole bucket counts if its upper end is above
        `limit_us`."""
        return sum(occurrences for duration_us, occurrences in self.buckets if duration_us > limit_us)

    def compute_excesses(self) -> Iterator[tuple[int, int, float]]:
        """Yield each duration but the longest, in descending order, with how often it was exceeded and by how many
        microseconds on average."""
        count = 0
        total_us = 0
        for duration_us, occurrences in reversed(self.buckets):
            if count:
                yield duration_us, count, total_us / count - duration_us
            count += occurrences
            total_us += occurrences * duration_us


class Histogram:
    """Collects durations into a distribution."""

    def __init__(self) -> None:
        self.longest_us = 0
        self._counts: Counter[int] = Counter()

    def add(self, duration_ns: int) -> None:
        """Count one duration in its bucket, rounded up to microseconds, and update `longest_us`. A negative one counts
        as 0."""
        duration_us = max(0, -(-duration_ns // 1_000))
        self.longest_us = max(self.longest_us, duration_us)
        self._counts[bucket_us(duration_us)] += 1

    def distribution(self) -> Distribution:
        """Return an immutable distribution of the durations that were counted so far."""
        return Distribution(tuple(sorted(self._counts.items())), self.longest_us)


def bucket_us(duration_us: int) -> int:
    """Return the upper end of the bucket that a duration belongs to."""
    shift = max(0, duration_us.bit_length() - EXACT_BITS)
    return -(-duration_us >> shift) << shift


@frozen_dataclass
class VoterPath:
    """The path to one voter and back."""

    voter: str
    asked: int
    answered: int
    round_trip: Distribution
    """The times from sending a request to processing its answer, including the delays of the voter and of this node."""
    bursts: tuple[tuple[int, int], ...]
    """How many requests in a row went unanswered, and how often that happened; ascending."""

    @property
    def lost_percent(self) -> float:
        return 100 * (self.asked - self.answered) / self.asked if self.asked else 0.0


@frozen_dataclass
class Measurement:
    """The measurement of one node. A *round* is one request to all other voters at once, like each retry of a renewal; it
    is answered when the majority is complete. Rounds come in pairs, `gap_us` apart, as a renewal and its retry do."""

    node: str
    cluster: str
    seconds: float
    rounds: int
    failed: int
    """Rounds whose majority never answered."""
    first_failed: int
    """Pairs whose first round failed."""
    both_failed: int
    gap_us: int
    late: Distribution
    """How much later than planned the agent woke up: the jitter of its scheduling."""
    waits: Distribution
    """The times from when a round was due until its majority was complete. Rounds delayed by the same stall count once, with
    the longest."""
    paths: tuple[VoterPath, ...]
    tick_ns: int = 0
    """The tick of the node's kernel, by which the kernel's own lease ends; 0 where no kernel lease is used."""

    def __post_init__(self) -> None:
        """Raise ValueError unless the measurement's length and gap are above 0."""
        if self.seconds <= 0 or self.gap_us <= 0:
            raise ValueError(
                f"a measurement needs a duration and an interval above 0, not {self.seconds:g} s and {self.gap_us} µs"
            )

    @property
    def lost_share(self) -> float:
        return self.failed / self.rounds if self.rounds else 1.0

    @property
    def again_share(self) -> float:
        """How likely a round is lost if the one before it was, by Laplace's rule of succession: 1/2 without any data."""
        return max(self.lost_share, (self.both_failed + 1) / (self.first_failed + 2))

    @property
    def spacing_s(self) -> float:
        return self.seconds / self.rounds if self.rounds else self.seconds
