"""The executor's turn, with a systemd, processes and an agent that are played: what is asked of whom."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.conditions.reasons import Code, Reason, encode_reasons, make_reason
from picluster.core.model.executor_messages import Drain, Drained, Guard, Hold, Leave, Left, Restart, Status, Task
from picluster.core.model.services import ServiceState
from picluster.core.model.volume_notes import format_opening_note
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.service_monitor import ASK_ALL_NS
from picluster.services.daemon.start_permits import Permits
from picluster.services.daemon.world import ExecutorDependencies
from picluster.services.rules.lifecycle import IDLE_NS
from tests.services.daemon.board import HOME, NAMES, WITH_DATA, Board, S, Systemd, restarted


@pytest.fixture
def board(tmp_path):
    board = Board(tmp_path / "leases")
    board.hears(Guard(()))
    board.said.clear()
    return board


def test_a_new_executor_reports_nothing_until_it_knows_all_services(tmp_path):
    """A renewal comes first, and names only the services of its address."""
    board = Board(tmp_path / "leases")
    assert board.holds(HOME, 3) == 1
    assert board.said == []
    board.hears(Guard((HOME, NAMES)))
    assert board.told().keys() == {"home", "names"}


def test_a_renewal_that_came_during_a_restart_keeps_the_service_alive_until_its_own_end(board):
    board.holds(HOME, 1)
    killed = []
    board.world.processes.kill = killed.append
    restarted(board, Hold("home", board.now_ns + 12 * S, (HOME,)))
    assert (board.hears(), killed) == ([], [])
    board.now_ns += 3 * S
    board.hears()
    assert set(killed) == {"home"}


@pytest.mark.parametrize(("away_s", "is_killed"), [(7, False), (8, True)])
def test_a_service_with_a_volume_is_killed_if_its_permit_has_ended_during_the_restart(board, away_s, is_killed):
    board.holds(WITH_DATA, 1)
    killed = []
    board.world.processes.kill = killed.append
    restarted(board, Hold("home", board.now_ns + 12 * S, (WITH_DATA,)), away_s=away_s)
    [(_, life_end_ns)] = board.world.permits.read()
    board.hears()
    assert (bool(killed), life_end_ns < board.now_ns + S) == (is_killed, is_killed)


def test_what_came_during_a_restart_causes_no_report_before_systemd_has_answered(board):
    restarted(board, Guard((HOME, NAMES)))
    board.hears()
    assert board.said == []


@pytest.mark.parametrize("has_run", [False, True])
def test_a_renewal_that_came_during_a_restart_starts_nothing(board, has_run):
    board.holds(HOME, int(has_run))
    board.systemd.states.clear()
    restarted(board, Hold("home", board.now_ns + 12 * S, (HOME,)))
    assert board.hears(Guard((HOME,))) == []


def test_a_service_that_runs_everywhere_is_left_to_systemd_until_somebody_stops_it(board):
    board.systemd.states[NAMES.unit] = "active"
    assert board.hears(Guard((NAMES,))) == []
    assert board.executor.pause_s == IDLE_NS / 1e9, "and needs no look"
    stopped = Task(NAMES.name, NAMES.unit, once=False, stopped=True)
    assert board.hears(Guard((stopped,))) == [("stop", NAMES.unit)]
    assert board.told() == {"names": ServiceState.STOPPED}
    assert board.hears(Restart("names")) == [], "it is to stay stopped"
    assert board.hears(Guard((NAMES,)), Restart("names")) == [("restart", NAMES.unit)]
    assert board.told() == {"names": ServiceState.RUNNING}


def test_a_restart_between_two_looks_is_a_new_run_once_it_has_happened(board):
    def states():
        return [status.reports[0].state for status in board.said]

    board.systemd.states[NAMES.unit], board.details["MainPID"] = "active", "7"
    board.hears(Guard((NAMES,)), Restart("names"))
    assert states() == [ServiceState.RUNNING], "its requests may still be ending"
    board.details["MainPID"] = "8"
    board.hears()
    assert states() == [ServiceState.RUNNING, ServiceState.STARTING, ServiceState.RUNNING]


@pytest.mark.parametrize(("image", "code"), [("", None), ("/image", 3)])
def test_the_restarts_by_systemd_are_counted_with_the_last_exit(board, image, code):
    task = replace(NAMES, image=image)
    board.systemd.states[task.unit], board.details["NRestarts"] = "active", "4"
    board.hears(Guard((task,)))
    assert (board.said[-1].reports[0].restarts, board.said[-1].reports[0].last_exit) == (0, None)
    board.details |= {"NRestarts": "6", "own note": "abc 3"}
    for _ in range(3):
        board.now_ns += 3 * S
        board.hears()
    [report] = board.said[-1].reports
    assert (report.restarts, report.last_exit.code, report.last_exit.is_crash) == (2, code, True)


def test_systemd_is_rarely_asked_about_a_service_that_runs_elsewhere(board):
    def queries_in_ten_turns():
        board.systemd.queries.clear()
        for _ in range(5):
            board.hears()
        return len(board.systemd.queries)

    board.hears(Guard((HOME,)))
    assert queries_in_ten_turns() == 0
    board.now_ns += ASK_ALL_NS
    assert queries_in_ten_turns() == 1
    board.hears(Hold("web", board.now_ns + 60 * S, (HOME,)))
    board.systemd.states[HOME.unit] = "inactive"
    assert queries_in_ten_turns() == 10, "its start may wait for another unit"


@pytest.mark.parametrize(("service", "is_affected"), [("", True), ("home", True), ("other", False)])
def test_damage_on_the_card_is_a_doubt_and_lets_a_service_run(board, service, is_affected):
    reason = make_reason(Code.CARD_DAMAGED, "its image", service)
    board.details["own note"] = encode_reasons(reason)
    board.hears(Guard((HOME,)))
    assert board.report() == (ServiceState.STOPPED, str(reason) if is_affected else "")
    assert board.holds(HOME, 2) == 1, "if no other node takes the address"
    assert board.report()[0] is ServiceState.RUNNING


def test_a_service_has_its_own_note_while_it_runs(board):
    board.details["own note"] = "a renewal has failed"
    for state, note in (("active", "a renewal has failed"), ("inactive", "")):
        board.systemd.states[NAMES.unit] = state
        board.hears(Guard((NAMES,)))
        assert [one.reports for one in board.said if isinstance(one, Status)][-1][0].note == note


def test_a_service_that_runs_once_restarts_under_its_lease(board):
    assert board.hears(Hold("home", 99 * S, (HOME,))) == [("start", HOME.unit)]
    assert board.hears(Restart("home")) == [("stop", HOME.unit), ("start", HOME.unit)]
    assert board.told() == {"home": ServiceState.RUNNING}


@pytest.mark.parametrize(("note", "then"), [("its data is on pi1", ServiceState.STOPPED), ("", ServiceState.FAILED)])
def test_a_start_without_its_data_does_not_count_as_a_failure_once_that_is_there(board, note, then):
    home = replace(HOME, volumes=("home",))
    board.systemd.start = lambda unit: board.systemd.states.update({unit: "failed"})
    board.note = note
    board.hears(Hold("home", 99 * S, (home,)))
    assert board.told() == {"home": ServiceState.MISSING if note else ServiceState.FAILED}
    board.hears(Leave("home", 1, 99 * S, (home,)))
    board.note = ""
    board.hears(Guard((home,)))
    assert board.told() == {"home": then}


def test_starts_that_were_refused_at_the_first_up_do_not_spoil_the_first_takeover(board):
    board.note = "its newest data is on pi2"
    board.restarts_often(WITH_DATA, "activating")
    board.leaves(WITH_DATA)
    board.note, board.details["NRestarts"] = "", "0"
    board.holds(WITH_DATA, 2)
    assert board.report() == (ServiceState.RUNNING, "")
    assert ServiceState.FAILED not in {status.reports[0].state for status in board.said if isinstance(status, Status)}


def test_old_crashes_say_nothing_about_a_start_after_a_takeover(board):
    board.restarts_often(HOME)
    board.leaves(HOME)
    assert board.report() == (ServiceState.FAILED, "keeps crashing")
    board.details["NRestarts"] = "0"
    board.starts_end_in("activating")
    board.holds(HOME, 1)
    assert board.report() == (ServiceState.STARTING, "")
    board.systemd.states[HOME.unit] = "active"
    board.holds(HOME, 1)
    assert board.report() == (ServiceState.RUNNING, "")


@pytest.mark.slow
@pytest.mark.parametrize("state", ["inactive", "failed"])
def test_a_refused_start_shows_its_cause_and_is_repeated_until_that_has_ended(board, state):
    board.starts_end_in(state, "no majority")
    board.holds(WITH_DATA, 1)
    board.said.clear()
    assert 20 <= board.holds(WITH_DATA, 600) <= 24, "ever more rarely, and never given up"
    assert {(status.reports[0].state, status.reports[0].note) for status in board.said} == {
        (ServiceState.MISSING, "its volume cannot be opened: no majority")
    }
    board.starts_end_in("active")
    assert board.holds(WITH_DATA, 32) == 1
    assert board.report() == (ServiceState.RUNNING, "")


@pytest.mark.slow
def test_a_start_in_the_queue_of_systemd_is_no_crash(board):
    board.starts_end_in("inactive")
    board.details["Job"] = "41"
    assert board.holds(HOME, 120) == 1
    assert board.report() == (ServiceState.STARTING, "it is waiting for another unit (see systemctl list-jobs)")
    board.holds(HOME, 15)
    assert board.report() == (ServiceState.FAILED, "it is waiting for another unit (see systemctl list-jobs)")


def test_a_start_has_not_failed_while_a_busy_systemd_owes_its_answer(board):
    board.starts_end_in("inactive")
    board.details["Job"] = None
    board.holds(HOME, 60)
    assert board.report()[0] is ServiceState.STARTING
    board.details["Job"] = "0"
    board.holds(HOME, 1)
    assert board.report()[0] is ServiceState.FAILED


@pytest.mark.parametrize(("state", "job"), [("", ""), ("inactive", None), ("inactive", "41")])
def test_an_address_stays_until_a_busy_systemd_has_cancelled_a_start(board, state, job):
    """The start may have passed the check of its permit, and be between two of its commands."""
    systemd = board.systemd
    board.starts_end_in(state)
    board.details["Job"] = job
    board.holds(HOME, 1)
    systemd.stop = lambda unit: systemd.asked.append(("stop", unit))
    systemd.forget = lambda unit: systemd.states.update({unit: ""})
    assert board.hears(Leave("home", 1, board.now_ns + 9 * S, (HOME,))) == [("stop", HOME.unit)]
    assert Left("home", 1) not in board.said
    systemd.states[HOME.unit] = "inactive"
    board.hears()
    assert Left("home", 1) in board.said


@pytest.mark.parametrize(("state", "job"), [("", ""), ("inactive", None), ("inactive", "41"), ("activating", "")])
def test_a_start_without_a_process_is_cancelled_at_the_end_of_the_lease(board, state, job):
    board.starts_end_in(state)
    board.details["Job"] = job
    board.holds(HOME, 1)
    board.now_ns += 9 * S
    assert board.hears() == [("stop", HOME.unit)]


def test_a_node_whose_start_was_refused_becomes_a_successor_again_by_itself(board):
    board.starts_end_in("inactive", "no majority")
    board.holds(WITH_DATA, 20)
    board.leaves(WITH_DATA)
    assert board.report()[0] is ServiceState.MISSING
    board.now_ns += 45 * S
    board.hears(Guard((WITH_DATA,)))
    assert board.report() == (ServiceState.STOPPED, "")


def test_a_service_starts_at_once_when_its_data_has_come(board):
    board.note = "its newest data is on pi2"
    board.starts_end_in("inactive", "the newest data of home is on pi2")
    board.holds(WITH_DATA, 100)
    assert board.report() == (ServiceState.MISSING, board.note)
    board.note = ""
    board.starts_end_in("active")
    assert board.holds(WITH_DATA, 1) == 1
    assert board.report() == (ServiceState.RUNNING, "")


def test_a_start_that_waits_for_its_volume_beyond_its_time_limit_does_not_crash(board):
    board.opening = format_opening_note(board.now_ns - 5 * S, "its data waits for pi1")
    board.restarts_often(WITH_DATA, "activating")
    assert board.report() == (ServiceState.STARTING, "its data waits for pi1")


def test_a_program_that_crashes_is_found_although_each_restart_opens_its_volume(board):
    board.systemd.states[HOME.unit] = "activating"
    for restarts in range(4):
        board.details["NRestarts"], board.opening = str(restarts), format_opening_note(board.now_ns + S // 2)
        board.holds(WITH_DATA, 1)
    assert board.report() == (ServiceState.FAILED, "keeps crashing")


@pytest.mark.parametrize("task", [HOME, replace(HOME, image="/manifest")])
def test_a_failure_on_a_full_card_ends_when_the_card_has_room(board, task):
    board.is_card_full = True
    board.hears(Guard((task,)))
    assert board.report() == ((ServiceState.MISSING, "its card is full") if task.image else (ServiceState.STOPPED, ""))
    board.starts_end_in("failed")
    board.holds(task, 30)
    board.leaves(task)
    assert board.report() == (ServiceState.MISSING, "its card is full")
    board.is_card_full = False
    board.hears(Guard((task,)))
    assert board.report() == (ServiceState.STOPPED, "")


def test_a_node_with_a_full_run_cannot_have_a_service_until_it_has_room(board):
    board.holds(HOME, 1)
    board.is_run_full = True
    board.holds(HOME, 3)
    assert board.report() == (ServiceState.RUNNING, "")
    board.leaves(HOME)
    assert board.report() == (ServiceState.MISSING, "its /run is full")
    board.is_run_full = False
    board.hears(Guard((HOME,)))
    assert board.report() == (ServiceState.STOPPED, "")


def test_a_node_that_would_refuse_the_start_says_so_before_any_attempt(board):
    board.details["held back"] = "yes"
    board.hears(Guard((HOME,)))
    assert board.report() == (ServiceState.MISSING, "its recovery is not finished")
    board.hears(Guard((replace(HOME, stopped=True),)))
    assert board.report()[0] is ServiceState.STOPPED, "a recovery can bring the address here"
    del board.details["held back"]
    board.hears(Guard((HOME,)))
    assert board.report() == (ServiceState.STOPPED, "")


def test_a_container_that_runs_stays_on_a_full_card(board):
    task = replace(HOME, image="/manifest")
    board.holds(task, 1)
    board.is_card_full = True
    board.holds(task, 3)
    assert board.report() == (ServiceState.RUNNING, "")


def test_a_node_is_no_successor_until_the_replicator_has_checked_its_copy(board):
    """After a boot, and while `up` brings the replicator."""
    guard = Guard((replace(HOME, volumes=("home",)),))
    for board.note, state in ((None, ServiceState.MISSING), ("", ServiceState.STOPPED)):
        board.hears(guard)
        assert board.told() == {"home": state}


def test_a_service_that_was_killed_earlier_has_not_failed_while_it_starts_again(board):
    """systemd's last word is `failed`, and the next one comes a turn later."""
    board.systemd.states[HOME.unit] = "failed"
    board.systemd.start = lambda _unit: None
    board.systemd.forget = lambda unit: board.systemd.states.update({unit: ""})
    board.hears(Hold("home", 99 * S, (HOME,)))
    board.systemd.states[HOME.unit] = "activating"
    board.hears()
    assert {one.reports[0].state for one in board.said} == {ServiceState.STARTING}


