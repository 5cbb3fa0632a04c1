"""The whole screen: goldens of every scene, exact sizes, and nothing told by colour alone."""

from __future__ import annotations

import io
import multiprocessing
import re
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from typing import Literal

import pytest
from rich.cells import cell_len
from rich.console import Console

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.survival import judge_survival
from picluster.core.console.canvas import Frame, Line, RenderableLines
from picluster.core.console.glyphs import ASCII, UNICODE, choose_glyphs
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot, EventView, NodeState, NodeView, QuorumView
from picluster.dashboard.navigation import Navigation, Page, row_key
from picluster.dashboard.panels.footer import Key
from picluster.dashboard.screen import View, draw_screen, list_selectable, render
from picluster.lights.boards import BOARDS, Wiring
from picluster.lights.lamp_glyphs import apply_blinking, name_state
from picluster.lights.state_colours import LIGHTS
from picluster.provision.nodes import command_output
from tests.dashboard.example import BUSY_APPS, DEMO_KEYS, HEALTHY, NO_QUORUM, SCENES, SILENT, STARTING, node, past_of, stack

SIZES = ((80, 24), (200, 50), (60, 15))
VIEW = View(keys=DEMO_KEYS)
EMPTY = ClusterSnapshot("", "", (), (), QuorumView((), (), 0))
HOSTILE = replace(
    SILENT,
    cluster="\x1b[31mred\x1b[0m" * 20,
    nodes=(
        node(1, name="派" * 30, note="\x1b[2J\r\n\tgone", holds=("网" * 30,)),
        node(2, name="e\u0301" * 40, state=NodeState.DEGRADED, note="\u202egnol yrev " * 30, endpoint="[" + "f" * 300 + "]"),
        NodeView("", Role.OBSERVER, voter=False, state=NodeState.STARTING),
    ),
    addresses=(
        replace(SILENT.addresses[0], name="w" * 99, address="2001:db8::1" * 9, holder="派" * 30, lease_left_ms=1e9),
        replace(SILENT.addresses[1], lease_left_ms=-5.0, lease_ms=0.0, candidates=()),
    ),
    events=(*SILENT.events, EventView("12:03:41.2", SILENT.events[0].severity, "x" * 2_000 + " 派 \x1b]0;title\x07")),
    notices=("n" * 500, "two"),
)
WIRINGS = {"pi1": Wiring(), "pi2": Wiring("status-board", BOARDS["status-board"].lamps, panel=True), "pi3": Wiring("none")}
EVERYTHING = {**SCENES, "busy-apps": BUSY_APPS, "empty": EMPTY, "hostile": HOSTILE}


def text(drawn: list[Line]) -> list[str]:
    return ["".join(segment.text for segment in line) for line in drawn]


ColorSystemName = Literal["auto", "standard", "256", "truecolor", "windows"]


def screen(snapshot: ClusterSnapshot, width: int, height: int, view: View = VIEW) -> str:
    return "\n".join(text(draw_screen(snapshot, width, height, view)))


@pytest.mark.parametrize("size", SIZES, ids=lambda size: f"{size[0]}x{size[1]}")
@pytest.mark.parametrize("name", SCENES)
def test_the_scenes_look_as_they_did(name: str, size: tuple[int, int], golden: Callable[[str, str], None]) -> None:
    drawn = "\n".join(line.rstrip() for line in text(draw_screen(SCENES[name], *size, VIEW)))
    golden(f"{name}-{size[0]}x{size[1]}.txt", drawn + "\n")


@pytest.mark.parametrize("name", ["silent", "no-quorum", "ten"])
def test_the_scenes_look_as_they_did_in_ascii(name: str, golden: Callable[[str, str], None]) -> None:
    drawn = text(draw_screen(SCENES[name], 80, 24, replace(VIEW, glyphs=ASCII)))
    assert all(line.isascii() for line in drawn)
    golden(f"{name}-80x24-ascii.txt", "\n".join(line.rstrip() for line in drawn) + "\n")


def styled(name: str, system: ColorSystemName | None) -> str:
    """The scene with its colours, as a terminal gets it."""
    file = io.StringIO()
    console = Console(
        file=file, width=80, height=24, force_terminal=True, color_system=system or "truecolor", no_color=not system
    )
    console.print(render(SCENES[name], VIEW))
    return file.getvalue()


@pytest.mark.parametrize(
    ("name", "system"), [("silent", "truecolor"), ("no-quorum", "standard"), ("partition", "256"), ("silent", None)]
)
def test_the_scenes_are_styled_as_they_were(
    name: str, system: ColorSystemName | None, golden: Callable[[str, str], None]
) -> None:
    # In a process of its own: rich remembers how it wrote a style first, whatever the colours of the next terminal.
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as fresh:
        golden(f"{name}-80x24-{system or 'no-color'}.ansi", fresh.submit(styled, name, system).result())


