"""The lamps of the boards in CSS: each blink pattern becomes an animation with the same rhythm."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate

from picluster.lights.state_colours import Light, Pattern

UNLIT = 0.12
"""The opacity of a lamp that is off, so that it stays visible."""


def lamp_kind(light: Light) -> str:
    """The classes of a lamp that shows this."""
    return f"lamp {light.colour.value} {light.pattern.name.lower()}" if light.colour else "lamp dark"


def lamp_styles() -> str:
    """The CSS rules for all patterns."""
    return "".join(_blinking(pattern) for pattern in Pattern if pattern.blinks)


def _blinking(pattern: Pattern) -> str:
    name = pattern.name.lower()
    steps = "".join(f"{share:.4g}%{{opacity:{1 if lit else UNLIT}}}" for share, lit in _changes(pattern))
    rule = f".lamp.{name}::before{{animation:{name} {pattern.period_ms}ms step-end infinite}}"
    return f"@keyframes {name}{{{steps}}}\n{rule}\n"


def _changes(pattern: Pattern) -> Iterator[tuple[float, bool]]:
    """When it changes, in percent of its period, and whether it is lit from then on."""
    starts_ms = (0, *accumulate(pattern.value[:-1]))
    for phase, start_ms in enumerate(starts_ms):
        yield 100 * start_ms / pattern.period_ms, phase % 2 == 0
