"""The drawn boards: a person who stands before them can say which Pi holds the address, and which is hot."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pytest
from rich.style import Style

from picluster.core.console.canvas import Frame
from picluster.core.console.glyphs import ASCII
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.vitals import PartFailure, Vitals
from picluster.lights.boards import BOARDS, Colour, Wiring
from picluster.lights.commands.picture import draw_boards
from picluster.lights.lamp_glyphs import LAMPS
from tests.dashboard.example import SCENES

HEALTHY = SCENES["healthy"]
TRAFFIC = Wiring("traffic-light", BOARDS["traffic-light"].lamps)
MILLISECOND_NS = 1_000_000


def drawn(snapshot: ClusterSnapshot, wirings: Mapping[str, Wiring], frame: Frame, now_ns: int | None = None) -> list[str]:
    return ["".join(part.text for part in line).rstrip() for line in draw_boards(snapshot, wirings, frame, now_ns)]


def alone(number: int, snapshot: ClusterSnapshot = HEALTHY) -> ClusterSnapshot:
    return replace(snapshot, nodes=snapshot.nodes[number - 1 : number])


def test_a_traffic_light_and_the_own_leds_side_by_side() -> None:
    two = replace(HEALTHY, nodes=HEALTHY.nodes[1:3])
    assert drawn(two, {"pi2": TRAFFIC}, Frame(60)) == [
        " pi2 ────────────────────   pi3 ────────────────────",
        " ○  holds dns               ○  holds web",
        " ○  green, steady           ●  green, steady",
        " ●",
    ]


def test_leds_that_have_failed_are_drawn_dark_with_the_cause() -> None:
    node = replace(HEALTHY.nodes[2], failed_parts=(PartFailure("LEDs", "GPIO 9 is in use"),))
    assert drawn(replace(HEALTHY, nodes=(node,)), {"pi3": TRAFFIC}, Frame(40)) == [
        " pi3 ────────────────────",
        " ○  holds web",
        " ○  LEDs failed: GPIO 9",
        " ○  is in use",
        "    dark",
    ]


def test_it_says_who_is_hot() -> None:
    hot = replace(HEALTHY.nodes[2], vitals=Vitals(temperature_c=88.0))
    assert drawn(replace(HEALTHY, nodes=(hot,)), {"pi3": TRAFFIC}, Frame(40)) == [
        " pi3 ────────────────────",
        " ●  holds web",
        " ○  temperature: 88.0 °C",
        " ○  red, steady",
    ]


def test_what_was_never_heard_is_dark_for_all_that_is_known() -> None:
    assert drawn(alone(1, SCENES["starting"]), {}, Frame(40))[1:] == [" ○  not heard yet", " ○  dark"]


def test_a_panel_shows_the_whole_stack_by_number() -> None:
    panel = Wiring("status-board", BOARDS["status-board"].lamps, panel=True)
    snapshot = SCENES["silent"]
    nodes = (snapshot.nodes[1], snapshot.nodes[0], *snapshot.nodes[2:])
    lines = drawn(replace(snapshot, nodes=nodes), {"pi2": panel}, Frame(40))
    assert lines[:4] == [
        " pi2 ────────────────────────",
        " ○●○○○  holds dns",
        " ●○●●●  shows every node",
        " 12345",
    ]


def test_pixels_are_one_light_each() -> None:
    blinkt = Wiring("blinkt", strip=BOARDS["blinkt"].strip, panel=True)
    assert drawn(alone(2), {"pi2": blinkt}, Frame(40))[1:] == [" ●○○○○○○○  holds dns", " 12345678  shows every node"]
    [_, lamps, *_] = draw_boards(alone(2), {"pi2": blinkt}, Frame(40))
    assert next(part.style for part in lamps if part.text == "●") == Style(color=LAMPS[Colour.GREEN], bold=True)


def test_lamps_blink_as_on_the_board() -> None:
    moments = (0, 150, 300, 450)
    seen = [drawn(alone(1), {"pi1": TRAFFIC}, Frame(40), moment * MILLISECOND_NS)[3] for moment in moments]
    assert seen == [" ●", " ○", " ●", " ○"], "pi1 is ready: two flashes"


@pytest.mark.parametrize("scene", SCENES)
@pytest.mark.parametrize("width", [30, 80, 200])
def test_every_scene_fits_with_every_board_and_in_ascii(scene: str, width: int) -> None:
    snapshot = SCENES[scene]
    wirings = {
        node.name: Wiring(name, board.lamps, board.strip, panel=bool(number % 2))
        for number, (node, (name, board)) in enumerate(zip(snapshot.nodes, BOARDS.items(), strict=False))
    }
    lines = draw_boards(snapshot, wirings, Frame(width, ASCII))
    assert {sum(part.cell_length for part in line) for line in lines} == {width}
    text = "\n".join("".join(part.text for part in line) for line in lines)
    assert text.isascii()
    assert all(node.name[:5] in text for node in snapshot.nodes)
