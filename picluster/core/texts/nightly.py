"""The sentence about the last nightly run."""

from __future__ import annotations

from picluster.core.model.nightly import STOPPED_S, NightResult
from picluster.core.texts.amounts import format_duration

ENDINGS: dict[int, str] = {NightResult.COMPLETE: "was complete", NightResult.HELD_BACK: "was held back"}


def describe_last_run(age_s: float, result: int) -> str:
    age = format_duration(max(0.0, age_s))
    if age_s > STOPPED_S:
        return f"! nightly runs have stopped; the last was {age} ago"
    sign = "✓" if result == NightResult.COMPLETE else "!"
    return f"{sign} the nightly run {age} ago {ENDINGS.get(result, 'had a failure')}"
