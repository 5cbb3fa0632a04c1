"""How long the kernel's gate stays open for a lease."""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS
from picluster.core.model.timing import Timing


def gate_holds_ms(timing: Timing, tick_ns: int) -> int:
    """Return the shortest time that the gate stays open after a renewal that was granted at once: the lease minus two ticks
    or a quarter, rounded down to ticks, without the present tick. `tick_ns` is the length of the kernel's timer tick."""
    shortened_ns = timing.lease_ns - min(2 * tick_ns, timing.lease_ns // 4)
    return max(0, shortened_ns // tick_ns - 1) * tick_ns // NS_PER_MS
