"""Drives LEDs and pixels at the pins of the header, with gpiozero.

`picluster.lights` decides what they show, and `picluster.lights.worker.leds` when.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from gpiozero import OutputDevice
from gpiozero.pins import Factory

from picluster.errors import PinError
from picluster.lights.boards import Colour, Lamp, Strip
from picluster.lights.system.chip import explain_pin_failure, find_header

Colours = frozenset[Colour]
BRIGHTNESS = 4
"""The brightness of pixels, out of 31: visible across a room without dazzling."""
MIXTURES = {Colour.RED: (255, 0, 0), Colour.AMBER: (255, 96, 0), Colour.GREEN: (0, 255, 0), Colour.BLUE: (0, 0, 255)}
"""Red, green and blue values of a pixel."""


def open_pins(run_dir: Path) -> Factory:
    """Open the header's GPIO chip, and return gpiozero's pin factory for it. Raises PinError if the pins cannot be used.

    lgpio makes a pipe in its working directory. That is `run_dir`, which becomes the working directory of the whole process.
    """
    number = find_header()
    os.environ["LG_WD"] = str(run_dir)
    try:
        from gpiozero.pins.lgpio import LGPIOFactory  # noqa: PLC0415  the import starts threads and pipes

        return LGPIOFactory(chip=number)
    except ImportError as error:
        raise PinError("the GPIO library lgpio is missing: apt install python3-lgpio") from error
    except Exception as error:  # lgpio's errors have no common class
        raise PinError(f"the pins of gpiochip{number} cannot be used: {error}") from error


def _claim_output(pin: int, factory: Factory, *, active_high: bool = True) -> OutputDevice:
    """Raises PinError."""
    try:
        return OutputDevice(pin, active_high=active_high, pin_factory=factory)
    except Exception as error:  # lgpio's errors have no common class
        raise PinError(explain_pin_failure(pin, error)) from error


class SingleLeds:
    """Lamps with one pin for each colour."""

    def __init__(self, lamps: Sequence[Lamp], factory: Factory, *, common_anode: bool = False) -> None:
        self.colours = tuple(Colours(lamp) for lamp in lamps)
        with ExitStack() as undo:
            self._leds = [
                {
                    colour: undo.enter_context(_claim_output(pin, factory, active_high=not common_anode))
                    for colour, pin in lamp.items()
                }
                for lamp in lamps
            ]
            self._off = undo.pop_all()

    def show(self, lit: Sequence[Colours]) -> None:
        """Light exactly these colours of each lamp."""
        for leds, colours in zip(self._leds, lit, strict=True):
            for colour, led in leds.items():
                led.value = colour in colours

    def close(self) -> None:
        """Switch all LEDs off, and make the pins inputs again."""
        self._off.close()


class Pixels:
    """A strip of APA102 pixels; each is a lamp with all colours.

    The protocol has its own clock line, so any two pins work at any speed.
    """

    def __init__(self, strip: Strip, factory: Factory) -> None:
        self.colours = (Colours(Colour),) * strip.pixels
        with ExitStack() as undo:
            self._data = undo.enter_context(_claim_output(strip.data, factory))
            self._clock = undo.enter_context(_claim_output(strip.clock, factory))
            self._wires = undo.pop_all()

    def show(self, lit: Sequence[Colours]) -> None:
        """Send each pixel its colours, bit by bit over the data and clock pins."""
        data = self._data.pin
        clock = self._clock.pin
        level = None
        for bit in encode_apa102_frame(lit):
            if bit != level:
                data.state = bit
                level = bit
            clock.state = True
            clock.state = False

    def close(self) -> None:
        """Switch all pixels off, since they keep their last colour, and release the pins."""
        self.show([Colours()] * len(self.colours))
        self._wires.close()


def encode_apa102_frame(lit: Sequence[Colours]) -> Iterator[bool]:
    """Yield the bits that set the pixels of an APA102 strip to these colours.

    The data sheet asks for 32 zeros; for each pixel three ones, its brightness in 5 bits, blue, green, red; then zeros that
    clock the last bits to the end, since every pixel delays the data by half a clock.
    """
    words = [0]
    for colours in lit:
        red, green, blue = (max((MIXTURES[colour][part] for colour in colours), default=0) for part in range(3))
        words.append(0b111 << 29 | BRIGHTNESS << 24 | blue << 16 | green << 8 | red)
    for word in words:
        yield from (bool(word >> shift & 1) for shift in range(31, -1, -1))
    yield from [False] * (32 + (len(lit) + 1) // 2)