def test_the_help_page_looks_as_it_did(golden: Callable[[str, str], None]) -> None:
    drawn = screen(HEALTHY, 80, 24, replace(VIEW, browsing=Navigation(Page.HELP)))
    for key in DEMO_KEYS:
        assert key.meaning in drawn
    for state, light in LIGHTS.items():
        assert name_state(state) in drawn
        assert light.reason in drawn
    golden("help-80x24.txt", "\n".join(line.rstrip() for line in drawn.split("\n")) + "\n")


@pytest.mark.parametrize("glyphs", [UNICODE, ASCII], ids=["unicode", "ascii"])
@pytest.mark.parametrize("name", EVERYTHING)
@pytest.mark.scenario
def test_every_line_has_exactly_the_width_and_the_screen_exactly_the_height(name: str, glyphs: object) -> None:
    past = past_of(EVERYTHING[name], minutes=1)
    names = list_selectable(EVERYTHING[name], "") or [""]
    for width in (1, 2, 7, 20, 33, 60, 80, 139, 140, 200):
        for height in (1, 2, 3, 5, 8, 15, 24, 50):
            for page in (Page.OVERVIEW, (Page.NODE, Page.LINKS, Page.HELP, Page.PROBLEMS)[(width + height) % 4]):
                browsing = Navigation(page, chosen=names[-(width % 2)], filter="pi" if height % 3 == 0 else "")
                report = ("a", "b" * 300) if height % 5 == 0 else ()
                alphabet = ASCII if glyphs is ASCII else UNICODE
                view = View(alphabet, keys=DEMO_KEYS, browsing=browsing, past=past, report=report, wirings=WIRINGS)
                drawn = text(draw_screen(EVERYTHING[name], width, height, view))
                assert len(drawn) == height
                assert {cell_len(line) for line in drawn} == {width}, (width, height)


def test_what_a_command_says_goes_on_below_its_words() -> None:
    told = "    471.8 ms  the next answer: 41.2 ms dark, 18 requests unanswered"
    drawn = text(
        command_output.render_command_output(
            [told, "a line without columns that is longer than the screen is"], Frame(50, UNICODE), 9
        )
    )
    assert [line.rstrip() for line in drawn[1:]] == [
        "     471.8 ms  the next answer: 41.2 ms dark, 18",
        "               requests unanswered",
        " a line without columns that is longer than the",
        " screen is",
    ]


@pytest.mark.parametrize("size", [*SIZES, (100, 30)])
def test_nothing_from_elsewhere_reaches_the_terminal_as_a_command(size: tuple[int, int]) -> None:
    drawn = screen(HOSTILE, *size).replace("\n", "")
    assert drawn.isprintable()


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("name", [name for name in SCENES if name != "twenty"])
def test_every_state_stands_there_as_a_word(name: str, size: tuple[int, int]) -> None:
    drawn = screen(SCENES[name], *size)
    for member in SCENES[name].nodes:
        assert name_state(member.state) in drawn


@pytest.mark.parametrize("size", [(80, 24), (60, 15), (40, 10)])
def test_nodes_that_are_not_shown_are_counted(size: tuple[int, int]) -> None:
    snapshot = stack(60)
    drawn = screen(snapshot, *size)
    hidden = next(line for line in drawn.split("\n") if " more: " in line)
    number = int(hidden.strip(" ↑↓").split()[0])
    shown = len(re.findall(r"[○●◐✕] pi\S+ +(?:ready|serving|standby|silent)", drawn))
    assert number + shown == len(snapshot.nodes)
    assert " 1 standby, " in hidden


def test_whoever_is_chosen_is_shown() -> None:
    snapshot = stack(60)
    seen = set()
    for chosen in snapshot.nodes:
        drawn = screen(snapshot, 60, 15, replace(VIEW, browsing=Navigation(chosen=chosen.name)))
        assert f" {chosen.name[:11]}" in drawn
        seen |= {member.name for member in snapshot.nodes if f" {member.name} " in drawn}
    assert {member.name for member in snapshot.nodes if len(member.name) < 12} <= seen


def test_an_address_that_nobody_holds_is_said_first() -> None:
    for width, height in SIZES:
        first, bar = [line for line in text(draw_screen(NO_QUORUM, width, height, VIEW)) if line.strip()][:2]
        assert "down" in first
        assert "DOWN  pi1, pi3 and pi4 are down. No majority: 2 of 5" in bar


