"""An inventory that is older than a move from Docker reaches no Pi, whichever command sends it."""

from dataclasses import replace

import pytest

from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.moved_apps import list_apps_to_await
from picluster.controller.edits.verdict import find_service_needing_up, judge_edit
from picluster.core.app_marks import AppMark, AppPlace
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.controller.edits.house import NAMES


@pytest.fixture
def moved(tmp_path):
    return read_inventory(Desk(tmp_path).path)


@pytest.fixture
def waiting(tmp_path):
    return read_inventory(Desk(tmp_path).keys('from = "me@old"').path)


def situation(asked, *installed):
    seen = {name: Holdings(inventory) for name, inventory in zip(NAMES, installed, strict=False)}
    return EditSituation(asked, seen, frozenset(seen))


def refusals(now):
    return [(refusal.code, refusal.subject) for refusal in judge_edit(now).refusals]


def test_one_pi_that_knows_of_the_move_is_enough(moved, waiting):
    for installed in ([moved] * 3, [moved], [waiting, None, moved]):
        assert refusals(situation(waiting, *installed)) == [("moved-in", "news")]


def test_commands_that_send_only_the_inventory_refuse_it_too(moved, waiting):
    assert find_service_needing_up(moved, waiting).startswith("news")


def test_only_up_lets_an_app_start_that_waits_for_its_data(moved, waiting):
    assert find_service_needing_up(waiting, moved).startswith("news")
    assert find_service_needing_up(waiting, waiting) == ""


def test_the_steps_of_a_move_are_allowed(moved, waiting):
    for asked, installed in ((waiting, None), (waiting, waiting), (moved, waiting)):
        assert refusals(situation(asked, *[installed] * 3)) == []


def with_mark(now, place):
    """The other Pis were off, and have an earlier mark."""
    marks = [AppMark("news", place, "me@old", 2), *[AppMark("news", AppPlace.HERE, "me@old", 1)] * 2]
    return replace(now, seen={name: replace(now.seen[name], marks=(mark,)) for name, mark in zip(NAMES, marks, strict=True)})


def test_an_app_moves_in_again_only_if_docker_has_all_of_its_data(moved, waiting):
    allowed = [place for place in AppPlace if not refusals(with_mark(situation(waiting, *[moved] * 3), place))]
    assert allowed == [AppPlace.AWAITED, AppPlace.GIVEN_AWAY]


def test_an_app_that_is_added_from_docker_again_does_not_start_by_its_old_mark(moved, waiting):
    removed = [replace(moved, services=())] * 3
    assert list_apps_to_await(with_mark(situation(waiting, *removed), AppPlace.HERE)) == ["news"]
    assert list_apps_to_await(with_mark(situation(waiting, *removed), AppPlace.GIVEN_AWAY)) == []
    assert list_apps_to_await(with_mark(situation(moved, *removed), AppPlace.HERE)) == []
    assert list_apps_to_await(with_mark(situation(waiting, *[waiting] * 3), AppPlace.HERE)) == []


def test_the_plan_says_that_an_app_will_not_start(moved, waiting):
    def describe(installed, place):
        return " ".join(judge_edit(with_mark(situation(moved, *[installed] * 3), place)).notices)

    assert "news is waiting for its data from Docker, and stays stopped" in describe(waiting, AppPlace.AWAITED)
    assert "news was exported to me@old" in describe(replace(moved, services=()), AppPlace.GIVEN_AWAY)
    assert "services export news" in describe(moved, AppPlace.LEAVING)
    assert describe(moved, AppPlace.GIVEN_AWAY) == ""