def test_requests_have_ended_when_their_unit_has_stopped(board):
    unit = "picluster-drain-front-door.service"
    board.systemd.stop = lambda unit: board.systemd.states.update({unit: "deactivating"})
    assert board.hears(Drain("web", 3, unit)) == []
    assert board.executor.pause_s < 0.1
    assert Drained("web", 3) not in board.said
    board.systemd.states[unit] = "inactive"
    assert board.hears() == [("start", unit)], "for the next time"
    assert board.said.count(Drained("web", 3)) == 1


@pytest.mark.parametrize("task", [HOME, NAMES])
def test_a_service_that_systemd_keeps_restarting_has_failed_until_a_user_restarts_it(board, task):
    board.systemd.states[task.unit] = "active"
    for restarts in range(4):
        board.details["NRestarts"] = str(restarts)
        board.now_ns += 3 * S
        board.hears(Hold("home", 99 * S, (task,)) if task.once else Guard((task,)))
    [report] = board.said[-1].reports
    assert (report.state, report.note) == (ServiceState.FAILED, "keeps crashing")
    board.hears(Restart(task.name))
    assert board.told() == {task.name: ServiceState.RUNNING}


def test_a_failure_from_before_a_stop_is_not_told_after_the_next_order_to_start(board):
    """The order comes at once, and the lease that allows the start with its next renewal."""
    board.starts_end_in("failed")
    board.holds(HOME, 2)
    board.holds(replace(HOME, stopped=True), 1)
    board.starts_end_in("active")
    board.hears(Guard((HOME,)))
    assert board.told() == {"home": ServiceState.STARTING}
    assert board.holds(HOME, 1) == 1
    assert board.told() == {"home": ServiceState.RUNNING}