@pytest.mark.parametrize("size", [(80, 24), (120, 35), (200, 50)])
@pytest.mark.parametrize("name", SCENES)
def test_the_outlook_and_every_problem_are_shown_whole(name: str, size: tuple[int, int]) -> None:
    drawn = " ".join(screen(SCENES[name], *size).replace("█", "").split())
    for told in (judge_survival(SCENES[name]), *list_cluster_problems(SCENES[name])):
        assert told.text in drawn


def test_problems_that_do_not_fit_are_counted_and_have_a_page() -> None:
    troubled = replace(HEALTHY, nodes=tuple(node(number, note="its fan has stopped") for number in range(1, 19)))
    drawn = screen(troubled, 80, 24)
    count = len(list_cluster_problems(troubled))
    assert f"{count - drawn.count(': its fan has stopped')} more problems: press ! to see all" in drawn
    assert screen(troubled, 80, 24, replace(VIEW, browsing=Navigation(Page.PROBLEMS))).count("its fan") == 18


def test_a_service_has_one_row_with_its_successor_and_its_data() -> None:
    rows = [line.split() for line in screen(SCENES["house"], 80, 24).split("\n") if line.startswith(" ● home-assistant")]
    assert [" ".join(row[1:]) for row in rows] == ["home-assistant running pi2 9 d pi1 3 s 41 % 23 h"]


def test_the_page_of_a_service_has_its_nodes_and_its_address() -> None:
    view = replace(VIEW, browsing=Navigation(Page.NODE, row_key("names")))
    drawn = screen(SCENES["services"], 80, 24, view)
    for part in ("none: unhealthy on pi4", "unwell for 12 s: no answer for router.lan", "192.168.1.53"):
        assert part in drawn


def test_the_chosen_row_is_shown_in_a_table_that_does_not_fit() -> None:
    house = SCENES["house"]
    many = replace(house, services=tuple(replace(house.services[1], name=f"app{number}") for number in range(40)))
    assert "● app37 " in screen(many, 80, 24, replace(VIEW, browsing=Navigation(chosen=row_key("app37"))))


def test_who_answers_is_on_the_smallest_screen() -> None:
    drawn = screen(HEALTHY, 40, 6)
    assert "web" in drawn
    assert "pi3" in drawn


def test_a_remark_is_shown_whole_where_there_is_room() -> None:
    assert "on standby since yesterday, for its new fan" in screen(SCENES["ten"], 80, 50)


def test_a_prompt_takes_the_place_of_the_keys() -> None:
    last = text(draw_screen(HEALTHY, 80, 24, replace(VIEW, prompt="standby: which Pi? 1-5, Esc")))[-1]
    assert last.strip() == "standby: which Pi? 1-5, Esc"


def test_help_and_quit_are_named_however_many_keys_there_are() -> None:
    many = tuple(Key(str(number), "something") for number in range(50))
    assert text(draw_screen(HEALTHY, 40, 24, View(keys=many)))[-1].rstrip().endswith("? help  q quit")


def test_before_anything_is_heard_the_screen_says_that_it_waits() -> None:
    assert "Waiting for the first heartbeats" in screen(STARTING, 80, 24)
    assert "none found yet" in screen(EMPTY, 80, 24)


def test_a_lamp_blinks_and_its_glyph_stays() -> None:
    drawn = draw_screen(HEALTHY, 80, 24, VIEW)
    lit, dark = apply_blinking(drawn, 0), apply_blinking(drawn, 600_000_000)
    assert text(lit) == text(dark)
    assert lit != dark
    assert apply_blinking(drawn, 0) == lit == drawn


def test_the_same_snapshot_is_drawn_the_same_by_rich_and_by_line() -> None:
    file = io.StringIO()
    Console(file=file, width=80, height=24, color_system=None).print(
        RenderableLines(draw_screen(HEALTHY, 80, 24, View())), end=""
    )
    other = io.StringIO()
    Console(file=other, width=80, height=24, color_system=None).print(render(HEALTHY), end="")
    assert file.getvalue() == other.getvalue()


def test_the_alphabet_follows_the_encoding() -> None:
    assert choose_glyphs("utf-8") is UNICODE
    for encoding in ("ascii", "latin-1", "", None, "no-such-encoding"):
        assert choose_glyphs(encoding) is ASCII


def test_every_state_has_a_glyph_of_its_own_and_of_one_cell() -> None:
    for glyphs in (UNICODE, ASCII):
        assert set(glyphs.states) == set(NodeState)
        assert len(set(glyphs.states.values())) == len(NodeState)
        assert {cell_len(glyph) for glyph in (*glyphs.states.values(), *glyphs.bar, glyphs.rule, glyphs.ellipsis)} == {1}
