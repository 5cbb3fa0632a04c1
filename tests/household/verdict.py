"""The text that ends a soak."""

from __future__ import annotations

from collections.abc import Sequence

from tests.household.growth import ALLOWED, growth_of
from tests.household.history import History
from tests.household.judge import Violation


def format_note(at_s: float, text: str) -> str:
    return f"{at_s:7.1f} s  {text}"


def timeline(history: History, violations: Sequence[Violation]) -> str:
    """All that happened, with each violation at its time."""
    notes = [*history.notes, *((violation.at_s, f"✗ {violation.rule}: {violation.text}") for violation in violations)]
    return "\n".join(format_note(*note) for note in sorted(notes))


def summary(history: History, violations: Sequence[Violation], seed: int) -> str:
    lines = []
    for service in history.may_lose_s:
        confirmed = {write.number for write in history.writes if write.service == service}
        lost = len(confirmed - history.stored[service]) if service in history.stored else "unknown how many"
        lines.append(f"{service}: {len(confirmed)} records confirmed, {lost} lost")
    for unit in ALLOWED if history.amounts else ():
        most = max(growth_of(amounts) for (_, _, counted), amounts in history.amounts.items() if counted == unit)
        lines.append(f"{unit}: none grew by more than {max(0, most)}")
    lines += [format_note(violation.at_s, f"✗ {violation.rule}: {violation.text}") for violation in violations]
    rounds = max(len(history.recoveries) - 1, 0)
    outcome = f"✗ seed {seed}: violations: {len(violations)}" if violations else f"✓ seed {seed}: all promises were kept"
    return "\n".join([*lines, f"{outcome}; rounds played: {rounds}"])