def test_a_failure_is_told_with_its_reason(board):
    board.systemd.states[NAMES.unit] = "failed"
    board.details = {"Result": "exit-code", "ExecMainStatus": "3"}
    board.hears(Guard((NAMES,)))
    assert board.said[-1].reports[0].note == "exited with code 3"


def test_what_nobody_knows_is_not_restarted(board):
    assert board.hears(Restart("other")) == []


def test_it_does_not_answer_each_word_of_systemd_with_a_question(board):
    """systemd tells of units that it was asked about and does not know; that must not go on for ever."""
    board.hears(Guard((HOME,)))
    board.systemd.talks = False
    looks = []
    board.systemd.request_states = looks.append
    began_ns, pause_ns = board.now_ns, round(board.executor.pause_s * S)
    while board.now_ns < began_ns + pause_ns:
        board.executor.turn()
        board.now_ns += S // 1_000
    assert not looks
    board.now_ns = began_ns + 2 * S
    board.executor.turn()
    assert looks


@pytest.mark.parametrize(("reader_until_s", "released"), [(11, ["kill home", "kill reader", "diary"]), (99, ["kill home"])])
def test_waiting_writes_are_released_only_when_all_their_programs_are_killed(tmp_path, reader_until_s, released):
    done, home, reader = [], replace(HOME, volumes=("diary",)), Task("reader", "reader.service", volumes=("diary",))
    holds = [Hold("web", 11 * S, (home,)), Hold("other", reader_until_s * S, (reader,))]
    agent = SimpleNamespace(requests=lambda: holds, say=str)
    processes = SimpleNamespace(pids=lambda _: frozenset({7}), kill=lambda name: done.append(f"kill {name}"))
    world = ExecutorDependencies(
        lambda: 10 * S, agent, Systemd(), processes, Permits(tmp_path), bool, 1_024, pytest.fail, str
    )
    Executor(replace(world, end_wait=done.append)).turn()
    assert done == released


