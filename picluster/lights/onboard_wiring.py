"""How the built-in LEDs of each Raspberry Pi are wired, and what follows from that for their `brightness`.

The device tree says whether an LED is active low, and the kernel applies that flag. But the flag need not match the wiring:
a Pi 5 ships with it reversed for ACT, so that the LED is lit while the card is idle (github.com/raspberrypi/linux, issue
6783). And owners reverse it with `dtparam=pwr_led_activelow=off` to switch an LED off (raspberrypi/firmware, issue 1742).
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.lights.boards import Colour


@frozen_dataclass
class LedLine:
    """The GPIO line of an LED."""

    number: int
    active_low: bool


@frozen_dataclass
class OnboardLed:
    """A built-in LED as it was found, before picluster took it over."""

    line: LedLine | None
    """As the device tree declares it; None if it does not."""
    trigger: str
    is_bright: bool
    """Whether `brightness` was above 0."""
    lacks_trigger: bool = False
    """Whether the kernel lacks the trigger that the device tree asks for, which leaves the LED dark."""


PI_5 = "brcm,bcm2712"
WIRINGS: Mapping[str, Mapping[Colour, LedLine]] = {
    PI_5: {Colour.GREEN: LedLine(9, False), Colour.RED: LedLine(44, True)},
    "raspberrypi,4-model-b": {Colour.GREEN: LedLine(42, False), Colour.RED: LedLine(2, True)},
    "raspberrypi,4-compute-module": {Colour.GREEN: LedLine(42, False), Colour.RED: LedLine(2, True)},
    "raspberrypi,3-model-b-plus": {Colour.GREEN: LedLine(29, False), Colour.RED: LedLine(2, True)},
    "raspberrypi,3-model-b": {Colour.GREEN: LedLine(0, False), Colour.RED: LedLine(7, False)},
    "raspberrypi,3-compute-module": {Colour.GREEN: LedLine(0, False)},
    "raspberrypi,model-zero-2-w": {Colour.GREEN: LedLine(29, True)},
}
"""The true wiring, by an entry of the device tree's `compatible`. On other boards, and for an LED that was moved to another
line, the device tree is trusted."""
STEADY_TRIGGERS = ("none", "default-on")


def choose_onboard_leds(compatible: Collection[str], leds: Mapping[Colour, OnboardLed]) -> dict[Colour, bool]:
    """Return the LEDs that may show the node's state, each with whether brightness 0 lights it.

    An LED that is steadily dark was switched off by the owner, and is left out.
    """
    wiring = next((WIRINGS[name] for name in compatible if name in WIRINGS), {})
    inverted = {colour: _is_inverted(led.line, wiring.get(colour)) for colour, led in leds.items()}
    switched_off = {
        colour
        for colour, led in leds.items()
        if led.trigger in STEADY_TRIGGERS and led.is_bright == inverted[colour] and not led.lacks_trigger
    }
    if PI_5 in compatible and Colour.GREEN in leds and Colour.GREEN not in switched_off:
        switched_off.clear()  # both colours are one lamp there, whose red is dark by default
    return {colour: inverted[colour] for colour in leds if colour not in switched_off}


def _is_inverted(declared: LedLine | None, wired: LedLine | None) -> bool:
    if declared is None or wired is None:
        return False
    return declared.number == wired.number and declared.active_low != wired.active_low
