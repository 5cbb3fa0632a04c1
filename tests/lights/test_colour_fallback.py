"""What a board makes of the table of states: every kind of lamp tells every state, and a panel forgets nobody."""

from __future__ import annotations

from itertools import combinations

import pytest

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.lights.boards import Colour
from picluster.lights.colour_fallback import DARK, Colours, Glow, adapt_light_to_lamp, assign_panel_lights
from picluster.lights.state_colours import IDENTIFYING, LIGHTS, LOST, Light, Pattern, light_of

RED, AMBER, GREEN, BLUE = Colour
TRAFFIC = (RED, AMBER, GREEN)
TWO = (RED, GREEN)


def node(state: NodeState, name: str = "pi1") -> NodeView:
    return NodeView(name, Role.MEMBER, voter=True, state=state)


@pytest.mark.parametrize(
    ("state", "traffic", "two", "one"),
    [
        (NodeState.HOLDER, Glow(Colours({GREEN}), Pattern.SOLID), {GREEN}, Pattern.SOLID),
        (NodeState.READY, Glow(Colours({GREEN}), Pattern.HEARTBEAT), {GREEN}, Pattern.HEARTBEAT),
        (NodeState.WITNESS, Glow(Colours({GREEN}), Pattern.SLOW), {GREEN}, Pattern.SLOW),
        (NodeState.STANDBY, Glow(Colours({AMBER}), Pattern.SLOW), {RED, GREEN}, Pattern.SLOW),
        (NodeState.STARTING, Glow(Colours({AMBER}), Pattern.HEARTBEAT), {RED, GREEN}, Pattern.HEARTBEAT),
        (NodeState.DEGRADED, Glow(Colours({AMBER}), Pattern.FAST), {RED, GREEN}, Pattern.FAST),
        (NodeState.NO_QUORUM, Glow(Colours({RED}), Pattern.FAST), {RED}, Pattern.FAST),
        (NodeState.LEFT, Glow(DARK, Pattern.OFF), DARK, Pattern.OFF),
        (NodeState.SILENT, Glow(DARK, Pattern.OFF), DARK, Pattern.OFF),
    ],
)
def test_each_state_on_three_two_and_one_colours(state: NodeState, traffic: Glow, two: Colours, one: Pattern) -> None:
    assert adapt_light_to_lamp(LIGHTS[state], TRAFFIC) == traffic
    assert adapt_light_to_lamp(LIGHTS[state], TWO) == Glow(Colours(two), traffic.pattern)
    assert adapt_light_to_lamp(LIGHTS[state], (RED,)) == Glow(Colours({RED}) if traffic.colours else DARK, one)


def test_blue_is_all_colours_where_there_is_none() -> None:
    assert adapt_light_to_lamp(IDENTIFYING, (RED, GREEN, BLUE)) == Glow(Colours({BLUE}), Pattern.CALL)
    assert adapt_light_to_lamp(IDENTIFYING, TRAFFIC) == Glow(Colours(TRAFFIC), Pattern.CALL)


@pytest.mark.parametrize("colours", [combination for size in (1, 2, 3, 4) for combination in combinations(Colour, size)])
def test_no_lamp_hides_that_a_board_is_unhealthy(colours: tuple[Colour, ...]) -> None:
    for state in (NodeState.HOLDER, NodeState.READY, NodeState.WITNESS, NodeState.STANDBY):
        well, unhealthy = (adapt_light_to_lamp(light_of(node(state), unhealthy=bad), colours) for bad in (False, True))
        assert well != unhealthy


def test_a_hot_holder_still_shows_that_it_holds() -> None:
    light = light_of(node(NodeState.HOLDER), unhealthy=True)
    assert (light.colour, light.pattern) == (RED, Pattern.SOLID)


def test_a_board_without_an_agent_calls_for_help() -> None:
    assert adapt_light_to_lamp(light_of(None), TRAFFIC) == Glow(Colours({RED}), Pattern.FAST)


def test_a_glow_is_dark_between_its_flashes() -> None:
    glow = Glow(Colours({GREEN}), Pattern.FAST)
    assert [glow.colours_at(moment * NS_PER_MS) for moment in (0, 200, 400)] == [{GREEN}, DARK, {GREEN}]


# ── panels ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def shown(*states: NodeState, lamps: int, unhealthy: tuple[str, ...] = ()) -> tuple[Light, ...]:
    return assign_panel_lights([node(state, f"pi{number}") for number, state in enumerate(states, 1)], lamps, unhealthy)


def test_a_panel_has_a_lamp_for_each_node_in_their_order() -> None:
    states = (NodeState.READY, NodeState.HOLDER, NodeState.STANDBY)
    assert shown(*states, lamps=3) == tuple(LIGHTS[state] for state in states)


def test_a_panel_without_lamps_shows_nothing() -> None:
    assert shown(NodeState.HOLDER, lamps=0) == ()


def test_lamps_without_a_node_stay_dark() -> None:
    assert [light.colour for light in shown(NodeState.HOLDER, lamps=3)] == [GREEN, None, None]


def test_a_panel_shows_who_is_gone_and_who_is_hot() -> None:
    gone, hot = shown(NodeState.SILENT, NodeState.HOLDER, lamps=2, unhealthy=("pi2",))
    assert gone == LOST
    assert (hot.colour, hot.pattern) == (RED, Pattern.SOLID)


def test_nodes_without_a_lamp_share_the_last_which_shows_the_most_urgent() -> None:
    ready, holder, silent = NodeState.READY, NodeState.HOLDER, NodeState.SILENT
    assert shown(holder, ready, silent, ready, lamps=2) == (LIGHTS[holder], LOST)
    assert shown(ready, NodeState.NO_QUORUM, silent, NodeState.DEGRADED, lamps=1) == (LIGHTS[NodeState.NO_QUORUM],)
    assert shown(ready, holder, ready, lamps=1) == (LIGHTS[holder],), "all is well: a steady light"
