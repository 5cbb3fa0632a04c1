"""Whatever happens during a move, the app never runs twice or on old data, and the next run gets it to one side."""

import random
from dataclasses import replace

import pytest

from picluster.apps.moves.sequence import Ending, MoveIn
from picluster.core.app_marks import AppPlace
from picluster.errors import PiclusterError, UnfinishedMoveError
from tests.apps.moves.two_sides import FAULTS, Killed, TwoSides

ACCIDENTS = (TwoSides.reboot_docker, TwoSides.reboot_pis, TwoSides.give_new_id)
SIDES = {"up": ("docker", "pis"), "export": ("pis", "docker")}
both_ways = pytest.mark.parametrize("verb", SIDES)


def prepare(verb):
    world = TwoSides()
    if verb == "export":
        world.up()
    return world


def play(world, verb, **circumstances):
    """Return the ending of one run, or what it has raised."""
    world.begin_run(**circumstances)
    try:
        result = getattr(world, verb)()
    except FAULTS as error:
        result = error
    world.serve_clients()
    assert world.broken_rules == []
    return result


def assert_settled(world, side):
    is_docker = side == "docker"
    assert (world.sides, world.runs_haproxy, world.note) == ([side], is_docker, ""), world.moments
    assert world.place in ((None, AppPlace.AWAITED, AppPlace.GIVEN_AWAY) if is_docker else (AppPlace.HERE,))
    world.reboot_docker()
    world.reboot_pis()
    assert world.sides == [side]


@pytest.mark.parametrize("circumstances", [{"doubts": ["no route"]}, {"differences": ["500"]}, {"failing_side": "docker"}])
def test_docker_cannot_start_the_app_after_an_export_that_has_failed(circumstances):
    world = prepare("export")
    assert world.is_blocked
    assert isinstance(play(world, "export", **circumstances), PiclusterError)
    assert world.is_blocked


@pytest.mark.parametrize("circumstances", [{"differences": ["500"]}, {"failing_side": "pis"}])
def test_a_rollback_names_what_was_written_on_the_pis(circumstances):
    world = prepare("up")
    play(world, "up", doubts=["no route"])
    assert world.named is None
    play(world, "up", **circumstances)
    assert world.named
    assert world.named == world.data["pis"] - world.data["docker"]


def list_moments(verb, **circumstances):
    world = prepare(verb)
    play(world, verb, **circumstances)
    return world.moments


@both_ways
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("differences", [(), ("401 became 200",)], ids=["on the way there", "on the way back"])
def test_the_next_run_completes_a_move_that_ended_at_any_step(verb, fault, differences):
    moments = list_moments(verb, differences=differences)
    for moment in range(len(moments)):
        world = prepare(verb)
        error = play(world, verb, events={moment: fault}, differences=differences)
        assert isinstance(error, FAULTS)
        is_undone = fault is not Killed and moment <= moments.index("observe_after")
        if is_undone or (type(error) is PiclusterError and moments[moment] != "install"):
            assert_settled(world, SIDES[verb][0])
        for accident in ACCIDENTS:
            accident(world)
        play(world, verb)
        assert_settled(world, SIDES[verb][1])
        assert world.file == "plain"


@both_ways
@pytest.mark.parametrize("finding", ["doubts", "differences"])
def test_only_equal_answers_prove_a_move(verb, finding):
    assert play(prepare(verb), verb) is Ending.PROVED
    world = prepare(verb)
    old_data = world.data["docker"]
    assert "401 became 200" in str(play(world, verb, **{finding: ["401 became 200"]}))
    assert ("stop" in world.moments) is (finding == "differences")
    assert verb == "up" or world.data["docker"] == old_data
    assert_settled(world, SIDES[verb][0])
    assert play(world, verb, is_accepted=True, **{finding: ["401 became 200"]}) is Ending.ACCEPTED
    assert_settled(world, SIDES[verb][1])


@both_ways
@pytest.mark.parametrize("was_killed", [False, True])
def test_an_app_that_does_not_run_goes_back_whatever_is_accepted(verb, was_killed):
    world = prepare(verb)
    if was_killed:
        play(world, verb, events={list_moments(verb).index("observe_after"): Killed})
    assert "it crashes" in str(play(world, verb, failing_side=SIDES[verb][1], is_accepted=True))
    assert_settled(world, SIDES[verb][0])


