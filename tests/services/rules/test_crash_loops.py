"""Crashes in a row, and stops that needed SIGKILL."""

import pytest

from picluster.services.rules.crash_loops import CrashHistory, build_failure_reason

S = 1_000_000_000


def after_runs(*lengths_s):
    endings, now_ns = CrashHistory(), 0
    endings.record_restart_count(now_ns, 0)
    for restarts, length_s in enumerate(lengths_s, 1):
        now_ns += length_s * S
        assert endings.record_restart_count(now_ns, restarts)
    return endings, now_ns


@pytest.mark.parametrize(
    ("lengths_s", "fails"), [((3, 3), False), ((3, 3, 3), True), ((40, 40, 40), True), ((3, 3, 500, 3), False)]
)
def test_three_short_runs_in_a_row_are_a_failure(lengths_s, fails):
    endings, now_ns = after_runs(*lengths_s)
    assert bool(endings.keeps_crashing(now_ns)) is fails


def test_it_has_recovered_when_it_outlasts_its_earlier_runs():
    endings, now_ns = after_runs(20, 20, 20)
    assert endings.keeps_crashing(now_ns + 39 * S)
    assert not endings.keeps_crashing(now_ns + 40 * S)
    endings.record_restart_count(now_ns + 60 * S, 4)
    assert not endings.keeps_crashing(now_ns + 61 * S), "one more crash begins a new row"


def test_restarts_from_before_the_first_look_do_not_count():
    endings = CrashHistory()
    assert not endings.record_restart_count(0, 17)
    assert not endings.keeps_crashing(0)


@pytest.mark.parametrize(("took_s", "end", "killed"), [(20, "failed", True), (1, "failed", False), (20, "inactive", False)])
def test_a_stop_that_fails_at_its_limit_needed_sigkill(took_s, end, killed):
    endings = CrashHistory()
    endings.follow_stop(0, "deactivating", 20)
    endings.follow_stop(took_s * S, end, 20)
    assert endings.was_killed is killed


@pytest.mark.parametrize("result", ["signal", "core-dump", "exit-code"])
def test_no_program_is_killed_by_signal_0(result):
    """systemd has the status of the main process, also if another command has failed."""
    assert str(build_failure_reason(result, "0")).startswith("a pre-start or post-start command")
    assert str(build_failure_reason(result, "9")).endswith(" 9")
