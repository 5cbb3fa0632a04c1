"""Waiting until services answer, and the last lines of one that does not."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.services.health.readiness_wait import JOINING_S, wait_until_services_answer
from picluster.services.logs.program_log import extract_program_lines
from picluster.services.logs.remote.reader import read_program_lines
from tests.dashboard.example import SCENES

HOME = Service("home", "home.service", RunMode.ONCE, "web")
STARTING, RUNNING, STOPPED, FAILED = (ServiceState(word) for word in ("starting", "running", "stopped", "failed"))


def waited(*phases, stopped=False):
    """Each phase is its length in seconds and the states on pi1 and pi2; the last one stays."""
    clock = [0.0]

    def snapshot():
        end_s = 0
        for length_s, *states in phases:  # noqa: B007  the last one is used
            if clock[0] < (end_s := end_s + length_s):
                break
        notes = {FAILED: "exited with code 1"}
        nodes = tuple(ServiceNodeView(f"pi{n}", state, 9 - n, notes.get(state, "")) for n, state in enumerate(states, 1))
        return replace(SCENES["services"], services=(ServiceView("home", HOME.unit, HOME.run, "web", nodes, stopped),))

    return wait_until_services_answer(
        [HOME], snapshot, str, lambda time_s: clock.append(clock.pop() + time_s), lambda: clock[0]
    )


def test_a_slow_start_and_a_move_to_another_node_are_waited_for():
    assert waited((50, STARTING, STOPPED), (2, FAILED, STOPPED), (50, FAILED, STARTING), (1, FAILED, RUNNING)) == []


def test_a_service_that_fails_everywhere_is_told_with_each_node_and_reason():
    [silent] = waited((5, STARTING, STOPPED), (1, FAILED, FAILED))
    assert silent.text == "home failed on pi1: exited with code 1; failed on pi2: exited with code 1"
    assert silent.node == "pi2"


def test_a_service_that_starts_nowhere_is_told_unless_a_user_stopped_it():
    assert [one.text for one in waited((1, STOPPED, STOPPED))] == ["home runs nowhere"]
    assert waited((1, STOPPED, STOPPED), stopped=True) == []


@pytest.mark.parametrize(("reports_s", "waited_s"), [(0, 0), (3, 3), (1_000, JOINING_S)])
def test_a_node_whose_executor_has_not_reported_yet_is_waited_for(reports_s, waited_s):
    def snapshot():
        absent = ServiceNodeView("pi2", ServiceState.MISSING, 0, reasons=(Reason(Code.NO_EXECUTOR),))
        nodes = (
            ServiceNodeView("pi1", RUNNING, 1),
            absent if sum(pauses) < reports_s else ServiceNodeView("pi2", STOPPED, 1),
        )
        return replace(SCENES["services"], services=(ServiceView("home", HOME.unit, HOME.run, "web", nodes),))

    pauses = []
    assert wait_until_services_answer([HOME], snapshot, str, pauses.append, lambda: sum(pauses)) == []
    assert waited_s <= sum(pauses) < waited_s + 1


@pytest.mark.parametrize("is_side_part", [True, False])
def test_the_check_of_a_side_container_is_waited_for_a_minute_and_then_only_told(is_side_part):
    there = ServiceNodeView("pi1", STARTING, reasons=(Reason(Code.CHECK_PENDING),))
    view, pauses = ServiceView("home", HOME.unit, HOME.run, "web", (there,), is_side_part=is_side_part), []
    seen, service = replace(SCENES["services"], services=(view,)), replace(HOME, app="home", start_s=300)
    [silent] = wait_until_services_answer([service], lambda: seen, str, pauses.append, lambda: sum(pauses))
    assert (silent.is_minor, sum(pauses) < 62) == (is_side_part, is_side_part)


@pytest.mark.parametrize(("runs_again", "is_given_up"), [(True, False), (False, True)])
def test_a_container_that_has_stopped_crashing_gets_the_time_to_prove_that(runs_again, is_given_up):
    def snapshot():
        reasons = (Reason(Code.KEEPS_CRASHING), *[Reason(Code.RUNS_AGAIN)] * (runs_again and sum(pauses) > 40))
        there = ServiceNodeView("pi1", FAILED, reasons=reasons) if sum(pauses) < 55 else ServiceNodeView("pi1", RUNNING)
        return replace(SCENES["services"], services=(ServiceView("home", HOME.unit, HOME.run, "web", (there,)),))

    pauses = []
    assert (
        bool(wait_until_services_answer([replace(HOME, app="home")], snapshot, str, pauses.append, lambda: sum(pauses)))
        is is_given_up
    )


def test_services_behind_a_failed_one_are_not_waited_for_wherever_they_stand():
    app, migrate = replace(HOME, name="app", after=("migrate",)), replace(HOME, name="migrate", start_s=1_800)
    states = {"app": STARTING, "migrate": FAILED}
    views = tuple(
        ServiceView(name, "", RunMode.ONCE, "web", (ServiceNodeView("pi1", state, 1),)) for name, state in states.items()
    )
    pauses = []
    silent = wait_until_services_answer(
        [app, migrate], lambda: replace(SCENES["services"], services=views), str, pauses.append, lambda: sum(pauses)
    )
    assert [one.service for one in silent] == [app, migrate]
    assert sum(pauses) < app.start_s


def test_the_programs_own_lines_are_shown_once():
    run = ["1.5 podman[7]: container start", "1.6 home[8]: Traceback: \x1b", "   no such table", "1.7 systemd[1]: Failed."]
    assert extract_program_lines(run * 3) == ["Traceback: ", "no such table"]
    assert extract_program_lines([*run, "1.8 conmon[9]: conmon 0f21 <nwarn>: Failed"]) == extract_program_lines(run)
    assert extract_program_lines(run[-1:]) == ["Failed."]
    assert extract_program_lines(run[-1:], only_own=True) == []


def test_the_log_of_a_second_copy_is_read_as_the_journal_is(tmp_path):
    log = "".join(f"1970-01-01T01:00:0{number}.123456789+01:00 stderr F line: {number}\n" for number in range(4)) + "1970-01"
    file = tmp_path / "log"
    file.write_text(log)
    assert extract_program_lines(read_program_lines(file, 9, 1.0)) == ["line: 1", "line: 2", "line: 3"]
    assert extract_program_lines(read_program_lines(file, 9, 1.0, 3.0)) == ["line: 1", "line: 2"]


@pytest.mark.slow
@pytest.mark.parametrize(("works_s", "waited_s"), [(0, 60), (150, 180), (10**6, 3_600)])
def test_the_start_of_an_app_is_waited_for_while_it_makes_progress(works_s, waited_s):
    clock, view = [0.0], ServiceView("home", HOME.unit, HOME.run, "web", (ServiceNodeView("pi1", STARTING, 0, ""),))
    cluster, service = replace(SCENES["services"], services=(view,)), replace(HOME, app="home")
    times = (lambda time_s: clock.append(clock.pop() + time_s), lambda: clock[0])
    assert wait_until_services_answer([service], lambda: cluster, str, *times, lambda *_: clock[0] < works_s)
    assert waited_s <= clock[0] <= waited_s + 35


@pytest.mark.parametrize(
    ("untouched", "on_pi2", "waits"), [([], STOPPED, True), (["home"], STOPPED, False), (["home"], STARTING, True)]
)
def test_the_failure_of_a_service_that_the_edit_has_not_touched_is_told_at_once(untouched, on_pi2, waits):
    nodes = (ServiceNodeView("pi1", FAILED, 1), ServiceNodeView("pi2", on_pi2, 1))
    snapshot = replace(SCENES["services"], services=(ServiceView("home", HOME.unit, HOME.run, "web", nodes),))
    pauses = []
    [silent] = wait_until_services_answer(
        [HOME], lambda: snapshot, str, pauses.append, lambda: sum(pauses), untouched=untouched
    )
    assert (silent.service, bool(pauses)) == (HOME, waits)