@both_ways
def test_what_clients_write_after_a_killed_run_stays(verb):
    world = prepare(verb)
    play(world, verb, events={list_moments(verb).index("observe_after"): Killed})
    world.promised |= world.data[SIDES[verb][1]]
    assert isinstance(play(world, verb, failing_side=SIDES[verb][1]), UnfinishedMoveError)
    assert play(world, verb) is Ending.RESUMED


def start_container(world):
    world.container = replace(world.container, is_running=True)


@pytest.mark.parametrize("moment", ["retire", "observe_after"])
def test_a_move_goes_back_if_something_starts_the_old_container(moment):
    world = TwoSides()
    world.begin_run({list_moments("up").index(moment): start_container})
    with pytest.raises(PiclusterError, match="something has started it"):
        world.up()
    assert ("await_answer" in world.moments) is (moment == "observe_after")
    assert_settled(world, "docker")


def test_a_way_back_on_which_the_pis_fail_is_not_called_complete():
    assert isinstance(play(prepare("export"), "export", differences=["500"], failing_side="pis"), UnfinishedMoveError)


def remove_and_add_again(world):
    """The owner gives the Pis' data up, and goes on with that of Docker."""
    world.file = ""
    play(world, "up")
    if world.place is AppPlace.HERE:
        world.promised = set(world.data["docker"])
        world.container = replace(world.container, is_running=True, restart="always")
        world.runs_haproxy = True
        world.is_blocked = False
    world.file = "with from"


@pytest.mark.parametrize("first_seed", range(0, 200, 50))
def test_random_lives(first_seed):
    places = set()
    for seed in range(first_seed, first_seed + 50):
        print(f"seed {seed}")
        chance = random.Random(seed)
        world = TwoSides()
        for _ in range(15):
            if world.place in (AppPlace.HERE, AppPlace.GIVEN_AWAY) and chance.random() < 0.1:
                remove_and_add_again(world)
            elif world.app_mark and world.installed and chance.random() < 0.4:
                world.file = chance.choice(["with from", "plain"])
            play(
                world,
                chance.choice(["up", "export", "export"]) if world.file == "plain" else "up",
                events={chance.randrange(50): chance.choice((*FAULTS, *ACCIDENTS)) for _ in range(chance.randrange(5))},
                failing_side=chance.choice(["", "", "", "pis", "docker"]),
                differences=chance.choice([(), (), ("500",)]),
                is_accepted=chance.random() < 0.3,
            )
            chance.choice(ACCIDENTS)(world)
            places.add(world.place)
        if world.place and world.place.is_in_export:
            play(world, "export")
        world.file = "with from"
        play(world, "up")
        assert world.sides == ["pis"]
    assert places >= set(AppPlace)


def test_docker_gets_its_app_back_without_the_pis_if_they_fail_during_the_copy():
    world = TwoSides()
    moment = list_moments("up").index("copy_rest")
    play(world, "up", events={moment: PiclusterError})
    assert "mark" not in world.moments[moment:]


def test_an_export_deletes_the_note_that_a_killed_move_has_left():
    world = prepare("export")
    world.note = "web always running"
    play(world, "export")
    assert_settled(world, "docker")


def test_the_pis_get_their_app_back_without_docker_if_it_fails_during_the_copy():
    world = prepare("export")
    play(world, "export", events={list_moments("export").index("copy_data"): PiclusterError})
    assert "stop" not in world.moments


def test_the_long_copy_comes_before_the_outage():
    moments = list_moments("up")
    assert moments.index("copy_while_running") < moments.index("stop") < moments.index("copy_rest")


def test_a_later_stage_runs_until_the_last_changes_of_the_earlier_one_are_copied():
    world, early = TwoSides(), TwoSides()
    world.install()
    world.begin_run()
    early.moments = world.moments
    MoveIn(*[world] * 6, stages=[(early, early), (world, world)]).run()
    steps = [name for name in world.moments if name in ("stop", "copy_rest", "mark")][::2]
    assert steps == ["stop", "copy_rest", "stop", "copy_rest", "mark", "mark"]
    assert (world.sides, world.broken_rules) == (["pis"], [])
