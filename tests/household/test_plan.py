"""A seed gives the same faults each time, and each round can be written down and played again."""

from itertools import islice

import pytest

from tests.household.plan import COMMANDS, KINDS, MIGRATIONS, OUTAGES, WEAR, Step, format_round, parse_rounds, seeded_rounds


def rounds(seed, count=300):
    return list(islice(seeded_rounds(seed), count))


def test_a_seed_fixes_the_rounds():
    assert rounds(1) == rounds(1) != rounds(2)


def test_every_run_begins_with_the_cable_of_an_apps_holder():
    first_rounds = {format_round(rounds(seed, 1)[0]) for seed in range(50)}
    assert first_rounds == {"cable:home-assistant:holder", "cable:postgres:holder"}


def test_every_kind_is_played():
    assert {step.kind for steps in rounds(1) for step in steps} == set(KINDS)


def test_a_round_has_one_outage_and_one_command_at_most_and_not_neither():
    usual = [steps for steps in rounds(1) if steps[0].kind not in (*WEAR, *MIGRATIONS)]
    counts = {tuple(sum(step.kind in kinds for step in steps) for kinds in (OUTAGES, COMMANDS)) for steps in usual}
    assert counts == {(0, 1), (1, 0), (1, 1)}


def test_rounds_are_read_as_they_are_written():
    assert parse_rounds(",".join(map(format_round, rounds(3)))) == rounds(3)


def test_service_and_role_may_be_left_out():
    assert parse_rounds("burst+move:postgres") == [(Step("burst", "folder", "holder"), Step("move", "postgres", "holder"))]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("flood", "no fault 'flood'"),
        ("power:x", "no service 'x'"),
        ("power:folder:a:b", "no role 'a:b'"),
        ("power,", "no fault ''"),
    ],
)
def test_a_mistake_is_named(text, message):
    with pytest.raises(ValueError, match=message):
        parse_rounds(text)
