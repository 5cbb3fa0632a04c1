"""The report of `picluster tune`: the measurement, the recommendation, and the formula with its values."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.texts.layout import format_table
from picluster.failover.tuning.advice import Advice, Forecast, NodeEstimate, bound_unseen_events_per_year
from picluster.failover.tuning.measurement import Distribution, Measurement

TUNED_TIMERS = ("lease_ms", "renewal_ms", "retry_ms", "rank_step_ms")
"""The timers that advice changes."""
SMALLEST_YEARLY_RATE = 0.001
"""The smallest figure that is shown, a year: a measurement of minutes supports none below it."""
LOSS_WARNING_PERCENT = 50
"""Percent of the requests to one voter: with more losses the voter hardly counts."""


def describe_advice(advice: Advice) -> str:
    """Return the whole report of `picluster tune`: measurements, recommendation, calculation and its limits."""
    lines = [line for measurement in advice.measurements for line in _describe_measurement(measurement)]
    lines += ["", *_describe_comparison(advice), "", *_describe_recommendation(advice)]
    forecast = advice.recommended or advice.longest
    if forecast is not None:
        lines += ["", *_describe_calculation(forecast, _find_worst_measurement(advice, forecast).seconds)]
    lines += ["", *_describe_uncertainty(advice)]
    return "\n".join(lines)


def find_changed_timers(advice: Advice) -> dict[str, int]:
    """Return the timers that the recommendation changes in `[failover]`, with their new values in milliseconds."""
    if advice.recommended is None:
        return {}
    before = advice.present.timing
    after = advice.recommended.timing
    return {name: getattr(after, name) for name in TUNED_TIMERS if getattr(after, name) != getattr(before, name)}


def format_yearly_rate(times: float) -> str:
    """Format a number of times a year, rounded to what the estimate supports."""
    if times < SMALLEST_YEARLY_RATE:
        return f"< {SMALLEST_YEARLY_RATE:g}"
    return f"{times:,.0f}" if times >= 10 else f"{times:.2g}"


# ── the measurement ─────────────────────────────────────────────────────────────────────────────────────────────────────


def _describe_measurement(measurement: Measurement) -> Iterator[str]:
    """Yield a table of one node's round trips, waits and losses, and a warning for each voter that hardly answers."""
    seconds = measurement.seconds
    rounds = measurement.rounds
    failed = measurement.failed
    yield f"{measurement.node}: {rounds:,} rounds in {seconds:g} s, {failed} of them lost (times in ms)"
    rows = [["", "p50", "p90", "p99", "p99.9", "longest", "lost", "in a row"]]
    for path in measurement.paths:
        longest_burst = max((length for length, _ in path.bursts), default=0)
        rows.append(
            [
                f"  {path.voter}, round trip",
                *_format_percentiles(path.round_trip),
                f"{path.lost_percent:.2f} %",
                str(longest_burst),
            ]
        )
    rows.append(["  until a majority answers", *_format_percentiles(measurement.waits), "", ""])
    rows.append(["  own agent late by", *_format_percentiles(measurement.late), "", ""])
    yield from format_table(rows, right=range(1, len(rows[0])))
    for path in measurement.paths:
        if path.lost_percent > LOSS_WARNING_PERCENT:
            yield f"  {path.voter} rarely responds, so this report does not rely on its vote: fix its link and measure again"


def _format_percentiles(durations: Distribution) -> list[str]:
    """Return the table cells for p50, p90, p99, p99.9 and the longest duration, in milliseconds."""
    figures = [*(durations.percentile_us(percent) for percent in (50, 90, 99, 99.9)), durations.longest_us]
    return [f"{figure / 1_000:.2f}" if durations.count else "–" for figure in figures]


# ── the recommendation ──────────────────────────────────────────────────────────────────────────────────────────────────


def _describe_comparison(advice: Advice) -> Iterator[str]:
    """Yield a table that compares the present timers and their forecast with the recommended ones."""
    forecasts = [advice.present, *([advice.recommended] if advice.recommended else [])]
    rows = [["", "now", "recommended"][: 1 + len(forecasts)]]
    rows += [[f"failover.{name}", *(str(getattr(forecast.timing, name)) for forecast in forecasts)] for name in TUNED_TIMERS]
    rows.append(["outage after a power cut, expected", *(f"{forecast.expected_outage_ms:.1f} ms" for forecast in forecasts)])
    rows.append(["outage after a power cut, longest", *(f"{forecast.longest_outage_ms:.1f} ms" for forecast in forecasts)])
    rows.append(["unwanted moves a year, expected", *(format_yearly_rate(forecast.moves_a_year) for forecast in forecasts)])
    rows.append(["datagrams a second per address", *(f"{forecast.datagrams_a_second:.0f}" for forecast in forecasts)])
    yield from format_table(rows, right=range(1, len(rows[0])))


