"""`up --no-undo` keeps a new version whatever it does, and leaves the earlier one for a rollback."""

from math import inf

import pytest

from picluster.core.model.serialization import to_plain
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.requests import StageRollback
from tests.services.updates.played_pi import Behaviour
from tests.services.updates.test_rollout import EVERYWHERE, ONCE, decided
from tests.support.tables import cases

KEPT = {"result": to_plain(TrialResult(TrialEnding.PROVEN, "it ended", ("oops",)))}


@pytest.mark.slow
@cases(
    "behaviour, has_failed, most_s",
    {
        "it works": (Behaviour(), False, 3),
        "it crashes": (Behaviour(crashes_s=0.5), True, 3),
        "it never answers": (Behaviour(answers_s=inf), True, 23),
    },
)
def test_the_new_version_stays_and_can_be_rolled_back_with_its_data(pi, behaviour, has_failed, most_s):
    pi.behaviours["wiki", "new"] = behaviour
    pi.stage()
    result = pi.attempt(keep=True)
    assert (result.verdict, bool(result.reason)) == (TrialEnding.PROVEN, has_failed)
    assert (pi.installed.digest, pi.remains, pi.data) == ("new", [], "old new")
    assert pi.clock.passed_s < most_s
    pi.send(StageRollback("wiki", "back", 9, with_data=True))
    assert pi.attempt("back").verdict is TrialEnding.PROVEN
    assert (pi.serving, pi.data) == ({"wiki": "old"}, "old")


def test_the_other_nodes_get_a_version_that_was_kept_and_the_owner_is_told_that_it_fails():
    calls = []
    ending = decided(ONCE, {"pi2": KEPT}, calls, undoes=False)
    assert {"unsaved", "keep"} < {*calls[0].split()}, "no backup is waited for"
    assert sorted(calls[1:]) == ["pi1 finish new", "pi3 finish new"]
    assert (ending.is_kept, sorted(ending.updated)) == (True, ["pi1", "pi2", "pi3"])
    assert ending.failure.splitlines()[1:] == ["| oops", "To go back: picluster rollback home"]


def test_a_service_that_runs_everywhere_is_broken_on_one_node_at_most():
    calls = []
    ending = decided(EVERYWHERE, {"pi1": KEPT}, calls, undoes=False)
    assert sorted(calls[1:]) == ["pi2 finish old", "pi3 finish old"]
    assert (ending.is_kept, ending.updated) == (False, ["pi1"])
