"""Every state on every board, on gpiozero's mock pins in virtual time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from gpiozero.pins.mock import MockFactory

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import CompanionPart, supervise_part
from picluster.core.model.inventory import Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.core.model.vitals import Vitals
from picluster.errors import ControlError
from picluster.lights.boards import BOARDS, Colour, Wiring
from picluster.lights.button import ButtonState, Edge
from picluster.lights.state_colours import IDENTIFYING, LIGHTS, Light, Pattern, is_lit_at
from picluster.lights.system.board import open_lamps
from picluster.lights.worker.leds import LedController

SECOND_NS = 1_000_000_000
MILLISECOND_NS = 1_000_000
NODE = NodeView("pi1", Role.MEMBER, voter=True, state=NodeState.READY)
RUN_DIR = Path("/nowhere")
WIRED = {name: Wiring(name, board.lamps, button=board.button) for name, board in BOARDS.items() if board.lamps}
WIRED |= {
    "leds": Wiring("leds", ({Colour.GREEN: 17, Colour.RED: 27},)),
    "single": Wiring("leds", ({Colour.GREEN: 17},)),
    "rgb": Wiring("rgb", ({Colour.RED: 17, Colour.GREEN: 27, Colour.BLUE: 22},), common_anode=True),
    "bar": Wiring("bar", ({Colour.GREEN: 17}, {Colour.GREEN: 27}, {Colour.GREEN: 22})),
}


class AgentOfOneNode:
    """Answers as an agent does, and notes what it is told."""

    def __init__(self, node: NodeView | None = NODE, *others: NodeView) -> None:
        self.node = node
        self.others = others
        self.told: list[Mapping[str, str]] = []

    def ask(self, request: Mapping[str, str]) -> Mapping[str, Any]:
        if self.node is None:
            raise ControlError("no agent answers")
        match request["do"]:
            case "self":
                return {"node": to_plain(self.node)}
            case "status":
                nodes = (self.node, *self.others)
                return {
                    "status": {"cluster": to_plain(ClusterSnapshot("home", "12:00:00", nodes, (), QuorumView((), (), 0)))}
                }
            case _:
                self.told.append(request)
                return {}

    def watch(self) -> AgentClient:
        """That has just begun."""
        return AgentClient(self.ask, lambda _: iter(()))


@pytest.fixture
def pins() -> Iterator[MockFactory]:
    factory = MockFactory()
    yield factory
    factory.close()


def played(agent: AgentOfOneNode, wiring: Wiring, pins: MockFactory, span_ns: int = 4 * SECOND_NS) -> dict[int, list[int]]:
    """The moments in milliseconds at which each pin changed, by BCM number, while lamps followed the agent for that long.
    Time is virtual: the next turn comes just when the last one has asked for it."""
    changes: dict[int, list[int]] = {pin: [] for lamp in wiring.lamps for pin in lamp.values()}
    with open_lamps(wiring, RUN_DIR, lambda _: pins) as lamps:
        lamplight = LedController(agent.watch(), lamps, shows_all=wiring.panel)
        now_ns, before = 0, dict.fromkeys(changes, wiring.common_anode)
        while now_ns < span_ns:
            wait_s = lamplight.turn(now_ns)
            for pin, moments in changes.items():
                if (state := bool(pins.pin(pin).state)) != before[pin]:
                    moments.append(now_ns // MILLISECOND_NS)
                    before[pin] = state
            now_ns += max(1, round(wait_s * SECOND_NS))
    return changes


@cache
def expected(pattern: Pattern, span_ms: int = 4_000) -> list[int]:
    """The moments at which a lamp of this pattern changes, dark before."""
    seen = [False, *(is_lit_at(pattern, moment * MILLISECOND_NS) for moment in range(span_ms))]
    return [moment for moment in range(span_ms) if seen[moment + 1] != seen[moment]]


@pytest.mark.parametrize("state", NodeState)
@pytest.mark.parametrize("board", WIRED)
def test_every_state_on_every_board(board: str, state: NodeState, pins: MockFactory) -> None:
    wiring, light = WIRED[board], LIGHTS[state]
    changes = played(AgentOfOneNode(replace(NODE, state=state)), wiring, pins)
    for lamp in wiring.lamps:
        for colour, pin in lamp.items():
            assert changes[pin] == (expected(light.pattern) if colour in shown(light, lamp) else [])


def shown(light: Light, lamp: Mapping[Colour, int]) -> set[Colour]:
    """Which colours of a lamp tell it, told once more and differently than in `picluster.lights.colour_fallback`."""
    if light.colour is None:
        return set()
    if len(lamp) == 1 or (light is IDENTIFYING and Colour.BLUE not in lamp):
        return set(lamp)
    return {light.colour} if light.colour in lamp else {Colour.RED, Colour.GREEN}


@pytest.mark.parametrize("board", WIRED)
def test_a_board_that_shows_itself(board: str, pins: MockFactory) -> None:
    changes = played(AgentOfOneNode(replace(NODE, identifying=True)), WIRED[board], pins)
    for lamp in WIRED[board].lamps:
        for colour, pin in lamp.items():
            assert changes[pin] == (expected(Pattern.CALL) if colour in shown(IDENTIFYING, lamp) else [])


def test_a_hot_holder_turns_red_and_a_board_without_an_agent_calls_for_help(pins: MockFactory) -> None:
    hot = replace(NODE, state=NodeState.HOLDER, vitals=Vitals(temperature_c=88.0))
    red, amber, green = (9, 10, 11)
    assert played(AgentOfOneNode(hot), WIRED["traffic-light"], pins) == {red: [0], amber: [], green: []}
    assert played(AgentOfOneNode(None), WIRED["traffic-light"], pins)[red] == expected(Pattern.FAST)


def test_a_panel_shows_the_whole_stack(pins: MockFactory) -> None:
    others = (replace(NODE, name="pi2", state=NodeState.HOLDER), replace(NODE, name="pi3", state=NodeState.SILENT))
    changes = played(AgentOfOneNode(NODE, *others), replace(WIRED["status-board"], panel=True), pins)
    assert [changes[pin] for pin in (17, 22)] == [expected(Pattern.HEARTBEAT), [0]]
    assert changes[10] == expected(Pattern.BLIP)
    assert [changes[pin] for pin in (4, 27, 9, 5, 11, 13, 6)] == [[]] * 7, "what is well is not red; two lamps have no node"


def test_lamps_that_do_not_blink_let_the_processor_sleep(pins: MockFactory) -> None:
    with open_lamps(WIRED["traffic-light"], RUN_DIR, lambda _: pins) as lamps:
        holder = AgentOfOneNode(replace(NODE, state=NodeState.HOLDER))
        assert LedController(holder.watch(), lamps).turn(0) == 5.0
        assert LedController(AgentOfOneNode().watch(), lamps).turn(450 * MILLISECOND_NS) == 1.05


def test_blinking_asks_the_agent_nothing(pins: MockFactory) -> None:
    agent = AgentOfOneNode()
    with open_lamps(WIRED["traffic-light"], RUN_DIR, lambda _: pins) as lamps:
        watch = agent.watch()
        lamplight = LedController(watch, lamps)
        lamplight.turn(0)
        agent.node = None
        watch.notify()
        lamplight.turn(4 * SECOND_NS)
        assert not pins.pin(9).state
        lamplight.turn(5_200 * MILLISECOND_NS)
        assert pins.pin(9).state, "now it has looked: no agent answers"


def test_a_machine_without_pins_is_told_once_and_the_companion_lives_on(capsys: pytest.CaptureFixture[str]) -> None:
    if list(Path("/dev").glob("gpiochip*")):
        pytest.skip("this machine has pins")
    watch = AgentOfOneNode().watch()
    tries: list[int] = []

    def work() -> None:
        tries.append(1)
        if len(tries) == 3:
            watch.end()
        with open_lamps(WIRED["traffic-light"], RUN_DIR):
            pytest.fail("there are none")

    supervise_part(CompanionPart("lights", work), watch, rest_s=0)
    assert len(tries) == 3
    assert capsys.readouterr().err.count("lights: this machine has no GPIO chip") == 1


@pytest.mark.parametrize(("held_s", "lit_pins"), [(1, {9, 10, 11}), (3, {10}), (9, {9}), (31, {11})])
def test_lamps_say_what_letting_go_would_do(held_s: int, lit_pins: set[int], pins: MockFactory) -> None:
    button = ButtonState()
    button.record_edge(Edge(-held_s * SECOND_NS, is_pressed=True))
    with open_lamps(WIRED["traffic-light"], RUN_DIR, lambda _: pins) as lamps:
        assert LedController(AgentOfOneNode().watch(), lamps, button).turn(0) <= 0.2
        assert {pin for pin in (9, 10, 11) if pins.pin(pin).state} == lit_pins
