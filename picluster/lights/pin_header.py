"""Draws the 40-pin header of a Raspberry Pi with the wires of a node.

The view is from above, with the card's end at the left: the even pins are the row along the board's edge.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.lights.boards import Wiring

PHYSICAL: Mapping[int, int] = {
    2: 3,
    3: 5,
    4: 7,
    14: 8,
    15: 10,
    17: 11,
    18: 12,
    27: 13,
    22: 15,
    23: 16,
    24: 18,
    10: 19,
    9: 21,
    25: 22,
    11: 23,
    8: 24,
    7: 26,
    0: 27,
    1: 28,
    5: 29,
    6: 31,
    12: 32,
    13: 33,
    19: 35,
    16: 36,
    26: 37,
    20: 38,
    21: 40,
}
"""The pin's place on the header by its BCM number."""
GROUNDS = (6, 9, 14, 20, 25, 30, 34, 39)
POWER: Mapping[int, str] = {1: "3V", 17: "3V", 2: "5V", 4: "5V"}
FREE = "·"
GROUND = "–"


@frozen_dataclass
class Wire:
    """One pin that is in use."""

    mark: str
    """The wire's label in the drawing: `r2` is the red of the second lamp."""
    purpose: str
    pin: int
    """BCM number."""

    def __str__(self) -> str:
        return f"{self.mark:<3}{self.purpose:<9}GPIO {self.pin:<3} pin {PHYSICAL[self.pin]}"


def wires_of(wiring: Wiring) -> Iterator[Wire]:
    """Yield a wire for each GPIO pin in use: those of the lamps, the strip and the button."""
    for number, lamp in enumerate(wiring.lamps, 1):
        for colour, pin in lamp.items():
            mark = colour.value[0] + (str(number) if len(wiring.lamps) > 1 else "")
            yield Wire(mark, f"{colour.value} {number}" if len(wiring.lamps) > 1 else colour.value, pin)
    if wiring.strip:
        yield Wire("D", "data", wiring.strip.data)
        yield Wire("C", "clock", wiring.strip.clock)
    if wiring.button is not None:
        yield Wire("B", "button", wiring.button)


def draw_pin_header(wiring: Wiring) -> list[str]:
    """Draw the 40-pin header with the wired pins marked, in four lines, or return no lines if nothing is wired."""
    marks = {PHYSICAL[wire.pin]: wire.mark for wire in wires_of(wiring)}
    if not marks:
        return []
    marks = {pin: marks.get(pin) or POWER.get(pin) or (GROUND if pin in GROUNDS else FREE) for pin in range(1, 41)}
    edge = range(2, 41, 2)
    inner = range(1, 41, 2)
    rows = (
        [str(pin) for pin in edge],
        [marks[pin] for pin in edge],
        [marks[pin] for pin in inner],
        [str(pin) for pin in inner],
    )
    return ["".join(f"{cell:>3}" for cell in row) for row in rows]
