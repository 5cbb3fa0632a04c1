"""When a new version has proved itself, and when it has failed."""

import os
from dataclasses import replace

import pytest

from picluster.core.model.containers import Container
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.services.updates.system.units import StartProgress, compute_poll_pause_s
from picluster.services.updates.trial import Trial, UnitState
from tests.support.tables import cases

HOME = Service("home", "home.service", RunMode.ONCE, "web", check=Check(CheckKind.TCP, ("80",), every_s=2), start_s=30)
OLD, NEW, AGAIN = (UnitState("active", "running", name) for name in ("old", "new", "again"))
FAILED = UnitState("failed", "failed", "new", "exit-code", "3")
RAISE = "If it needs longer, raise its start_s"


def outcome(*phases, **more):
    """Each phase is a length in seconds, the unit's state and the check's problem. Returns the verdict and its time."""
    problems = []
    trial = Trial(HOME, problems.pop, 10, "old", **more)
    for now_s, (unit, problem) in enumerate((unit, problem) for length_s, unit, problem in phases for _ in range(length_s)):
        problems.append(problem)
        if (reason := trial.observe(now_s, unit)) or trial.has_passed:
            return reason or "passed", now_s
    return "open", None


def test_the_watch_begins_with_the_first_answer_of_the_new_run():
    saving = UnitState("activating", "condition", "new")
    assert outcome((20, OLD, ""), (100, saving, ""), (25, NEW, "refused"), (99, NEW, "")) == ("passed", 155)


def test_a_version_that_hangs_fails_after_start_s():
    assert outcome((99, NEW, "refused")) == (f"did not respond within 30 s (refused). {RAISE}", 31)
    assert outcome((99, UnitState("activating", "start-post", "new"), "")) == (f"did not start within 30 s. {RAISE}", 31)


def test_one_crash_is_enough_even_after_an_answer():
    assert outcome((5, NEW, ""), (99, AGAIN, "")) == ("exited on its own", 5)
    assert outcome((5, NEW, ""), (1, UnitState("failed", "failed", "new", "exit-code", "3"), ""))[0] == "exited with code 3"


def database(ready_s):
    return [Trial(HOME, None, 0, "", ready_s=ready_s)]


def test_a_service_that_waits_for_another_may_restart_and_is_then_watched_anew():
    assert outcome((5, NEW, ""), (99, AGAIN, ""), needs=database(4)) == ("passed", 15)
    assert outcome((2, NEW, "refused"), (12, FAILED, ""), (99, AGAIN, ""), needs=database(3)) == ("passed", 24)


def test_a_second_start_does_not_hide_a_migration_that_has_failed():
    assert outcome((20, NEW, "refused"), (99, AGAIN, ""), needs=database(4)) == ("exited on its own", 20)
    assert outcome((1, NEW, "refused"), (1, FAILED, ""), (99, AGAIN, ""), needs=database(0)) == ("exited with code 3", 1)


@pytest.mark.parametrize("check", ["", "refused"])
def test_a_crash_counts_from_the_moment_at_which_systemd_found_the_database_ready(check):
    """Its unit is read first, so the app may be seen starting while the database still seems to start."""
    ready = replace(HOME, container=Container("postgres", ready=("pg_isready",)))
    database = Trial(ready, lambda: check, 0, "old")
    app = Trial(HOME, lambda: "refused", 10, "old", [database])
    starting = UnitState("activating", "start", "new")
    looks = [(database, starting), (app, starting), (database, NEW), (app, FAILED)]
    assert [trial.observe(now_s, unit) for now_s, (trial, unit) in enumerate(looks)] == ["", "", "", "exited with code 3"]


def test_a_crash_counts_although_the_database_was_last_seen_starting():
    """Seconds may lie between the looks at two units."""
    database = Trial(replace(HOME, container=Container("postgres", ready=("pg_isready",))), None, 0, "old")
    assert outcome((1, NEW, "refused"), (1, FAILED, ""), (99, AGAIN, ""), needs=[database]) == ("exited with code 3", 1)


def test_a_run_that_began_and_crashed_between_two_looks_counts():
    assert outcome((2, OLD, ""), (99, replace(AGAIN, restarts=1), "")) == ("exited on its own", 2)
    assert outcome((2, replace(OLD, restarts=4), ""), (99, NEW, "")) == ("passed", 12), "those of the old version do not"
    assert outcome((2, OLD, ""), (99, replace(AGAIN, restarts=1), ""), needs=database(4)) == ("passed", 12)


def test_a_migration_gets_more_time_as_long_as_it_is_at_work():
    assert outcome((80, NEW, "refused"), (99, NEW, ""), is_working=lambda _waited_s, _limit_s: True) == ("passed", 90)
    reason, at_s = outcome((999, NEW, "refused"), is_working=lambda waited_s, _limit_s: waited_s < 70)
    assert (reason.startswith("did not respond within 90 s"), at_s) == (True, 91)


def test_a_version_that_stops_answering_fails_as_its_check_says():
    assert outcome((8, NEW, ""), (4, NEW, "500"), (9, NEW, "")) == ("passed", 12)
    assert outcome((8, NEW, ""), (99, NEW, "500")) == ("stopped responding (500)", 14)


def test_a_start_that_is_skipped_is_no_success():
    skipped = UnitState("inactive", "dead", "new", "exec-condition", "0")
    assert outcome((99, skipped, ""))[0].startswith("was not started")


