"""What the executor does with a service whose lease is late, and which cause it tells."""

from dataclasses import replace

import pytest

from picluster.core.model.executor_messages import Guard, Hold, Leave, ServiceLease
from picluster.core.model.services import ServiceState
from picluster.core.model.volume_notes import format_kill_note, kill_note_name
from picluster.services.daemon.daemon import Executor
from picluster.services.rules.pauses import KillCause
from tests.services.daemon.board import NAMES, WITH_DATA, Board, S, restarted

APP = replace(WITH_DATA, may_pause=True, restart="always")


class PausingBoard(Board):
    def __init__(self, directory):
        super().__init__(directory)
        self.done = []
        self.leases = {}
        self.frozen = False
        self.is_spawning = False
        self.has_freezer = True
        self.world.processes.kill = self.kill
        self.notes = {}
        self.world = replace(
            self.world, freezer=self, leases=lambda: self.leases, volume_note=lambda name: self.notes.get(name, "")
        )
        self.executor = Executor(self.world)
        self.hears(Guard((APP,)))
        self.renew()

    def set_frozen(self, _service, *, frozen):
        if not self.has_freezer:
            raise FileNotFoundError
        self.frozen = frozen
        self.done.append("freeze" if frozen else "thaw")

    def is_frozen(self, _service):
        return self.frozen

    def blocks_systemd(self, _service):
        return self.is_spawning

    def kill(self, _service):
        self.frozen = False
        self.systemd.states[APP.unit] = "inactive"
        self.done.append("kill")

    def renew(self, alone_since_ns=1, address="home"):
        self.leases["home"] = ServiceLease(self.now_ns + 3 * S, alone_since_ns, may_pause=True)
        return self.hears(Hold(address, self.now_ns + 3 * S, (APP,), alone_since_ns=alone_since_ns))

    def note_kill(self, *, is_taken, ago_s=0):
        self.notes[kill_note_name("home")] = format_kill_note(self.now_ns - ago_s * S, is_taken=is_taken)

    def wait(self, seconds):
        self.now_ns += int(seconds * S)
        return self.hears()


@pytest.fixture
def board(tmp_path):
    return PausingBoard(tmp_path)


def test_it_goes_on_without_a_request_to_systemd_and_keeps_its_age(board):
    assert board.wait(2) == board.wait(600) == []
    assert board.report() == (ServiceState.STOPPED, "paused until its lease is renewed")
    assert board.executor.pause_s > 0.4
    assert board.renew() == []
    assert board.done == ["freeze", "thaw"]
    assert board.report() == (ServiceState.RUNNING, "")
    assert board.said[-1].reports[0].for_s > 600


def renew_without_proof(board):
    taken_ns = board.now_ns
    board.renew(taken_ns)
    board.wait(2)
    assert board.done == ["freeze"], "the last voter may still answer"
    board.renew(taken_ns)


ENDS = {
    "a successor": (lambda board: board.hears(Leave("home", 1, 0, (APP,), is_taken=True)), KillCause.SUCCESSOR),
    "no proof": (renew_without_proof, KillCause.UNPROVEN),
    "stopped by hand": (lambda board: board.hears(Guard((replace(APP, stopped=True),))), KillCause.STOPPED),
    "runs everywhere": (lambda board: board.hears(Guard((replace(APP, once=False, may_pause=False),))), KillCause.STOPPED),
    "removed": (lambda board: board.hears(Guard(())), KillCause.STOPPED),
    "another address": (lambda board: board.renew(address="other"), KillCause.STOPPED),
    "an agent of 0.5.0": (lambda board: board.hears(Hold("home", board.now_ns + 3 * S, (WITH_DATA,))), KillCause.STOPPED),
    "systemd waits": (lambda board: setattr(board, "is_spawning", True), KillCause.STOPPED),
    "the executor stops": (lambda board: board.executor.close(), KillCause.STOPPED),
    "thawed by hand": (lambda board: setattr(board, "frozen", False), KillCause.STOPPED),
}


@pytest.mark.parametrize(("end", "cause"), ENDS.values(), ids=ENDS)
def test_every_other_end_is_a_kill_with_its_cause(board, end, cause):
    board.wait(10)
    end(board)
    board.hears()
    assert board.done == ["freeze", "kill"]
    notes = {report.note for answer in board.said for report in getattr(answer, "reports", ())}
    assert f"killed by picluster because {cause.value}" in notes


@pytest.mark.parametrize(
    ("is_taken", "ago_s", "cause"),
    [(True, 0, KillCause.SUCCESSOR), (False, 0, KillCause.VOLUME_CLOSED), (True, 15, KillCause.STOPPED)],
    ids=["taken over", "lease ended", "killed in an earlier pause"],
)
@pytest.mark.parametrize(
    ("is_frozen", "has_processes", "state"),
    [
        (True, True, "spawning"),
        (True, True, "deactivating"),
        (True, False, "active"),
        (True, False, "inactive"),
        (False, True, "active"),
        (False, True, "deactivating"),
        (False, False, "inactive"),
    ],
)
def test_the_cause_does_not_depend_on_how_far_a_kill_has_got(board, is_taken, ago_s, cause, is_frozen, has_processes, state):
    board.wait(10)
    board.hears()
    board.note_kill(is_taken=is_taken, ago_s=ago_s)
    board.frozen = is_frozen
    board.is_spawning = state == "spawning"
    board.systemd.states[APP.unit] = "active" if board.is_spawning else state
    board.world.processes.pids = lambda _service: frozenset({7} if has_processes and "kill" not in board.done else ())
    board.hears()
    assert board.done == ["freeze", "kill", *["thaw"] * (is_frozen and not has_processes)]
    assert board.report()[1] == f"killed by picluster because {cause.value}"


def test_the_note_alone_kills_nothing(board):
    board.wait(10)
    board.note_kill(is_taken=True)
    board.hears()
    board.renew()
    assert board.done == ["freeze", "thaw"]


def test_it_is_killed_at_once_where_the_kernel_cannot_freeze(board):
    board.has_freezer = False
    board.wait(1.3)
    assert board.done == ["kill"]


@pytest.mark.parametrize(("alone_for_s", "done"), [(15, []), (1, ["freeze"])])
def test_a_new_executor_follows_the_lease_that_the_agent_has_recorded(board, alone_for_s, done):
    restarted(board)
    board.leases["home"] = ServiceLease(board.now_ns + 3 * S, board.now_ns - alone_for_s * S, may_pause=True)
    board.hears()
    assert board.done == done


def test_a_new_executor_gives_a_service_that_the_replicator_has_killed_its_time_to_end(board):
    board.wait(10)
    restarted(board)
    board.note_kill(is_taken=True)
    board.frozen = False
    board.world.processes.kill = board.done.append
    board.wait(0)
    board.wait(5)  # a reset of the board fails the test
    board.hears(Guard((APP,)))
    assert KillCause.SUCCESSOR.value in board.report()[1]


def test_a_removed_neighbour_does_not_keep_it_from_following_the_record(board):
    board.hears(Hold("home", board.now_ns + 3 * S, (APP, replace(NAMES, once=True))))
    board.renew()
    board.leases["home"] = ServiceLease(board.now_ns + 8 * S, 1, may_pause=True)
    board.wait(5)
    assert board.done == []
