"""An inventory that is older than a move from Docker reaches no Pi, whichever command sends it."""

from dataclasses import replace

import pytest

from picluster.controller.edits.holdings import Holdings, Situation
from picluster.controller.edits.verdict import judge, needs_up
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
    return Situation(asked, seen, frozenset(seen))


def refusals(now):
    return [(refusal.code, refusal.subject) for refusal in judge(now).refusals]


def test_one_pi_that_knows_of_the_move_is_enough(moved, waiting):
    for installed in ([moved] * 3, [moved], [waiting, None, moved]):
        assert refusals(situation(waiting, *installed)) == [("moved-in", "news")]


def test_commands_that_send_only_the_inventory_refuse_it_too(moved, waiting):
    assert needs_up(moved, waiting).startswith("news")


def test_only_up_lets_an_app_start_that_waits_for_its_data(moved, waiting):
    assert needs_up(waiting, moved).startswith("news")
    assert needs_up(waiting, waiting) == ""


def test_the_steps_of_a_move_are_allowed(moved, waiting):
    for asked, installed in ((waiting, None), (waiting, waiting), (moved, waiting)):
        assert refusals(situation(asked, *[installed] * 3)) == []


def test_a_failed_move_takes_back_only_its_own_app(moved, waiting):
    now = situation(waiting, *[moved] * 3)
    assert refusals(replace(now, moving_apps=frozenset({"news"}))) == []
    assert refusals(replace(now, moving_apps=frozenset({"wiki"}))) == [("moved-in", "news")]
