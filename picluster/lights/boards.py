"""The boards with lamps that an inventory may name, and their pins.

Pins are BCM numbers, as on every pinout drawing of the 40-pin header; 0 to 27 are on it. The pins of ready-made boards are
fixed by their makers and agree with gpiozero's classes of the same boards (`gpiozero/boards.py`; a test compares them),
those of Blinkt! with Pimoroni's own library.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import field
from typing import TypeAlias

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node

HIGHEST_PIN = 27
"""Highest BCM number on the 40-pin header."""
MOST_PIXELS = 100
"""The largest number of nodes in a cluster."""
LEDS_PART = "LEDs"
FALLBACK_PART = "built-in LEDs"
"""They stand in while wired LEDs do not work."""
BUTTON_PART = "button"
"""The names under which the companion reports these."""


class Colour(enum.Enum):
    """The colours that a lamp can have."""

    RED = "red"
    AMBER = "amber"
    GREEN = "green"
    BLUE = "blue"


COLOURS = tuple(colour.value for colour in Colour)

Lamp: TypeAlias = Mapping[Colour, int]
"""LEDs that show one node together: BCM numbers by colour."""


@frozen_dataclass
class Strip:
    """Pixels in a row that share two wires: APA102, also sold as DotStar."""

    data: int
    clock: int
    pixels: int


class Pins(enum.Enum):
    """How an inventory writes the pins of a board."""

    FIXED = "not needed"
    COLOURS = "{ green = 17, red = 27 }"
    RGB = "{ red = 17, green = 27, blue = 22 }"
    ROW = "[17, 27, 22]"
    STRIP = "{ data = 23, clock = 24 }"


@frozen_dataclass
class Board:
    """One kind of board."""

    title: str
    """The product's name."""
    lamps: tuple[Lamp, ...] = field(default=(), hash=False)
    """The lamps from one end to the other; empty where the inventory names their pins."""
    strip: Strip | None = None
    button: int | None = None
    """BCM number of its first button."""
    pins: Pins = Pins.FIXED


def _make_red_green_lamps(*pins: tuple[int, int]) -> tuple[Lamp, ...]:
    return tuple({Colour.RED: red, Colour.GREEN: green} for red, green in pins)


def _make_single_colour_lamps(colour: Colour, *pins: int) -> tuple[Lamp, ...]:
    return tuple({colour: pin} for pin in pins)


ONBOARD = "onboard"
NO_BOARD = "none"
BOARDS: Mapping[str, Board] = {
    ONBOARD: Board("The Pi's own LEDs, ACT and PWR"),
    NO_BOARD: Board("No LEDs: the Pi's own LEDs keep their usual function"),
    "leds": Board("Discrete LEDs, one resistor each", pins=Pins.COLOURS),
    "rgb": Board("An RGB LED, with three resistors", pins=Pins.RGB),
    "bar": Board("LEDs of one colour in a row, one resistor each", pins=Pins.ROW),
    "apa102": Board("A strip of APA102 pixels (DotStar)", pins=Pins.STRIP),
    "traffic-light": Board("Low Voltage Labs PI-TRAFFIC", ({Colour.RED: 9, Colour.AMBER: 10, Colour.GREEN: 11},)),
    "traffic-hat": Board("Pi Supply Traffic HAT", ({Colour.RED: 24, Colour.AMBER: 23, Colour.GREEN: 22},), button=25),
    "traffic-phat": Board("Pi Supply Traffic pHAT", ({Colour.RED: 25, Colour.AMBER: 24, Colour.GREEN: 23},)),
    "status-zero": Board("The Pi Hut STATUS Zero", _make_red_green_lamps((4, 17), (27, 22), (10, 9))),
    "status-board": Board(
        "The Pi Hut STATUS", _make_red_green_lamps((4, 17), (27, 22), (10, 9), (11, 5), (6, 13)), button=14
    ),
    "pi-liter": Board("Ciseco Pi-LITEr", _make_single_colour_lamps(Colour.RED, 4, 17, 27, 18, 22, 23, 24, 25)),
    "blinkt": Board("Pimoroni Blinkt!", strip=Strip(data=23, clock=24, pixels=8)),
}
"""The values that `lights.board` of a node may have."""


@frozen_dataclass
class Wiring:
    """The complete wiring of a node, including the fixed pins of ready-made boards."""

    board: str = ONBOARD
    """One of `BOARDS`."""
    lamps: tuple[Lamp, ...] = field(default=(), hash=False)
    strip: Strip | None = None
    common_anode: bool = False
    """Whether the LEDs are connected to 3.3 V, so that a low pin lights them."""
    panel: bool = False
    """Whether it shows every node of the stack, not only its own."""
    button: int | None = None
    """BCM number of a push button to ground."""

    @property
    def has_wired_leds(self) -> bool:
        return bool(self.lamps or self.strip)

    @property
    def wired_parts(self) -> tuple[str, ...]:
        """The parts of the companion that use GPIO pins."""
        is_wired = {LEDS_PART: self.has_wired_leds, BUTTON_PART: self.button is not None}
        return tuple(part for part in is_wired if is_wired[part])

    @property
    def needs_pins(self) -> bool:
        """Whether any lamp, strip or button is wired to the GPIO pins."""
        return bool(self.wired_parts)


def wiring_of(node: Node) -> Wiring:
    """Return the wiring of the node's lamps and button. The default is the Pi's two onboard LEDs."""
    return node.setting(Wiring) or Wiring()
