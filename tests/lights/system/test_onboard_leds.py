"""A Pi's own LEDs, on a directory that looks like the kernel's."""

from __future__ import annotations

from pathlib import Path

import pytest

from picluster.errors import PinError
from picluster.lights.boards import Colour
from picluster.lights.system.onboard import OnboardLeds, find_onboard_leds, restore_onboard_leds

RED, GREEN = frozenset({Colour.RED}), frozenset({Colour.GREEN})
TRIGGERS = "none rc-feedback kbd-scrolllock timer heartbeat mmc0 default-on input panic"


class Kernel:
    """Its directory of LEDs, and a run directory beside it."""

    def __init__(self, place: Path) -> None:
        self.leds, self.run_dir = place / "leds", place / "run"
        self.run_dir.mkdir()

    def add(self, name: str, trigger: str, brightness: str = "0") -> None:
        (self.leds / name).mkdir(parents=True)
        (self.leds / name / "trigger").write_text(TRIGGERS.replace(trigger, f"[{trigger}]"))
        (self.leds / name / "brightness").write_text(f"{brightness}\n")

    def state(self, name: str) -> tuple[str, str]:
        """What was written last: trigger and brightness."""
        return (self.leds / name / "trigger").read_text(), (self.leds / name / "brightness").read_text()


@pytest.fixture
def kernel(tmp_path: Path) -> Kernel:
    kernel = Kernel(tmp_path)
    kernel.add("ACT", "mmc0")
    kernel.add("PWR", "default-on", "255")
    kernel.add("mmc0::", "mmc0")
    return kernel


def test_they_are_taken_shown_and_given_back(kernel: Kernel) -> None:
    lamp = OnboardLeds(kernel.run_dir, kernel.leds)
    assert lamp.colours == (RED | GREEN,)
    lamp.show([GREEN])
    assert (kernel.state("ACT"), kernel.state("PWR")) == (("none", "1"), ("none", "0"))
    lamp.show([RED])
    assert (kernel.state("ACT"), kernel.state("PWR")) == (("none", "0"), ("none", "1"))
    lamp.close()
    assert (kernel.state("ACT"), kernel.state("PWR")) == (("mmc0", "0"), ("default-on", "255"))
    assert list(kernel.run_dir.iterdir()) == []


def test_after_a_crash_the_next_one_knows_what_to_give_back(kernel: Kernel) -> None:
    OnboardLeds(kernel.run_dir, kernel.leds).show([GREEN])
    OnboardLeds(kernel.run_dir, kernel.leds).close()
    assert kernel.state("ACT") == ("mmc0", "0")


def test_whoever_cleans_up_after_a_crash_can_give_them_back_too(kernel: Kernel) -> None:
    OnboardLeds(kernel.run_dir, kernel.leds).show([GREEN])
    for _ in range(2):
        restore_onboard_leds(kernel.run_dir, kernel.leds)
    assert kernel.state("PWR") == ("default-on", "255")


def test_a_board_with_one_of_them_has_a_lamp_of_one_colour(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path)
    kernel.add("led0", "mmc0")
    lamp = OnboardLeds(kernel.run_dir, kernel.leds)
    assert lamp.colours == (GREEN,)
    lamp.close()
    assert kernel.state("led0") == ("mmc0", "0")


def test_a_machine_that_is_no_pi_has_none(tmp_path: Path) -> None:
    kernel = Kernel(tmp_path)
    kernel.add("input3::capslock", "none")
    assert find_onboard_leds(kernel.leds) == {}
    with pytest.raises(PinError, match="no Raspberry Pi onboard LEDs"):
        OnboardLeds(kernel.run_dir, kernel.leds)


def test_where_one_cannot_be_switched_the_other_is_given_back(kernel: Kernel) -> None:
    OnboardLeds(kernel.run_dir, kernel.leds)
    (kernel.leds / "PWR" / "trigger").unlink()
    (kernel.leds / "PWR" / "trigger").mkdir()
    with pytest.raises(PinError, match="PWR/trigger"):
        OnboardLeds(kernel.run_dir, kernel.leds)
    assert kernel.state("ACT") == ("mmc0", "0")