def test_kills_at_the_end_of_a_lease_are_no_crashes_although_systemd_tells_of_them_later(board):
    """An executor that has hung kills until it hears of the renewal, and systemd restarts the service each time."""
    board.holds(HOME, 1)
    board.now_ns += 9 * S
    killed, world = [], board.world
    processes = SimpleNamespace(pids=world.processes.pids, kill=killed.append)
    board.executor = Executor(replace(world, processes=processes))
    board.details["NRestarts"] = "0"
    board.hears(Guard((HOME,)))
    assert killed
    board.hears(Hold("home", board.now_ns + 9 * S, (HOME,)))
    board.details["NRestarts"] = "3"
    board.holds(HOME, 3)
    assert board.report() == (ServiceState.RUNNING, "")
    board.details["NRestarts"] = "6"
    board.holds(HOME, 1)
    assert board.report()[0] is ServiceState.FAILED, "later crashes count"


@pytest.mark.parametrize(
    ("database", "app", "waits"),
    [("activating", "activating", True), ("activating", "active", False), ("", "activating", False)],
)
def test_an_app_that_systemd_restarts_beside_its_database_waits_for_that(board, database, app, waits):
    """Or it would crash until its database answers, and cost the Pi its address."""
    tasks = (replace(NAMES, once=True), replace(HOME, after=(NAMES.name,)))
    board.hears(Hold("home", board.now_ns + 9 * S, tasks))
    board.systemd.states = {NAMES.unit: database, HOME.unit: app}
    assert board.hears() == [("stop", HOME.unit)] * waits
    board.systemd.states[NAMES.unit] = "active"
    assert board.hears() == [("start", HOME.unit)] * waits