def test_only_a_program_that_writes_and_does_not_listen_yet_is_at_work(tmp_path):
    progress, unsaved = (StartProgress(print, [str(tmp_path)], is_saved=is_saved) for is_saved in (True, False))
    (tmp_path / "table").touch()
    assert progress.deserves_more_time(lambda: False, 601, 600)
    assert not progress.deserves_more_time(lambda: True, 601, 600), "it has started, and answers wrongly"
    assert not progress.deserves_more_time(lambda: False, 3_001, 300)
    os.utime(tmp_path / "table", (0, 0))
    assert not progress.deserves_more_time(lambda: False, 601, 600)
    assert (unsaved.deserves_more_time(lambda: True, 601, 30), unsaved.deserves_more_time(lambda: False, 3_601, 30)) == (
        True,
        False,
    )


@cases(
    "crash_s, more, verdict",
    {
        "just after its database became ready": (7, {"needs": database(3)}, "passed"),
        "five seconds after that": (8, {"needs": database(3)}, "exited on its own"),
        "the later of two databases counts": (8, {"needs": database(0) + database(4)}, "passed"),
        "one crash is allowed": (8, {"crashes_allowed": 1}, "passed"),
    },
)
def test_which_crash_is_excused(crash_s, more, verdict):
    assert outcome((crash_s, NEW, "refused"), (99, AGAIN, ""), **more)[0] == verdict


def test_one_allowed_crash_does_not_excuse_two():
    third = replace(NEW, invocation="third")
    assert outcome((2, NEW, ""), (2, AGAIN, ""), (99, third, ""), crashes_allowed=1) == ("exited on its own", 4)


@cases(
    "container, ask, ready_s",
    {
        "two seconds after its check has passed": (None, lambda: "", 102),
        "ten seconds after its start, without a check": (Container("postgres"), None, 110),
        "at once, if it tells when it is ready": (Container("postgres", ready=("pg_isready",)), None, 100),
        "at once, if its work is done": (Container("migrate", oneshot=True), None, 100),
    },
)
def test_from_when_others_can_count_on_a_service(container, ask, ready_s):
    trial = Trial(replace(HOME, container=container), ask, 10, "old")
    assert (trial.observe(100, NEW), trial.observe(101, NEW), trial.ready_s) == ("", "", ready_s)


@pytest.mark.parametrize(
    ("active", "sub", "is_quiet", "has_ended"),
    [
        ("active", "running", False, False),
        ("reloading", "reload", False, False),
        ("activating", "start", False, False),
        ("activating", "condition", True, False),
        ("activating", "auto-restart", True, True),
        ("activating", "auto-restart-queued", True, True),
        ("deactivating", "stop", False, True),
        ("inactive", "dead", True, True),
        ("failed", "failed", True, True),
    ],
)
def test_what_the_states_of_a_unit_mean(active, sub, is_quiet, has_ended):
    unit = UnitState(active, sub, "new")
    assert (unit.is_quiet, outcome((1, NEW, ""), (1, unit, ""))[0] != "open") == (is_quiet, has_ended)


def test_a_service_is_starting_from_its_new_run_until_its_first_answer():
    trial, starting = Trial(HOME, iter(["refused", ""]).__next__, 10, "old"), []
    for now_s, unit in enumerate((OLD, NEW, NEW)):
        trial.observe(now_s, unit)
        starting.append(trial.is_starting)
    assert starting == [False, True, False]


@pytest.mark.parametrize("unit", [NEW, UnitState("activating", "start", "new")])
def test_the_stop_of_the_old_version_takes_no_time_from_the_start(unit):
    assert outcome((20, OLD, ""), (99, unit, "refused"))[1] == 20 + 31


@pytest.mark.parametrize(
    ("breaks_s", "verdict"), [(4, "stopped responding (503)"), (9.9, "stopped responding (503)"), (99, "passed")]
)
def test_a_check_with_a_long_interval_is_repeated_and_the_last_result_is_from_the_end(breaks_s, verdict):
    checked_s = now_s = 0.0
    is_asked = False

    def renew(most_age_s):
        nonlocal is_asked
        is_asked = now_s - checked_s > most_age_s
        return now_s - checked_s

    trial = Trial(HOME, lambda: "503" if checked_s >= breaks_s else "", 10, "old", renew_result=renew)
    while not ((reason := trial.observe(now_s, NEW)) or trial.has_passed):
        now_s += 0.5
        checked_s = now_s if is_asked else checked_s
    assert (reason or "passed") == verdict
    assert now_s < (12 if verdict == "passed" else breaks_s + 10)


@pytest.mark.parametrize(
    ("answers_s", "now_s", "pause_s"),
    [((0, None), 9.75, 0.5), ((0, 1), 9.75, 0.5), ((0, 1), 10.75, 0.25), ((0, 1), 11, 0.1), ((0, 1), 12, 0.5)],
)
def test_a_poll_falls_on_the_end_of_the_last_watch(answers_s, now_s, pause_s):
    trials = [Trial(HOME, None, 10, "", answers_s=one) for one in answers_s]
    assert compute_poll_pause_s(trials, now_s) == pause_s


@cases(
    "service, ask, passed_s",
    {
        "it has a check": (HOME, lambda: "", 1),
        "it has a ready command": (replace(HOME, container=Container("db:1", ready=("true",))), None, 1),
        "it cannot be asked": (HOME, None, 5),
    },
)
def test_a_brief_rehearsal_ends_a_second_after_the_answer(service, ask, passed_s):
    trial = Trial(service, ask, 5, "")
    trial.shorten_watch()
    assert next(now_s for now_s in range(9) if not trial.observe(now_s, NEW) and trial.has_passed) == passed_s
