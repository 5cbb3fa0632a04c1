"""What somebody sees who looks at the built-in LEDs of each board, with the settings that owners use to switch them off.

Lines, flags and triggers are those of github.com/raspberrypi/linux, in arch/arm/boot/dts/broadcom or, for bcm2712, in
arch/arm64/boot/dts/broadcom. Each row names its file. The level that lights an LED is the one that its flag declares, except
for ACT on bcm2712, which brightness 0 lights: raspberrypi/linux issue 6783 for the Pi 5, and OpenCCU/OpenCCU pull request
3424 for the Compute Module 5. The settings are from raspberrypi/linux issue 5931 and raspberrypi/firmware issue 1742.
"""

import struct
from dataclasses import dataclass, replace

import pytest

from picluster.lights.boards import Colour
from picluster.lights.system.onboard import OnboardLeds, find_usable_leds

TRIGGERS = ("none", "default-on", "mmc0", "actpwr", "input")
HIGH, LOW = 0, 1
"""GPIO_ACTIVE_HIGH and GPIO_ACTIVE_LOW."""
COLOURS = {"ACT": Colour.GREEN, "PWR": Colour.RED}


@dataclass(frozen=True)
class Led:
    line: int
    flag: int
    trigger: str
    lit_by: int


PI_5 = {"ACT": Led(9, LOW, "mmc0", HIGH), "PWR": Led(44, LOW, "none", LOW)}
PI_4 = {"ACT": Led(42, HIGH, "mmc0", HIGH), "PWR": Led(2, LOW, "default-on", LOW)}
BOARDS = {
    "bcm2710-rpi-3-b.dts": (
        "raspberrypi,3-model-b brcm,bcm2837",
        {"ACT": Led(0, HIGH, "mmc0", HIGH), "PWR": Led(7, HIGH, "input", HIGH)},
    ),
    "bcm2710-rpi-3-b-plus.dts": (
        "raspberrypi,3-model-b-plus brcm,bcm2837",
        {"ACT": Led(29, HIGH, "mmc0", HIGH), "PWR": Led(2, LOW, "default-on", LOW)},
    ),
    "bcm2710-rpi-cm3.dts": ("raspberrypi,3-compute-module brcm,bcm2837", {"ACT": Led(0, HIGH, "mmc0", HIGH)}),
    "bcm2710-rpi-zero-2-w.dts": ("raspberrypi,model-zero-2-w brcm,bcm2837", {"ACT": Led(29, LOW, "actpwr", LOW)}),
    "bcm2711-rpi-4-b.dts": ("raspberrypi,4-model-b brcm,bcm2711", PI_4),
    "bcm2711-rpi-cm4.dts": ("raspberrypi,4-compute-module brcm,bcm2711", PI_4),
    "bcm2712-rpi-5-b.dts": ("raspberrypi,5-model-b brcm,bcm2712", PI_5),
    "bcm2712-rpi-cm5.dtsi": ("raspberrypi,5-compute-module brcm,bcm2712", PI_5),
}


class Board:
    """Its sysfs and device tree after a boot. `changes` are what config.txt does to each LED."""

    def __init__(self, place, source, **changes):
        compatible, shipped = BOARDS[source]
        self.leds = {name: replace(led, **changes.get(name, {})) for name, led in shipped.items()}
        self.paths = (place, place / "leds", place / "tree")
        (place / "tree/leds").mkdir(parents=True)
        (place / "tree/compatible").write_text(compatible.replace(" ", "\0") + "\0")
        (place / "tree/leds/compatible").write_text("gpio-leds\0")
        for name, led in self.leds.items():
            node, folder = place / f"tree/leds/led-{name.lower()}", place / "leds" / name
            node.mkdir()
            (node / "label").write_text(f"{name}\0")
            (node / "gpios").write_bytes(struct.pack(">3I", 7, led.line, led.flag))
            (node / "linux,default-trigger").write_text(f"{led.trigger}\0")
            folder.mkdir(parents=True)
            active = led.trigger if led.trigger in TRIGGERS else "none"
            (folder / "trigger").write_text(" ".join(f"[{word}]" if word == active else word for word in TRIGGERS))
            (folder / "brightness").write_text("255\n" if led.trigger == "default-on" else "0\n")

    def lit(self):
        bright = {name: int((self.paths[1] / name / "brightness").read_text()) > 0 for name in self.leds}
        return {COLOURS[name] for name, led in self.leds.items() if bright[name] == (led.flag == led.lit_by)}

    def expect_to_show(self, *colours):
        """These follow what is shown, and the others stay dark; also after a crash."""
        for _ in range(2):
            lamp = OnboardLeds(*self.paths)
            assert lamp.colours == (frozenset(colours),)
            for shown in ({Colour.GREEN}, set(), {Colour.RED}, {Colour.RED, Colour.GREEN}, set()):
                lamp.show([frozenset(shown)])
                assert self.lit() == shown.intersection(colours)


@pytest.mark.parametrize("source", BOARDS)
def test_what_is_shown_is_lit(source, tmp_path):
    board = Board(tmp_path, source)
    board.expect_to_show(*(COLOURS[name] for name in board.leds))


@pytest.mark.parametrize("flag", [HIGH, LOW])
@pytest.mark.parametrize("source", BOARDS)
def test_a_reversed_flag_changes_nothing(source, flag, tmp_path):
    board = Board(tmp_path, source, ACT={"flag": flag})
    board.expect_to_show(*(COLOURS[name] for name in board.leds))


def test_an_led_that_was_moved_to_the_header_is_wired_as_declared(tmp_path):
    board = Board(tmp_path, "bcm2712-rpi-5-b.dts", ACT={"line": 17, "flag": LOW, "lit_by": LOW})
    board.expect_to_show(Colour.GREEN, Colour.RED)


NONE, ON_REVERSED = {"trigger": "none"}, {"trigger": "default-on", "flag": HIGH}


@pytest.mark.parametrize(
    ("source", "act", "pwr"),
    [
        ("bcm2710-rpi-3-b.dts", NONE, NONE),
        ("bcm2710-rpi-3-b-plus.dts", NONE, ON_REVERSED),
        ("bcm2710-rpi-zero-2-w.dts", NONE, {}),
        ("bcm2711-rpi-4-b.dts", NONE, NONE),
        ("bcm2711-rpi-4-b.dts", NONE, ON_REVERSED),
        ("bcm2711-rpi-cm4.dts", NONE, ON_REVERSED),
        ("bcm2712-rpi-5-b.dts", {"trigger": "none", "flag": HIGH}, {}),
        ("bcm2712-rpi-5-b.dts", {"trigger": "default-on"}, ON_REVERSED),
    ],
)
def test_leds_that_were_switched_off_are_left_alone(source, act, pwr, tmp_path):
    board = Board(tmp_path, source, ACT=act, PWR=pwr)
    assert board.lit() == set()
    assert find_usable_leds(*board.paths) == {}


def test_the_led_that_was_left_on_shows_the_state_alone(tmp_path):
    Board(tmp_path, "bcm2711-rpi-4-b.dts", PWR=ON_REVERSED).expect_to_show(Colour.GREEN)


def test_an_led_whose_trigger_the_kernel_lacks_was_not_switched_off(tmp_path):
    board = Board(tmp_path, "bcm2711-rpi-4-b.dts", ACT={"trigger": "heartbeat"})
    assert Colour.GREEN in find_usable_leds(*board.paths)
