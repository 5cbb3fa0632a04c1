"""The drawn header is a Raspberry Pi's, as gpiozero knows it."""

from __future__ import annotations

from gpiozero.pins.mock import MockFactory

from picluster.lights.boards import Colour, Wiring
from picluster.lights.commands.picture import GROUNDS, PHYSICAL, POWER, draw_pin_header, wires_of


def test_every_pin_is_where_the_boards_have_it() -> None:
    header = MockFactory().board_info.headers["J8"]
    names = {number: pin.name for number, pin in header.pins.items()}
    assert {int(name[4:]): number for number, name in names.items() if name.startswith("GPIO")} == PHYSICAL
    assert [number for number, name in names.items() if name == "GND"] == list(GROUNDS)
    assert {number: f"{name[0]}V" for number, name in names.items() if name in {"3V3", "5V"}} == POWER


def test_what_is_wired_is_drawn_at_its_place_and_listed() -> None:
    wiring = Wiring("leds", ({Colour.GREEN: 17, Colour.RED: 27},), button=3)
    assert draw_pin_header(wiring) == [
        "  2  4  6  8 10 12 14 16 18 20 22 24 26 28 30 32 34 36 38 40",
        " 5V 5V  –  ·  ·  ·  –  ·  ·  –  ·  ·  ·  ·  –  ·  –  ·  ·  ·",
        " 3V  ·  B  ·  –  g  r  · 3V  ·  ·  ·  –  ·  ·  ·  ·  ·  ·  –",
        "  1  3  5  7  9 11 13 15 17 19 21 23 25 27 29 31 33 35 37 39",
    ]
    assert [str(wire) for wire in wires_of(wiring)] == [
        "g  green    GPIO 17  pin 11",
        "r  red      GPIO 27  pin 13",
        "B  button   GPIO 3   pin 5",
    ]
    assert draw_pin_header(Wiring()) == []
