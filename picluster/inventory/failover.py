"""The section `[failover]`: a preset, and single timers that replace its values, checked against each other.

The bounds keep the rules of `picluster.failover` working: a lease has time for two renewals and many retries, a retry comes
before the next renewal, and each candidate that is down adds no more than a third of the lease to an outage.
"""

from __future__ import annotations

from picluster.core.model.timing import LONGEST_LEASE_MS, PRESETS, Timing
from picluster.inventory.keys import TIMERS
from picluster.inventory.value_reader import Table

DEFAULT_PRESET = "wired"
SHORTEST_LEASE_MS = 20
STEPS_PER_LEASE = 3
"""The smallest number: the first candidate that is down delays a takeover by at most a third of a lease."""
SLOWEST = Timing(lease_ms=LONGEST_LEASE_MS)

BOUNDS_MS: dict[str, tuple[int, int]] = {
    "lease_ms": (SHORTEST_LEASE_MS, LONGEST_LEASE_MS),
    "renewal_ms": (1, SLOWEST.longest_renewal_ms),
    "retry_ms": (1, SLOWEST.longest_renewal_ms),
    "heartbeat_ms": (50, 5_000),
    "rank_step_ms": (1, LONGEST_LEASE_MS // STEPS_PER_LEASE),
    "settle_ms": (0, 3_600_000),
    "probe_ms": (0, 10_000),
}
"""Lowest and highest value of each timer, independent of the others."""


def read_timing(failover: Table) -> Timing:
    """Read and check the timers of `[failover]`: those of its preset, replaced by those that the section sets."""
    mistakes_before = len(failover.findings.mistakes)
    preset = failover.read_choice("preset", tuple(PRESETS), DEFAULT_PRESET)
    base = PRESETS[preset]
    timing = Timing(**{name: failover.read_integer(name, *BOUNDS_MS[name], getattr(base, name)) for name in TIMERS})
    if len(failover.findings.mistakes) == mistakes_before:
        _check_timers_fit(failover, timing, preset)
    return timing


def _check_timers_fit(failover: Table, timing: Timing, preset: str) -> None:
    """Record a mistake if the renewal or the rank step is too long for the lease, or the retry for the renewal. `preset` is
    only named in the mistake, as the origin of a timer that the user did not write."""
    step_ms = timing.lease_ms // STEPS_PER_LEASE

    def record_conflict(timer: str, other: str, problem: str, fix: str) -> None:
        """Record a conflict of two timers at the key that the user wrote, and say if a value comes from the preset."""
        inherited = "" if timer in failover else f" ({timer} comes from preset {preset})"
        failover.add(timer if timer in failover or other not in failover else other, problem + inherited, fix)

    if timing.renewal_ms > timing.longest_renewal_ms:
        problem = f"a lease of {timing.lease_ms} ms is too short for renewals every {timing.renewal_ms} ms"
        enough_ms = -(-timing.renewal_ms * 5 // 2)
        fix = f"Set renewal_ms = {timing.longest_renewal_ms} or less, or lease_ms = {enough_ms} or more"
        record_conflict("renewal_ms", "lease_ms", problem, fix)
    if timing.retry_ms > timing.renewal_ms:
        problem = f"a retry after {timing.retry_ms} ms comes later than the next renewal, after {timing.renewal_ms} ms"
        fix = f"Set retry_ms = {timing.renewal_ms} or less, but more than a round trip"
        record_conflict("retry_ms", "renewal_ms", problem, fix)
    if timing.rank_step_ms > step_ms:
        problem = f"steps of {timing.rank_step_ms} ms between candidates are too large for a lease of {timing.lease_ms} ms"
        fix = f"Set rank_step_ms = {step_ms} or less, but more than two round trips"
        record_conflict("rank_step_ms", "lease_ms", problem, fix)
