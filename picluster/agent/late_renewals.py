"""Finds out why this node's leases are late, for the event that tells of a pause."""

from __future__ import annotations

from picluster.core.measures import NS_PER_S

STANDSTILL_NS = NS_PER_S // 2
RECENT_NS = 3 * NS_PER_S
"""How long a fault of the agent counts as the cause. The executor has reported a pause by then, also to an agent that has
just started."""


class LateRenewals:
    """Remembers the last restart or standstill of the agent, as a possible cause of a late lease."""

    def __init__(self, started_ns: int) -> None:
        self._own_fault = "the agent has restarted"
        self._own_fault_ns = started_ns

    def note_turn(self, now_ns: int, due_ns: int) -> None:
        """Remember that the agent stood still, if this turn of its loop begins at least half a second late.

        `due_ns` is when the turn should have begun. The standstill replaces the last known fault of this node.
        """
        if now_ns - due_ns >= STANDSTILL_NS:
            self._own_fault = f"the agent stalled for {(now_ns - due_ns) / NS_PER_S:.1f} s"
            self._own_fault_ns = now_ns

    def describe_cause(self, now_ns: int, unfit_note: str) -> str:
        """Return why leases are late: a recent restart or standstill of the agent, else `unfit_note`, else silent
        voters."""
        if now_ns < self._own_fault_ns + RECENT_NS:
            return self._own_fault
        return unfit_note or "a majority of the voters is not responding. Is the network down?"