def test_a_restart_whose_stop_needs_sigkill_is_no_failure(board):
    """As when `up` restarts a program that ignores SIGTERM: the unit is `failed` between its stop and its start."""
    board.hears(Hold("home", 999 * S, (HOME,)))
    board.systemd.states[HOME.unit] = "deactivating"
    board.hears()
    board.now_ns += HOME.stop_s * S
    board.systemd.states[HOME.unit] = "failed"
    assert board.hears() == [("start", HOME.unit)]
    reported = {report.state for status in board.said if isinstance(status, Status) for report in status.reports}
    assert ServiceState.FAILED not in reported


@pytest.mark.slow
@pytest.mark.parametrize(("state", "code"), [("inactive", Code.RESTORE_UNFINISHED), ("failed", Code.REFILL_UNFINISHED)])
def test_a_start_that_unfinished_data_blocks_shows_its_cause_and_is_no_crash(board, state, code):
    def start(unit):
        board.systemd._do("start", unit, state)
        board.details["start note"] = f"{board.now_ns + 1} refused {code.value}\n"

    board.systemd.start = start
    assert board.holds(HOME, 100) > 3
    assert board.report() == (ServiceState.MISSING, str(Reason(code)))
    board.holds(replace(HOME, stopped=True), 1)
    board.starts_end_in("active")
    assert board.holds(HOME, 2) == 1
    assert board.report() == (ServiceState.RUNNING, "")


