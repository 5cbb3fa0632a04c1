"""When a new version has proved itself, and when it has failed."""

from picluster.core.model.services import Check, CheckKind, Run, Service
from picluster.services.updates.trial import Trial, UnitState

HOME = Service("home", "home.service", Run.ONCE, "web", check=Check(CheckKind.TCP, ("80",), every_s=2), start_s=30)
OLD, NEW, AGAIN = (UnitState("active", "running", name) for name in ("old", "new", "again"))


def outcome(*phases, crashes_allowed=0):
    """Each phase is a length in seconds, the unit's state and the check's problem. Returns the verdict and its time."""
    problems = []
    trial = Trial(HOME, problems.pop, 10, "old", crashes_allowed)
    for now_s, (unit, problem) in enumerate((unit, problem) for length_s, unit, problem in phases for _ in range(length_s)):
        problems.append(problem)
        if (reason := trial.look(now_s, unit)) or trial.has_passed:
            return reason or "passed", now_s
    return "open", None


def test_the_watch_begins_with_the_first_answer_of_the_new_run():
    saving = UnitState("activating", "condition", "new")
    assert outcome((20, OLD, ""), (100, saving, ""), (25, NEW, "refused"), (99, NEW, "")) == ("passed", 155)


def test_a_version_that_hangs_fails_after_start_s():
    assert outcome((99, NEW, "refused")) == ("did not answer within 30 s (refused)", 31)
    assert outcome((99, UnitState("activating", "start-post", "new"), "")) == ("did not start within 30 s", 31)


def test_one_crash_is_enough_even_after_an_answer():
    assert outcome((5, NEW, ""), (99, AGAIN, "")) == ("ended by itself", 5)
    assert outcome((5, NEW, ""), (1, UnitState("failed", "failed", "new", "exit-code", "3"), ""))[0] == "exited with code 3"


def test_a_service_that_waits_for_another_may_restart_and_is_then_watched_anew():
    assert outcome((5, NEW, ""), (99, AGAIN, ""), crashes_allowed=2) == ("passed", 15)


def test_a_version_that_stops_answering_fails_as_its_check_says():
    assert outcome((8, NEW, ""), (4, NEW, "500"), (9, NEW, "")) == ("passed", 12)
    assert outcome((8, NEW, ""), (99, NEW, "500")) == ("stopped answering (500)", 14)


def test_a_start_that_is_skipped_is_no_success():
    skipped = UnitState("inactive", "dead", "new", "exec-condition", "0")
    assert outcome((99, skipped, ""))[0].startswith("was not started")
