"""What a Pi asks the controller during a trial, and what the Pis do if that has gone."""

from types import SimpleNamespace

import pytest

from picluster.core.frozen import replace
from picluster.errors import ProvisionError
from picluster.provision.versions import OFFERED_SUFFIX
from picluster.services.rehearsals.system import update_rehearsal
from picluster.services.system.reported_version import read_reported_version
from picluster.services.updates.record import Conclusion, TrialEnding, TrialResult
from picluster.services.updates.remote.trials import Answer, answer_trial, end_following
from picluster.services.updates.requests import FinishUpdate, StageUpdate
from picluster.services.updates.system.actions import LONGEST_FOLLOWING_S
from tests.core.conditions.snapshots import RUNNING, STOPPED, cluster, once
from tests.services.updates.played_pi import Behaviour
from tests.support.tables import cases

KEY = "/etc/picluster/cluster.key"


def answer_at(pi, time_s, answer):
    pi.after(time_s, lambda: answer_trial(pi.node, "wiki", answer))


def test_the_trial_waits_as_long_as_the_others_load_the_image(pi):
    pi.hand_over()
    for time_s in range(10, 100, 10):
        answer_at(pi, time_s, Answer.NOT_YET)
    starts_before = []
    pi.after(99, lambda: starts_before.append(len(pi.starts)))
    answer_at(pi, 100, Answer.YES)
    assert pi.attempt(gated=True).verdict is TrialEnding.PROVEN
    assert (starts_before, pi.serving, pi.remains) == ([0], {"wiki": "new"}, [])


@pytest.mark.parametrize("answer", [Answer.NO, None])
def test_no_trial_begins_unless_the_others_have_the_update(pi, answer):
    pi.hand_over()
    pi.node.locate("/run/picluster-updates").mkdir()
    answer_trial(pi.node, "wiki", Answer.YES)  # left by an earlier update
    if answer:
        answer_at(pi, 1, answer)
    with pytest.raises(ProvisionError, match="has not begun"):
        pi.attempt(gated=True)
    pi.restart("wiki")
    pi.wait(3)
    assert (pi.serving, pi.data) == ({"wiki": "old"}, "old")


@cases(
    "is_watched, answers, event",
    {
        "at the terminal": (True, True, "seen"),
        "a closed laptop": (True, False, "undone"),
        "a script": (False, True, "undone"),
    },
)
def test_only_an_answer_keeps_an_undo_off_the_phone(pi, is_watched, answers, event):
    pi.behaviours["wiki", "new"] = Behaviour(crashes_s=5)
    pi.stage()
    for time_s in range(30 if answers else 0):
        answer_at(pi, time_s, Answer.YES)
    assert pi.attempt(watched=is_watched).verdict is TrialEnding.UNDONE
    assert pi.events == [event]


def test_a_failed_rehearsal_is_reported_before_its_verdict(pi, monkeypatch):
    def rehearse(_update, _say, _pages, on_failure, **_options):
        on_failure("wiki exited with code 1", ("SyntaxError",))
        assert "SyntaxError" in pi.node.read_text("/run/picluster-updates/wiki.progress")
        return TrialResult(TrialEnding.REFUSED)

    monkeypatch.setattr(update_rehearsal, "rehearse_update", rehearse)
    pi.stage()
    assert pi.attempt(rehearse=True).verdict is TrialEnding.REFUSED


def follow(pi, state=RUNNING, version="", meanwhile=lambda: None):
    """After 20 s, pi1 reports this version, or else the staged one."""
    pi.put(KEY, "key")
    pi.hand_over()
    assert pi.send(StageUpdate("wiki", follows=True)) is True
    offered = read_reported_version(f"wiki{OFFERED_SUFFIX}", str(pi.node.state_path("stamps")), pi.node.locate(KEY))[1]

    def report(_place):
        view = once(state)
        holder = replace(view.nodes[0], version=version or offered if pi.clock.passed_s > 20 else "old")
        return SimpleNamespace(cluster=cluster(replace(view, nodes=(holder, *view.nodes[1:]))))

    pi._report_status = report
    pi.after(10, meanwhile)
    assert pi.run_program(*pi.follower)[0] == 0
    assert not [*pi.node.locate("/run/picluster-updates").glob("*follows*")]
    return pi.installed.digest, pi.node.read_text("/etc/wiki.conf")


def test_a_successor_concludes_when_the_holder_has_kept_the_version(pi):
    pi.lose_address()
    assert (follow(pi), pi.remains) == (("new", "new"), [])
    assert 20 < pi.clock.passed_s < 22


@cases(
    "state, version",
    {
        "the holder has undone it": (RUNNING, "old"),
        "it has a third version": (RUNNING, "other"),
        "it does not run there": (STOPPED, ""),
    },
)
def test_a_successor_keeps_the_old_version_and_gives_up_in_the_end(pi, state, version):
    pi.lose_address()
    assert follow(pi, state, version) == ("old", "old")
    assert pi.clock.passed_s == pytest.approx(LONGEST_FOLLOWING_S, abs=10)


def test_a_successor_that_has_taken_over_keeps_the_version_that_it_runs(pi):
    pi.lose_address()
    assert follow(pi, meanwhile=pi.regain_address) == ("old", "old")


@pytest.mark.parametrize("is_told", [False, True])
def test_a_controller_ends_the_following(pi, is_told):
    def interfere():
        if is_told:
            pi.send(FinishUpdate("wiki", "new", Conclusion.OLD))
        else:
            end_following(pi.node, "wiki", most_s=0)

    pi.lose_address()
    assert follow(pi, meanwhile=interfere) == ("old", "old")
    assert pi.clock.passed_s < 12