@pytest.mark.parametrize(("has_left", "starts"), [(False, 0), (True, 1)])
def test_a_new_executor_does_not_repeat_work_that_was_done_under_this_lease(board, has_left, starts):
    job = replace(HOME, restart="no")
    assert board.holds(job, 2) == 1
    board.systemd.states.clear()
    board.details["own note"] = "invocation 0"
    assert board.holds(job, 2) == 0
    if has_left:
        board.leaves(job)
    restarted(board, away_s=1)
    board.hears(Guard((job,)))
    assert board.holds(job, 2) == starts


def test_a_new_executor_does_not_report_a_running_service_as_starting(board):
    board.holds(HOME, 1)
    board.world.processes.pids = lambda _name: frozenset({7})
    board.systemd.states[HOME.unit] = ""
    restarted(board, away_s=1)
    board.said.clear()
    board.hears(Guard((HOME,)))
    board.holds(HOME, 2)
    assert board.said == []


@pytest.mark.parametrize("task", [HOME, NAMES], ids=["once", "everywhere"])
def test_a_new_executor_waits_a_moment_for_the_state_of_a_service_whose_processes_it_cannot_see(tmp_path, task):
    board = Board(tmp_path / "leases")
    board.systemd.states[task.unit] = ""
    board.hears(Guard((task,)))
    assert board.said == []
    board.now_ns += 3 * S
    board.hears(Guard((task,)))
    assert board.told().keys() == {task.name}


def test_a_new_executor_does_not_report_a_running_service_as_stopping_before_its_first_renewal(board):
    board.holds(HOME, 1)
    restarted(board, away_s=1)
    board.hears(Guard((HOME,)))
    assert board.told() == {"home": ServiceState.RUNNING}


def let_rest(board, seconds, tasks=(HOME,)):
    """Turns as the executor asks for them, with an agent that renews the lease. Returns how many were whole passes."""
    passes, end_ns = 0, board.now_ns + round(seconds * S)
    while board.now_ns < end_ns:
        board.now_ns += min(S // 4, round(board.executor.pause_s * S) + 1)
        board.waiting += [Guard((HOME,)), *([Hold("home", board.now_ns + 3 * S, tasks)] if tasks else [])]
        board.systemd.queries.clear()
        asked_ns = board.executor._monitor._asked_ns
        board.executor.turn()
        passes += board.executor._monitor._asked_ns != asked_ns
    return passes


@pytest.mark.parametrize("tasks", [(HOME,), ()], ids=["holder", "successor"])
def test_at_rest_services_are_looked_at_only_for_each_report(board, tasks):
    board.systemd.talks = False
    let_rest(board, 4, tasks)
    board.said.clear()
    assert let_rest(board, 20, tasks) == len(board.said) == 10


@pytest.mark.parametrize("phase_s", [0, 0.5, 1, 1.5])
@pytest.mark.parametrize("event", ["its lease ends", "it starts without a lease"])
def test_rest_delays_no_kill(board, event, phase_s):
    board.systemd.talks, killed_ns = False, []
    board.world.processes.kill = lambda _name: killed_ns.append(board.now_ns)
    let_rest(board, 4 + phase_s, (HOME,) if event == "its lease ends" else ())
    board.systemd.states[HOME.unit] = "active"
    board.systemd.stop = lambda _unit: None
    began_ns = board.now_ns
    let_rest(board, 1.8, ())
    assert killed_ns[0] - began_ns <= 1.501 * S


def test_a_note_of_the_replicator_ends_the_rest(board):
    board.systemd.talks = False
    board.executor = Executor(replace(board.world, notes_stamp=lambda: hash(board.note)))
    let_rest(board, 4.1, ())
    assert let_rest(board, 1, ()) == 0
    board.note = "changed"
    assert let_rest(board, 0.5, ()) == 1
