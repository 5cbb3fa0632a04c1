"""docs/guides/lights.md agrees with the code on pins and the button."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.lights.button import STAGES
from picluster.lights.commands.picture import PHYSICAL
from picluster.lights.state_colours import IDENTIFYING, LIGHTS, LOST, NO_AGENT, SERVICE_DOWN

PAGE = (Path(__file__).parents[2] / "docs/guides/lights.md").read_text(encoding="utf-8")


def test_every_pin_that_is_named_with_its_place_has_that_place() -> None:
    named = re.findall(r"GPIO (\d+) \(pin (\d+)\)", PAGE)
    assert len(named) >= 8
    assert all(PHYSICAL[int(number)] == int(place) for number, place in named)


def test_the_times_of_the_button() -> None:
    standby, shutdown, ignored = (stage.length_label.removeprefix("under ") for stage in STAGES[:3])
    sentences = f"for {standby} to begin or end standby, and for {shutdown} to shut down. After {ignored} it"
    assert sentences in " ".join(PAGE.split())


def test_the_command_that_the_page_names_explains_every_state(capsys: pytest.CaptureFixture[str]) -> None:
    assert "`picluster lights` lists" in PAGE
    assert main(["lights"]) == 0
    printed = capsys.readouterr().out
    lights = (*LIGHTS.values(), SERVICE_DOWN, IDENTIFYING, NO_AGENT, LOST)
    assert [light for light in lights if light.reason not in printed] == []
