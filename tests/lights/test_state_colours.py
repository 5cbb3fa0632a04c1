"""Every state has its own look, and the looks keep their promises."""

from __future__ import annotations

import itertools

import pytest

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.lights.state_colours import (
    IDENTIFYING,
    LIGHTS,
    LOST,
    SERVICE_DOWN,
    Pattern,
    is_lit_at,
    light_of,
    until_change_ns,
)

GONE = {NodeState.LEFT, NodeState.SILENT}


def flashes(pattern: Pattern, from_ms: int, to_ms: int) -> int:
    """How often the lamp comes on in the span, seen every 10 ms."""
    seen = [is_lit_at(pattern, moment * NS_PER_MS) for moment in range(from_ms, to_ms, 10)]
    return sum(now and not before for before, now in itertools.pairwise(seen))


def test_every_state_has_a_look_and_a_reason() -> None:
    assert set(LIGHTS) == set(NodeState)
    assert all(light.reason for light in LIGHTS.values())


def test_no_two_lit_states_look_alike() -> None:
    lights = [light for state, light in LIGHTS.items() if state not in GONE]
    looks = [(light.colour, light.pattern) for light in (*lights, SERVICE_DOWN, IDENTIFYING, LOST)]
    assert len(set(looks)) == len(looks)


def test_only_a_gone_node_is_dark() -> None:
    for state, light in LIGHTS.items():
        assert (light.colour is None) == (light.pattern is Pattern.OFF) == (state in GONE)


@pytest.mark.parametrize("state", [NodeState.DEGRADED, NodeState.NO_QUORUM])
def test_what_needs_a_person_blinks_fast(state: NodeState) -> None:
    assert LIGHTS[state].pattern is Pattern.FAST


def test_a_service_that_is_not_well_shows_on_the_board_where_it_should_run() -> None:
    def shown(state: NodeState) -> object:
        return light_of(NodeView("pi1", Role.MEMBER, True, state, unwell_services=("home",)))

    assert shown(NodeState.HOLDER) == SERVICE_DOWN
    assert shown(NodeState.READY).pattern is Pattern.FAST
    assert shown(NodeState.STANDBY) == LIGHTS[NodeState.STANDBY]


@pytest.mark.parametrize(
    ("pattern", "on_ms", "off_ms"),
    [
        (Pattern.SOLID, (0, 1, 999, 5_000), ()),
        (Pattern.OFF, (), (0, 1, 999, 5_000)),
        (Pattern.SLOW, (0, 999, 2_000, 2_999), (1_000, 1_999)),
        (Pattern.FAST, (0, 199, 400), (200, 399)),
        (Pattern.HEARTBEAT, (0, 149, 300, 449, 1_500), (150, 299, 450, 1_499)),
        (Pattern.CALL, (0, 149, 300, 449, 600, 749, 1_500), (150, 299, 450, 599, 750, 1_499)),
        (Pattern.BLIP, (0, 149, 2_000), (150, 1_999)),
    ],
)
def test_a_pattern_is_lit_at_its_moments(pattern: Pattern, on_ms: tuple[int, ...], off_ms: tuple[int, ...]) -> None:
    assert all(is_lit_at(pattern, moment * NS_PER_MS) for moment in on_ms)
    assert not any(is_lit_at(pattern, moment * NS_PER_MS) for moment in off_ms)


@pytest.mark.parametrize("pattern", Pattern)
def test_nothing_flashes_more_than_three_times_in_a_second(pattern: Pattern) -> None:
    assert max(flashes(pattern, start, start + 1_000) for start in range(0, 2_000, 50)) <= 3


@pytest.mark.parametrize("pattern", [pattern for pattern in Pattern if pattern.blinks])
def test_eight_looks_a_second_see_every_flash(pattern: Pattern) -> None:
    lengths = [length for length in pattern.value if length]
    assert min(lengths) >= 1_000 / 8


@pytest.mark.parametrize("pattern", Pattern)
def test_a_pattern_says_how_long_it_stays_as_it_is(pattern: Pattern) -> None:
    for now_ns in range(0, 4_000 * NS_PER_MS, 73 * NS_PER_MS):
        left_ns = until_change_ns(pattern, now_ns)
        assert (left_ns is None) is (pattern in {Pattern.SOLID, Pattern.OFF})
        if left_ns is not None:
            assert (
                is_lit_at(pattern, now_ns)
                == is_lit_at(pattern, now_ns + left_ns - 1)
                != is_lit_at(pattern, now_ns + left_ns)
            )
