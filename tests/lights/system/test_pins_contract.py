"""What the lamps expect of pins, asked of gpiozero's mock pins, and of real ones where this runs on a Raspberry Pi.

Real pins are only driven where somebody says which one is free, since a wire to ground on it would be a short circuit:

    PICLUSTER_FREE_PIN=17 python -m pytest tests/lights/system/test_pins_contract.py
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from gpiozero.pins.mock import MockFactory

from picluster.lights.boards import Colour
from picluster.lights.system.pins import SingleLeds, open_pins

if TYPE_CHECKING:
    from gpiozero.pins import Factory

FREE_PIN = os.environ.get("PICLUSTER_FREE_PIN")
GREEN, DARK = frozenset({Colour.GREEN}), frozenset[Colour]()
PIN = int(FREE_PIN or 17)


@pytest.fixture(params=["mock", "real"])
def pins(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Factory]:
    if request.param == "mock":
        factory = MockFactory()
    elif FREE_PIN is None:
        pytest.skip("drives a pin: on a Raspberry Pi, name a free one in PICLUSTER_FREE_PIN")
    else:
        monkeypatch.chdir(tmp_path)  # lgpio changes it
        factory = open_pins(tmp_path)
    yield factory
    factory.close()


def test_an_led_has_the_level_that_it_was_told(pins: Factory) -> None:
    lamps = SingleLeds([{Colour.GREEN: PIN}], pins)
    levels = []
    for lit in (GREEN, DARK, GREEN):
        lamps.show([lit])
        levels.append(bool(pins.pin(PIN).state))
    lamps.close()
    assert levels == [True, False, True]
    assert pins.pin(PIN).function == "input"


def test_a_common_anode_turns_the_level_round(pins: Factory) -> None:
    lamps = SingleLeds([{Colour.GREEN: PIN}], pins, common_anode=True)
    lamps.show([GREEN])
    assert not pins.pin(PIN).state
    lamps.show([DARK])
    assert pins.pin(PIN).state
    lamps.close()
