"""How often delays longer than any measured one are to be expected: the extrapolated tail of a distribution.

Peaks over threshold: the excesses over a high threshold u are assumed to be exponential, with the measured mean excess as
their scale. That is the generalised Pareto distribution of extreme value theory (Pickands 1975; Balkema and de Haan 1974)
with the shape 0.

    rate(x) = n / s × e^(−(x − u) / σ)       n waits longer than u in s seconds, longer by σ on average

The shape is not fitted: the few dozen values in a minute's tail give anything between 0 and 0.5, which becomes a factor of
a hundred in x when extrapolated from a minute to a year. Nor is a single u chosen. Every threshold in the upper tenth that
three or more values exceed gives a forecast, and the worst one counts. Where the tail is heavier than exponential, the mean
excess grows with the threshold, and the highest thresholds decide.

Tested with simulated minutes: the delay that an exponential tail exceeds once a year is estimated at 1.2 times its true
length on average, at 1.0 to 1.7 times in single minutes. For a lognormal tail, a hundred times beyond the measured values,
it is 0.8 times.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.failover.tuning.measurement import Distribution

FEWEST_TAIL_VALUES = 3
"""The fewest values above a threshold: with fewer, their mean is unreliable. Not more, since a single long stall has to
count."""
LARGEST_TAIL_SHARE = 0.1
"""The largest share of all values that belongs to the tail."""


@frozen_dataclass
class Threshold:
    """An exponential model of the delays that are longer than `over_us`."""

    over_us: int
    count: int
    """The number of delays that exceeded the threshold."""
    scale_us: float
    """The average by which the delays exceeded the threshold."""

    def rate(self, delay_us: float, seconds: float) -> float:
        """Return how many delays longer than `delay_us` are expected per second. `seconds` is the length of the
        measurement."""
        return self.count / seconds * math.exp(-max(0.0, delay_us - self.over_us) / self.scale_us)


@frozen_dataclass
class Tail:
    """The measured delays, with the thresholds from which longer ones are extrapolated."""

    thresholds: tuple[Threshold, ...]
    seen: Distribution
    seconds: float

    @classmethod
    def from_delays(cls, delays: Distribution, seconds: float) -> Tail:
        """Estimate the tail of delays that were measured within `seconds`."""
        return cls(tuple(_find_thresholds(delays)), delays, seconds)

    def find_worst_threshold(self, delay_us: float) -> Threshold:
        """Return the threshold that predicts the most delays longer than `delay_us`. Raises ValueError if no delay was
        measured."""
        lower_thresholds = [threshold for threshold in self.thresholds if threshold.over_us <= delay_us] or self.thresholds[
            -1:
        ]
        return max(lower_thresholds, key=lambda threshold: threshold.rate(delay_us, self.seconds))

    def rate(self, delay_us: float) -> float:
        """Return how many delays longer than `delay_us` are expected per second: as extrapolated, but at least as
        measured."""
        if not self.thresholds:
            return 0.0
        return max(
            self.find_worst_threshold(delay_us).rate(delay_us, self.seconds),
            self.seen.count_longer_than(delay_us) / self.seconds,
        )


def _find_thresholds(delays: Distribution) -> Iterator[Threshold]:
    """Yield the thresholds in the distribution's upper tail that enough delays exceed, from the highest down. If the delays
    hardly differ, yield a single threshold of 0."""
    count = delays.count
    has_threshold = False
    for over_us, exceeding, excess_us in delays.compute_excesses():
        if min(FEWEST_TAIL_VALUES, count) <= exceeding <= max(FEWEST_TAIL_VALUES, LARGEST_TAIL_SHARE * count):
            has_threshold = True
            yield Threshold(over_us, exceeding, excess_us)
    if count and not has_threshold:
        yield Threshold(0, count, max(1.0, sum(duration * occurrences for duration, occurrences in delays.buckets) / count))
