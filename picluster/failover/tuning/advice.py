"""The shortest lease that this hardware and this network can keep, and a forecast for any lease.

A holder sends a renewal R after the one before, and needs a majority's answer before the lease T ends. Its kernel's lease
may end up to a few ticks earlier; the shorter one counts. So a renewal may take

    left = min(T, kernel's lease) − R

Two causes make it take longer; they are counted separately.

    lost    Every round of requests is lost. The first request goes to no more voters than are needed, so it is left out;
            the others go to all that have not answered, one every retry:
                rounds = (left − answer) / retry                     answer: the 99th percentile of the waits
                lost   = f × c^(rounds − 1) / R                      a second
            f is the share of rounds that were lost, c how likely one is lost whose predecessor was. If the recommended retry
            comes sooner than the one that was measured, c is brought up to c^(retry / gap).
    late    The answer is late: this node, the wire or too many voters were busy. Retries do not help, they wait as well:
                late   = rate(left) × max(1, spacing / R)            a second; `Tail` has it
            Where renewals come more often than the rounds that were measured, they meet more of the stalls.

    unwanted moves a year = (lost + late) × 31,557,600

Of several nodes the worst counts, since each may be the holder.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Configuration
from picluster.core.model.timing import Timing
from picluster.failover.tuning.measurement import Distribution, Measurement
from picluster.inventory.failover import BOUNDS_MS, STEPS_PER_LEASE

FEWEST_TAIL_VALUES = 3
"""The fewest values above a threshold: with fewer, their mean is unreliable. Not more, since a single long stall has to
count."""
LARGEST_TAIL_SHARE = 0.1
"""The largest share of all values that belongs to the tail."""
SECONDS_PER_YEAR = 31_557_600
SHORTEST_RETRY_MS = 3
"""A shorter retry would repeat requests whose answers are already on their way."""
FEWEST_ROUNDS = 4
"""A lease must leave time for this many rounds after the first request. So three rounds in a row may be lost, even if the
measurement had no losses."""
ROUND_TRIPS = 2
"""Retries and ranks wait for so many round trips of the 90th percentile. Not of the 99th: so a node that stalls now and
then costs a needless datagram, but every other retry is quick."""
STEPS_MS = ((100, 2), (200, 5), (1_000, 10), (5_000, 50))
"""Which leases are tried: up to the first length, in steps of the second (ms)."""

GateHolds = Callable[[Timing, int], int]
"""The shortest time that the kernel's lease lasts after a renewal (ms), by the timers and the kernel's tick (ns)."""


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
    """How often delays longer than any measured one are to be expected: the extrapolated tail of a distribution.

    Peaks over threshold: the excesses over a high threshold u are assumed to be exponential, with the measured mean
    excess as their scale. That is the generalised Pareto distribution of extreme value theory (Pickands 1975; Balkema
    and de Haan 1974) with the shape 0.

    rate(x) = n / s × e^(−(x − u) / σ) n waits longer than u in s seconds, longer by σ on average

    The shape is not fitted: the few dozen values in a minute's tail give anything between 0 and 0.5, which becomes a
    factor of a hundred in x when extrapolated from a minute to a year. Nor is a single u chosen. Every threshold in
    the upper tenth that three or more values exceed gives a forecast, and the worst one counts. Where the tail is
    heavier than exponential, the mean excess grows with the threshold, and the highest thresholds decide.

    Tested with simulated minutes: the delay that an exponential tail exceeds once a year is estimated at 1.2 times
    its true length on average, at 1.0 to 1.7 times in single minutes. For a lognormal tail, a hundred times beyond
    the measured values, it is 0.8 times.
    """

    thresholds: tuple[Threshold, ...]
    seen: Distribution
    seconds: float

    @classmethod
    def from_delays(cls, delays: Distribution, seconds: float) -> Tail:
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


@frozen_dataclass
class NodeEstimate:
    """The forecast for one lease on one node, with the values of the formula."""

    node: str
    left_ms: float
    """The time that a renewal may take."""
    answer_ms: float
    rounds: int
    lost_share: float
    """The share of rounds that were lost: f in the formula."""
    again_share: float
    """The probability that a round is lost after a lost one, raised for a shorter retry: c in the formula."""
    lost_a_year: float
    late_a_year: float
    threshold: Threshold
    crowding: float
    """The ratio of the rate of renewals to that of the measured rounds; at least 1."""
    seen: int
    """How many measured waits were longer than `left_ms`."""

    @property
    def moves_a_year(self) -> float:
        """The expected unwanted moves of an address per year, from lost and from late renewals."""
        return self.lost_a_year + self.late_a_year


@frozen_dataclass
class Forecast:
    """The expected outages, moves and datagrams of a set of timers in this cluster."""

    timing: Timing
    expected_outage_ms: float
    longest_outage_ms: float
    datagrams_a_second: float
    reckoning: NodeEstimate
    """The estimate for the worst node."""

    @property
    def moves_a_year(self) -> float:
        """The expected unwanted moves of an address per year, if the worst node holds it."""
        return self.reckoning.moves_a_year


@frozen_dataclass
class Advice:
    """The forecasts for the present and the recommended timers, with the measurements behind them."""

    measurements: tuple[Measurement, ...]
    most_moves_a_year: float
    present: Forecast
    recommended: Forecast | None
    """The forecast for the recommended timers; None if even the longest lease would exceed `most_moves_a_year`."""
    longest: Forecast | None
    """The longest possible lease, if none can be recommended; None if even that cannot be kept."""


class Adviser:
    """Forecasts for one cluster, from measurements of one or several of its nodes. ValueError if no majority answered."""

    def __init__(self, measurements: Sequence[Measurement], configuration: Configuration, gate_holds_ms: GateHolds) -> None:
        for measurement in measurements:
            if not measurement.waits.count:
                raise ValueError(
                    f"{measurement.node} never reached a majority of the voters during the measurement, so no lease can be "
                    "recommended; `picluster status` shows which nodes are silent"
                )
        self._measurements = tuple(measurements)
        self._tails = [Tail.from_delays(measurement.waits, measurement.seconds) for measurement in measurements]
        self._configuration = configuration
        self._gate_holds_ms = gate_holds_ms

    def advise(self, most_moves_a_year: float) -> Advice:
        """Return advice with the forecast for the present timers, and the shortest feasible lease with at most this many
        unwanted moves a year. If no lease meets the limit, none is recommended, and the advice has the forecast for the
        longest feasible one, if any."""
        present_timing = self._configuration.timing
        feasible_timings = [timing for timing in self._generate_timings() if self._is_feasible(timing)]
        acceptable_forecasts = (
            forecast for timing in feasible_timings if (forecast := self.forecast(timing)).moves_a_year <= most_moves_a_year
        )
        recommended = next(acceptable_forecasts, None)
        longest = self.forecast(feasible_timings[-1]) if feasible_timings and recommended is None else None
        return Advice(self._measurements, most_moves_a_year, self.forecast(present_timing), recommended, longest)

    def forecast(self, timing: Timing) -> Forecast:
        """Return what is expected with these timers: the outages, the datagram rate of the costliest address, and the
        unwanted moves of the worst node."""
        configuration = self._configuration
        datagram_rates = [
            timing.datagrams_per_second(
                len(configuration.voters), len(set(address.candidate_names).difference(configuration.voters))
            )
            for address in configuration.addresses
        ]
        pairs = zip(self._measurements, self._tails, strict=True)
        return Forecast(
            timing,
            timing.expected_outage_ms(self._slowest_wait_ms(50)),
            timing.longest_outage_ms(self._slowest_wait_ms(99)),
            max(datagram_rates, default=0.0),
            max(
                (self._estimate_moves(timing, measurement, tail) for measurement, tail in pairs),
                key=lambda estimate: estimate.moves_a_year,
            ),
        )

    def _generate_timings(self) -> Iterator[Timing]:
        """Yield the sets of timers to try, from the shortest lease to the longest. Timers that do not depend on the lease
        stay as they are."""
        answer_wait_ms = math.ceil(ROUND_TRIPS * self._slowest_wait_ms(90))
        for lease_ms in _generate_leases_ms():
            yield replace(
                self._configuration.timing,
                lease_ms=lease_ms,
                renewal_ms=Timing(lease_ms).longest_renewal_ms,
                retry_ms=max(SHORTEST_RETRY_MS, answer_wait_ms),
                rank_step_ms=max(SHORTEST_RETRY_MS, answer_wait_ms + 1),
            )

    def _is_feasible(self, timing: Timing) -> bool:
        """Return whether the timers are within the inventory's bounds, and leave time for enough retries of a renewal on
        every node."""
        if timing.retry_ms > timing.renewal_ms or timing.rank_step_ms > timing.lease_ms // STEPS_PER_LEASE:
            return False
        return all(self._count_retry_rounds(timing, measurement) >= FEWEST_ROUNDS for measurement in self._measurements)

    def _estimate_moves(self, timing: Timing, measurement: Measurement, tail: Tail) -> NodeEstimate:
        """Estimate how often a year one node would lose an address with these timers, through lost and through late
        renewals."""
        left_ms = self._renewal_window_ms(timing, measurement)
        rounds = self._count_retry_rounds(timing, measurement)
        again_share = measurement.again_share ** min(1.0, timing.retry_ms * 1_000 / measurement.gap_us)
        crowding = max(1.0, measurement.spacing_s * 1_000 / timing.renewal_ms)
        lost_per_s = measurement.lost_share * again_share ** max(0, rounds - 1) / (timing.renewal_ms / 1_000)
        return NodeEstimate(
            measurement.node,
            left_ms,
            _answer_ms(measurement),
            rounds,
            measurement.lost_share,
            again_share,
            lost_per_s * SECONDS_PER_YEAR,
            tail.rate(left_ms * 1_000) * crowding * SECONDS_PER_YEAR,
            tail.find_worst_threshold(left_ms * 1_000),
            crowding,
            measurement.waits.count_longer_than(left_ms * 1_000),
        )

    def _renewal_window_ms(self, timing: Timing, measurement: Measurement) -> float:
        """Return how long a renewal may take before the lease ends, or the kernel's gate closes."""
        kernel_ms = self._gate_holds_ms(timing, measurement.tick_ns) if measurement.tick_ns else timing.lease_ms
        return max(0, min(timing.lease_ms, kernel_ms) - timing.renewal_ms)

    def _count_retry_rounds(self, timing: Timing, measurement: Measurement) -> int:
        """Return how many retries of a renewal can be answered before the lease ends."""
        return max(0, int((self._renewal_window_ms(timing, measurement) - _answer_ms(measurement)) / timing.retry_ms))

    def _slowest_wait_ms(self, percent: float) -> float:
        """Return this percentile of the time until a majority answers, on the slowest node."""
        return max(measurement.waits.percentile_us(percent) for measurement in self._measurements) / 1_000


def _answer_ms(measurement: Measurement) -> float:
    """Return the 99th percentile of the time until a majority answers."""
    return measurement.waits.percentile_us(99) / 1_000


def _generate_leases_ms() -> Iterator[int]:
    """Yield the lease lengths to try, from the shortest allowed to the longest, in growing steps."""
    lease_ms, longest_ms = BOUNDS_MS["lease_ms"]
    for until_ms, step_ms in STEPS_MS:
        yield from range(lease_ms, min(until_ms, longest_ms), step_ms)
        lease_ms = until_ms
    yield longest_ms


def bound_unseen_events_per_year(measurement: Measurement) -> float:
    """Return how often a year an event may occur that did not occur in the measurement, with 95 % confidence. That is three
    times per length of the measurement (the rule of three: e⁻³ is 5 %)."""
    return 3 / measurement.seconds * SECONDS_PER_YEAR
