"""The keys `nodes.NAME.lights`: lamps and a button, with the pins that they are wired to."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value
from picluster.lights.boards import (
    BOARDS,
    COLOURS,
    HIGHEST_PIN,
    MOST_PIXELS,
    ONBOARD,
    Board,
    Colour,
    Lamp,
    Pins,
    Strip,
    Wiring,
)

CATHODE = "cathode"
ANODE = "anode"
RGB = (Colour.RED, Colour.GREEN, Colour.BLUE)
DEFAULT_PIXELS = 8


def read_lights(section: Table) -> Wiring:
    """Read a node's key `lights` as its wiring. Without that key, its two onboard LEDs are its lamps."""
    lights = section.find_section("lights")
    if lights is None:
        return Wiring()
    name = lights.read_choice("board", tuple(BOARDS), "leds") if "board" in lights else ONBOARD
    board = BOARDS[name]
    lamps = _read_lamps(lights, name, board)
    strip = _read_strip(lights, board)
    anode = lights.read_choice("common", (CATHODE, ANODE), CATHODE) == ANODE
    if "common" in lights and board.pins not in (Pins.COLOURS, Pins.RGB, Pins.ROW):
        lights.add("common", f"{board.title}: common does not apply", "Remove common")
    button = lights.read_integer("button", 0, HIGHEST_PIN, board.button or 0) if "button" in lights else board.button
    _check_pins_distinct(lights, lamps, strip, button)
    return Wiring(name, lamps, strip, anode, lights.read_flag("panel", default=False), button)


def _read_lamps(lights: Table, name: str, board: Board) -> tuple[Lamp, ...]:
    """Return the lamps with their pins, which the board fixes or the inventory names, and report mistakes."""
    if board.pins is Pins.FIXED:
        if "pins" in lights:
            fixed = "has fixed pins" if board.lamps or board.strip else "has no configurable pins"
            lights.add(
                "pins", f"{quote_value(name)} {fixed}", 'Remove pins, or choose another board, such as board = "leds"'
            )
        return board.lamps
    if "pins" not in lights:
        lights.report_missing("pins", board.pins.value)
        return ()
    if board.pins is Pins.ROW:
        return tuple({Colour.GREEN: pin} for pin in lights.read_integers("pins", 0, HIGHEST_PIN, board.pins.value))
    return () if board.pins is Pins.STRIP else (_read_colours(lights, board),)


def _read_colours(lights: Table, board: Board) -> Lamp:
    """Read `pins` as one lamp with a pin for each colour, and report unknown or missing colours."""
    pins = lights.read_integer_table("pins", 0, HIGHEST_PIN, f"{board.pins.value}, with BCM numbers")
    valid_pins = {colour: pin for colour, pin in pins.items() if colour in COLOURS}
    for colour in pins.keys() - valid_pins.keys():
        lights.add(
            "pins", f"{quote_value(colour)} is not a colour that picluster shows", f"Use one of: {', '.join(COLOURS)}"
        )
    lamp = {Colour(colour): pin for colour, pin in valid_pins.items()}
    if board.pins is Pins.RGB and lamp and set(lamp) != set(RGB):
        lights.add("pins", "an RGB LED has three colours", f"Set pins = {board.pins.value}")
    return lamp


def _read_strip(lights: Table, board: Board) -> Strip | None:
    """Return the pixel strip that the inventory describes or the board has built in, or None, and report mistakes."""
    if board.pins is not Pins.STRIP:
        if "pixels" in lights:
            lights.add("pixels", f"{board.title}: pixels does not apply", "Remove pixels")
        return board.strip
    pixels = lights.read_integer("pixels", 1, MOST_PIXELS, DEFAULT_PIXELS)
    pins = lights.read_integer_table("pins", 0, HIGHEST_PIN, f"{board.pins.value}, with BCM numbers")
    if "pins" in lights and set(pins) != {"data", "clock"}:
        lights.add("pins", "a strip has two wires", f"Set pins = {board.pins.value}")
        return None
    return Strip(pins["data"], pins["clock"], pixels) if pins else None


def _check_pins_distinct(lights: Table, lamps: Iterable[Lamp], strip: Strip | None, button: int | None) -> None:
    """Add a mistake to `lights` for each GPIO pin that the lamps, the strip and the button name twice."""
    wires = [(pin, colour.value, "pins") for lamp in lamps for colour, pin in lamp.items()]
    wires += [(strip.data, "data", "pins"), (strip.clock, "clock", "pins")] if strip else []
    wires += [(button, "the button", "button")] if button is not None else []
    wire_by_pin: dict[int, str] = {}
    for pin, wire, key in wires:
        if pin in wire_by_pin:
            lights.add(key, f"GPIO {pin} is assigned to both {wire_by_pin[pin]} and {wire}", "Give each its own pin")
        wire_by_pin.setdefault(pin, wire)


PART = Section(
    keys={"nodes.*": ("lights",), "nodes.*.lights": ("board", "pins", "pixels", "common", "panel", "button")},
    kind=Wiring,
    exported="wiring",
    read_node=read_lights,
)
