"""How and why a floating address came to its holder."""

from __future__ import annotations

import math

from picluster.core.model.messages import Cause
from picluster.core.model.snapshot import FloatingView, MoveView
from picluster.core.texts.amounts import format_milliseconds

_CAUSES = {
    Cause.FIRST.value: "no other Pi is known to have had it",
    Cause.SILENCE.value: "{previous} fell silent",
    Cause.STOPPED.value: "{previous} was stopped",
    Cause.STANDBY.value: "{previous} was put on standby",
    Cause.UNFIT.value: "{previous} could no longer hold it",
    Cause.MOVED.value: "a move was requested",
    Cause.FAILBACK.value: "the preferred node {holder} is back",
    Cause.EXPIRED.value: "{previous} lost contact with the others",
}

HANDOVER_CAUSES = (Cause.MOVED.value, Cause.STANDBY.value, Cause.FAILBACK.value, Cause.STOPPED.value)
LONG_OUTAGE_MS = 10_000
"""Longer outages are shown in seconds."""
PRECISIONS_MS = ((10, 0.1), (1_000, 1), (10_000, 100), (120_000, 1_000), (7_200_000, 60_000), (172_800_000, 3_600_000))
"""Up to which length `format_milliseconds` has which precision."""


def describe_move(floating: FloatingView) -> str:
    """Describe the last move of an address, such as `web → pi3 after 148 ms: pi1 fell silent`. If no move is known, say that
    nobody holds it."""
    move = floating.last_move
    if move is None:
        return f"{floating.name}: on no Pi"
    after = ""
    if move.previous and (gap_ms := measure_move_ms(move)):
        is_short = gap_ms < LONG_OUTAGE_MS
        after = f" after {math.ceil(gap_ms)} ms" if is_short else f" after {math.ceil(gap_ms / 100) / 10:.1f} s"
    return f"{floating.name} → {move.holder}{after}: {describe_cause(move)}"


def describe_cause(move: MoveView) -> str:
    """Say why the address moved. A cause that this version does not know is shown as received."""
    template = _CAUSES.get(move.cause)
    return (
        move.cause if template is None else template.format(previous=move.previous or "the previous Pi", holder=move.holder)
    )


def measure_move_ms(move: MoveView) -> float | None:
    """Return how long the move took, from the previous holder's last sign until the new one answered.

    Return None if that time is not the whole gap. The new holder cannot time how long services took to stop, nor how long
    a holder was cut off before it gave up.
    """
    if move.start_ms is None or not move.outage_ms:
        return None
    is_whole = move.cause == Cause.SILENCE.value or (move.cause in HANDOVER_CAUSES and not move.start_ms)
    return move.outage_ms + move.start_ms if is_whole else None


def measure_gap_ms(floating: FloatingView) -> float | None:
    """Return the time of the address's last move, as `measure_move_ms` does. A silence of much less than a lease is not
    believed: it counts from a rival's failed claim."""
    move = floating.last_move
    if move is None or (move.cause == Cause.SILENCE.value and move.outage_ms <= floating.lease_ms / 2):
        return None
    return measure_move_ms(move)


def format_outage(outage_ms: float) -> str:
    """Format an outage as `format_milliseconds` does, but rounded up."""
    step_ms = next((step_ms for limit_ms, step_ms in PRECISIONS_MS if outage_ms < limit_ms), 86_400_000)
    return format_milliseconds(math.ceil(round(outage_ms / step_ms, 6)) * step_ms)


def format_gap(gap_ms: float) -> str:
    """Format a gap for a headline, rounded up: `4.2 ms`, `0.14 s`, `4.9 s`, `31 s`."""
    return f"{math.ceil(gap_ms / 10) / 100:.2f} s" if 10 <= gap_ms <= 990 else format_outage(gap_ms)


def describe_move_time(move: MoveView) -> str:
    """Return a phrase such as ` in 24 s` for how long clients had no answer, with the start of the services.

    If that is unknown, as for a planned move, it gives only the start of the services, or nothing.
    """
    if gap_ms := measure_move_ms(move):
        return f" in {format_outage(gap_ms)}"
    return f", started in {format_outage(move.start_ms)}" if move.start_ms else ""
