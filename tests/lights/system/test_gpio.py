"""LEDs and pixels on gpiozero's mock pins, and the header's chip among others."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from gpiozero.pins.mock import MockFactory, MockPin

from picluster.errors import PinError
from picluster.lights.boards import BOARDS, Colour, Strip
from picluster.lights.system import chip
from picluster.lights.system.pins import BRIGHTNESS, Pixels, SingleLeds, encode_apa102_frame

RED, AMBER, GREEN, BLUE = (frozenset({colour}) for colour in Colour)
DARK: frozenset[Colour] = frozenset()
TRAFFIC = BOARDS["traffic-light"].lamps


@pytest.fixture
def pins() -> Iterator[MockFactory]:
    factory = MockFactory()
    yield factory
    factory.close()


def passed(factory: MockFactory, pin: int) -> list[bool]:
    """All levels that the pin has had since it is there."""
    return [state.state for state in factory.pin(pin).states]


# ── LEDs ────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_each_colour_has_its_pin_and_only_changes_are_told_to_it(pins: MockFactory) -> None:
    lamps = SingleLeds(TRAFFIC, pins)
    for lit in (GREEN, GREEN, RED | AMBER, DARK, GREEN):
        lamps.show([lit])
    assert passed(pins, 9) == passed(pins, 10) == [False, True, False]
    assert passed(pins, 11) == [False, True, False, True]


def test_with_a_common_anode_a_low_pin_lights(pins: MockFactory) -> None:
    lamps = SingleLeds([{Colour.GREEN: 17}], pins, common_anode=True)
    assert passed(pins, 17)[-1] is True
    lamps.show([GREEN])
    assert passed(pins, 17)[-1] is False


def test_in_the_end_pins_are_inputs_again(pins: MockFactory) -> None:
    lamps = SingleLeds(TRAFFIC, pins)
    assert pins.pin(9).function == "output"
    lamps.close()
    assert pins.pin(9).function == "input"


def test_a_pin_that_is_taken_leaves_the_others_free(pins: MockFactory) -> None:
    taken = SingleLeds([{Colour.GREEN: 11}], pins)
    with pytest.raises(PinError, match=r"GPIO 11 .* in use"):
        SingleLeds(TRAFFIC, pins)
    taken.close()
    SingleLeds(TRAFFIC, pins)


# ── pixels ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


class Receiver(MockPin):
    """The clock's pin, with a pixel behind it: it takes a bit with every rising edge."""

    data: Any
    bits: list[bool]

    def _set_state(self, value: bool) -> None:
        if value and not self.state:
            self.bits.append(bool(self.data.state))
        super()._set_state(value)


@pytest.fixture
def receiver(pins: MockFactory) -> Receiver:
    clock: Receiver = pins.pin(24, pin_class=Receiver)
    clock.data, clock.bits = pins.pin(23), []
    return clock


def pixels_in(bits: Sequence[bool], count: int) -> list[tuple[int, int, int]]:
    """What strip of so many pixels shows after these bits: red, green and blue of each."""
    words = [int("".join("01"[bit] for bit in bits[start : start + 32]), 2) for start in range(0, 32 * (count + 1), 32)]
    assert words[0] == 0
    assert {word >> 24 for word in words[1:]} == {0b11100000 | BRIGHTNESS}
    assert len(bits) >= 32 * (count + 1) + count / 2, "every pixel delays the last bits by half a clock"
    return [(word & 0xFF, word >> 8 & 0xFF, word >> 16 & 0xFF) for word in words[1:]]


def test_pixels_understand_what_they_are_told(pins: MockFactory, receiver: Receiver) -> None:
    strip = Pixels(Strip(23, 24, 4), pins)
    strip.show([GREEN, RED, BLUE, DARK])
    assert pixels_in(receiver.bits, 4) == [(0, 255, 0), (255, 0, 0), (0, 0, 255), (0, 0, 0)]
    receiver.bits.clear()
    strip.close()
    assert pixels_in(receiver.bits, 4) == [(0, 0, 0)] * 4


def test_a_long_strip_is_clocked_to_its_end() -> None:
    assert len(list(encode_apa102_frame([DARK] * 100))) == 32 * 101 + 32 + 50


# ── the chip of the header ──────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("labels", "number"),
    [
        ({0: "pinctrl-bcm2835", 1: "raspberrypi-exp-gpio"}, 0),
        ({0: "pinctrl-bcm2711", 1: "raspberrypi-exp-gpio"}, 0),
        ({0: "gpio-brcmstb@107d508500", 4: "pinctrl-rp1"}, 4),
        ({0: "pinctrl-rp1", 10: "gpio-brcmstb@107d508500", 11: "gpio-brcmstb@107d508520"}, 0),
        ({11: "gpio-brcmstb@107d508500", 12: "gpio-brcmstb@107d508520", 15: "pinctrl-rp1"}, 15),
    ],
    ids=["Pi 3", "Pi 4", "Pi 5 of 2023", "Pi 5 of 2024", "Pi 5 of 2026"],
)
def test_the_header_is_found_by_its_label(labels: dict[int, str], number: int) -> None:
    assert chip.choose_header_chip(labels.items()) == number


def test_a_machine_without_a_header_is_told_so(tmp_path: Path) -> None:
    with pytest.raises(PinError, match="no GPIO chip"):
        chip.find_header(tmp_path)
    with pytest.raises(PinError, match="gpiochip0 is INT34C5:00"):
        chip.choose_header_chip([(0, "INT34C5:00")])
    (tmp_path / "gpiochip0").write_bytes(b"")
    with pytest.raises(PinError, match="cannot read the label"):
        chip.find_header(tmp_path)
