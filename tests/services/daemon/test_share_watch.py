"""A node without a share is no successor, and mounts it when its server is back."""

import os
import subprocess
from dataclasses import replace
from functools import partial

import pytest

from picluster.core.model.executor_messages import Guard
from picluster.core.model.services import ServiceState
from picluster.services.daemon.daemon import Executor
from picluster.services.system.shares import Shares, list_shares_in_check
from tests.patience import until
from tests.services.daemon.board import HOME, Board, S
from tests.support.step_script import StepScript

TASK, UNIT = replace(HOME, shares=("/nas",)), "nas.mount"
LACKS = (ServiceState.MISSING, "the share /nas is not mounted")


@pytest.fixture
def board(tmp_path):
    board = Board(tmp_path / "leases")
    board.kind = ""
    board.executor = Executor(replace(board.world, file_system=lambda _share: board.kind))
    board.hears(Guard((TASK,)))
    return board


def mounts(board, seconds, **more):
    attempts = 0
    for _ in range(seconds):
        board.now_ns += S
        attempts += board.hears(Guard((TASK,), **more)).count(("start", UNIT))
    return attempts


def test_a_missing_share_is_named_and_tried_again_outside_maintenance(board):
    assert (mounts(board, 30), mounts(board, 30, maintenance=True), board.report()) == (2, 0, LACKS)
    board.kind = "nfs4"
    assert (mounts(board, 30), board.report()) == (0, (ServiceState.STOPPED, ""))


def test_starts_without_it_are_no_crashes_and_the_next_one_follows_at_once(board):
    board.starts_end_in("failed")
    board.holds(TASK, 120)
    assert board.report() == LACKS
    board.kind = "cifs"
    board.starts_end_in("active")
    assert (board.holds(TASK, 2), board.report()) == (1, (ServiceState.RUNNING, ""))


def test_a_start_that_hangs_in_a_share_names_it_within_seconds(tmp_path):
    board, script = Board(tmp_path / "leases"), StepScript(tmp_path / "node")
    script.stand_in("findmnt", f"read -r _ <{tmp_path}/server")  # it waits, as for a server that is off
    os.mkfifo(tmp_path / "server")
    with (
        subprocess.Popen([script.path, "check-shares", tmp_path], stdout=subprocess.DEVNULL) as step,
        (tmp_path / "server").open("w"),
    ):
        until(script.take_calls, "the step looks into the share")
        in_check = partial(list_shares_in_check, lambda _service: [os.getpid(), step.pid])
        board.executor = Executor(replace(board.world, file_system=lambda _share: "nfs4", shares_in_check=in_check))
        board.hears(Guard((TASK,)))
        board.starts_end_in("activating")
        board.holds(TASK, 2)
        assert board.report() == (ServiceState.STARTING, "")
        board.holds(TASK, 3)
        assert board.report() == (
            ServiceState.STARTING,
            f"it is waiting for the share {tmp_path}, whose server is not responding",
        )
    board.holds(TASK, 2)
    assert board.report() == (ServiceState.STARTING, "")


def test_a_running_service_names_a_silent_share_and_keeps_running(tmp_path):
    board, silent = Board(tmp_path / "leases"), set()
    board.executor = Executor(replace(board.world, file_system=lambda _share: "nfs4", is_share_silent=silent.__contains__))
    board.hears(Guard((TASK,)))
    board.starts_end_in("active")
    board.holds(TASK, 3)
    silent.add("/nas")
    assert board.holds(TASK, 5) == 0
    assert board.report() == (ServiceState.RUNNING, "the server for the share /nas is not responding")
    silent.clear()
    board.holds(TASK, 5)
    assert board.report() == (ServiceState.RUNNING, "")


def test_one_that_is_mounted_on_demand_lacks_from_a_failure_until_it_is_mounted(tmp_path):
    board, seen = Board(tmp_path / "leases"), []
    board.executor = Executor(replace(board.world, file_system=lambda _share: kind))
    for kind, state in (("autofs", "activating"), ("autofs", "failed"), ("autofs", "activating"), ("nfs4", "active")):  # noqa: B007
        board.systemd.states[UNIT] = state
        mounts(board, 2)
        seen.append(board.report() == LACKS)
    assert seen == [False, True, True, False]


def test_the_innermost_mount_counts_also_behind_a_link(tmp_path):
    top = tmp_path.resolve()
    points = {"/": "ext4", f"{top}/my\\040nas": "nfs4", f"{top}/run": "tmpfs", f"{top}/run/disk": "ext4"}
    (top / "table").write_text("".join(f"1 1 0:1 / {point} rw - {kind} source rw\n" for point, kind in points.items()))
    (top / "films").symlink_to("my nas/films")
    (top / "loop").symlink_to("loop")
    paths = {"my nas/a": "nfs4", "films/old": "nfs4", "run/disk": "ext4", "run/other": "", "card": "", "loop": ""}
    assert {path: Shares(f"{top}/table").file_system(f"{top}/{path}") for path in paths} == paths