def _describe_recommendation(advice: Advice) -> Iterator[str]:
    """Yield the lines that name the recommended lease, or say why there is none."""
    plural = "" if advice.most_moves_a_year == 1 else "s"
    limit_text = f"{advice.most_moves_a_year:g} unwanted move{plural} a year"
    if advice.recommended is not None:
        lease_ms = advice.recommended.timing.lease_ms
        unchanged_note = " (the current setting)" if not find_changed_timers(advice) else ""
        yield f"{lease_ms} ms is the shortest lease with at most {limit_text}{unchanged_note}."
    elif advice.longest is not None:
        yield f"No lease stays within {limit_text}; the longest, {advice.longest.timing.lease_ms} ms, comes to"
        yearly_rate = format_yearly_rate(advice.longest.moves_a_year)
        yield f"{yearly_rate}. Fix the network, or reduce the load on the nodes, then measure again."
    else:
        yield "Round trips are so slow that no lease leaves time for four retries."
        yield "Fix the network, or reduce the load on the nodes, then measure again."


def _describe_calculation(forecast: Forecast, seconds: float) -> Iterator[str]:
    """Yield the formulas behind a forecast, each also with its values inserted. `seconds` is how long the measurement
    lasted."""
    timing = forecast.timing
    estimate = forecast.reckoning
    over_ms = estimate.threshold.over_us / 1_000
    scale_ms = estimate.threshold.scale_us / 1_000
    yield f"The calculation for a lease of {timing.lease_ms} ms (the worst node is {estimate.node}):"
    yield "  left   = min(lease, kernel's lease) − renewal"
    until_ms = estimate.left_ms + timing.renewal_ms
    yield f"         = {until_ms:g} − {timing.renewal_ms} = {estimate.left_ms:g} ms, in which a renewal has to succeed"
    yield "  rounds = (left − answer) / retry, each a request to all voters"
    yield f"         = ({estimate.left_ms:g} − {estimate.answer_ms:.1f}) / {timing.retry_ms} = {estimate.rounds}"
    yield "  lost   = f × c^(rounds − 1) / renewal: all of them are lost"
    exponent = max(0, estimate.rounds - 1)
    yield f"         = {estimate.lost_share:.3g} × {estimate.again_share:.3g}^{exponent} / {timing.renewal_ms} ms"
    yield f"         = {format_yearly_rate(estimate.lost_a_year)} a year"
    yield "  late   = n / s × e^(−(left − u) / σ) × crowding: the answer comes too late"
    yield f"         = {_format_late_formula(estimate, seconds)}"
    yield f"         = {format_yearly_rate(estimate.late_a_year)} a year"
    yield "  f: share of rounds lost; c: how likely the next one is lost, too; n waits in s seconds were longer than u,"
    yield f"  by σ on average (here {estimate.threshold.count} longer than {over_ms:.2f} ms, by {scale_ms:.2f} ms)"


def _format_late_formula(estimate: NodeEstimate, seconds: float) -> str:
    """Return the formula for the rate of late renewals, with its values inserted. `seconds` is how long the measurement
    lasted."""
    over_ms = estimate.threshold.over_us / 1_000
    scale_ms = estimate.threshold.scale_us / 1_000
    exponent = f"−({estimate.left_ms:g} − {over_ms:.2f}) / {scale_ms:.2f}"
    return f"{estimate.threshold.count} / {seconds:g} s × e^({exponent}) × {estimate.crowding:.3g}"


def _describe_uncertainty(advice: Advice) -> Iterator[str]:
    """Yield how many measured waits were too long for the lease; if none was, a caution that the forecast is
    extrapolated."""
    forecast = advice.recommended or advice.longest or advice.present
    estimate = forecast.reckoning
    measurement = _find_worst_measurement(advice, forecast)
    seconds = measurement.seconds
    if estimate.seen:
        yield f"In {seconds:g} s, {estimate.seen} waits exceeded the remaining {estimate.left_ms:g} ms."
    else:
        bound = format_yearly_rate(bound_unseen_events_per_year(measurement))
        yield f"In {seconds:g} s, no wait exceeded the remaining {estimate.left_ms:g} ms. On its own, that only"
        yield f"proves fewer than {bound} a year (95 %, rule of three). The rest is extrapolated, as if the whole year were"
        yield "like this measurement; events that occur once an hour were most likely missed. Measure for longer, and while"
        yield "the nodes are busy (`picluster docs tune`)."


def _find_worst_measurement(advice: Advice, forecast: Forecast) -> Measurement:
    return next(measurement for measurement in advice.measurements if measurement.node == forecast.reckoning.node)
