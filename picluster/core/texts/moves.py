"""How and why a floating address came to its holder."""

from __future__ import annotations

from picluster.core.model.messages import Cause
from picluster.core.model.snapshot import FloatingView, MoveView
from picluster.core.texts.amounts import format_milliseconds

_CAUSES = {
    Cause.FIRST.value: "no previous holder is known",
    Cause.SILENCE.value: "{previous} fell silent",
    Cause.STOPPED.value: "{previous} was stopped",
    Cause.STANDBY.value: "{previous} was put on standby",
    Cause.UNFIT.value: "{previous} could no longer hold it",
    Cause.MOVED.value: "a move was requested",
    Cause.FAILBACK.value: "the preferred node {holder} is back",
    Cause.EXPIRED.value: "the lease held by {previous} expired",
}

HANDOVER_CAUSES = (Cause.MOVED.value, Cause.STANDBY.value, Cause.FAILBACK.value, Cause.STOPPED.value)
LONG_OUTAGE_MS = 10_000
"""Longer outages are shown in seconds."""


def describe_move(floating: FloatingView) -> str:
    """Describe the last move of an address, such as `web → pi3 after 148 ms: pi1 fell silent`. If no move is known, say that
    nobody holds it."""
    move = floating.last_move
    if move is None:
        return f"{floating.name}: no holder"
    outage = f"{move.outage_ms:.0f} ms" if move.outage_ms < LONG_OUTAGE_MS else f"{move.outage_ms / 1e3:.1f} s"
    after = f" after {outage}" if move.previous else ""
    return f"{floating.name} → {move.holder}{after}: {describe_cause(move)}"


def describe_cause(move: MoveView) -> str:
    """Say why the address moved. A cause that this version does not know is shown as received."""
    template = _CAUSES.get(move.cause)
    return (
        move.cause
        if template is None
        else template.format(previous=move.previous or "the previous holder", holder=move.holder)
    )


def measure_gap_ms(floating: FloatingView) -> float | None:
    """Return how long the address's last move took, from the previous holder's last sign until the new one answered.

    Return None if that time is not the whole gap. The new holder cannot time how long services took to stop, nor how long
    a holder was cut off before it gave up. And a silence of much less than a lease counts from a rival's failed claim.
    """
    move = floating.last_move
    if move is None or move.start_ms is None or not move.outage_ms:
        return None
    is_handover = move.cause in HANDOVER_CAUSES and not move.start_ms
    is_takeover = move.cause == Cause.SILENCE.value and move.outage_ms > floating.lease_ms / 2
    return move.outage_ms + move.start_ms if is_handover or is_takeover else None


def format_gap(gap_ms: float) -> str:
    """Format a gap for a headline: `4.2 ms`, `0.14 s`, `4.9 s`, `31 s`."""
    return f"{gap_ms / 1e3:.2f} s" if 10 <= gap_ms < 1_000 else format_milliseconds(gap_ms)


def describe_move_time(move: MoveView) -> str:
    """Return a phrase such as ` in 24 s` for how long clients had no answer, with the start of the services, or "" if
    unknown.

    For a planned move it gives only the start: the services have also stopped before, which the new holder cannot time.
    """
    if move.start_ms is None:
        return ""
    if move.start_ms and move.cause not in (Cause.SILENCE.value, Cause.EXPIRED.value):
        return f", started in {format_milliseconds(move.start_ms)}"
    return f" in {format_milliseconds(move.outage_ms + move.start_ms)}"
