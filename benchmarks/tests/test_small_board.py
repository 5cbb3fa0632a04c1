"""A small board's processor, in the files of either version of control groups; and what a process really gets."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from benchmarks import processes
from benchmarks.small_board import CORE_SHARE, SmallBoard
from benchmarks.systems import SYSTEMS
from picluster.errors import LabError

BUSY_S = 1.0


def test_version_2_takes_quota_and_period_in_one_file(tmp_path: Path) -> None:
    (tmp_path / "cgroup.controllers").write_text("cpu memory")
    SmallBoard("pi1", tmp_path).enter(4_711)
    (group,) = tmp_path.glob("picluster-bench-*")
    assert (group / "cpu.max").read_text() == "1000 8000"
    assert (group / "cgroup.procs").read_text() == "4711"


def test_version_1_takes_them_in_two(tmp_path: Path) -> None:
    (tmp_path / "cpu").mkdir()
    SmallBoard("pi1", tmp_path)
    (group,) = (tmp_path / "cpu").iterdir()
    assert [(group / f"cpu.cfs_{one}_us").read_text() for one in ("quota", "period")] == ["1000", "8000"]


def test_a_machine_without_such_groups_is_told(tmp_path: Path) -> None:
    with pytest.raises(LabError, match="needs root"):
        SmallBoard("pi1", tmp_path)


@pytest.mark.needs("root")
def test_a_busy_process_gets_no_more_than_its_share() -> None:
    board = SmallBoard(f"test{os.getpid()}")
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as busy:
        board.enter(busy.pid)
        began, before_ns = time.monotonic(), processes.cpu_ns([busy.pid])
        time.sleep(BUSY_S)
        used_s = (processes.cpu_ns([busy.pid]) - before_ns) / 1e9
        elapsed_s = time.monotonic() - began
        busy.kill()
    board.close()
    assert used_s > 0, "it has run"
    assert used_s < 2 * CORE_SHARE * elapsed_s  # twice: the kernel counts in ticks, and takes back later what was too much


def test_small_boards_alone_are_watched_in_calm() -> None:
    assert [one.key for one in SYSTEMS if one.plays("calm")] == ["picluster-small"]
