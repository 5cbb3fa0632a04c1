"""A copy of the trial's process prepares a start, as a part of that start."""

import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from picluster.services.updates.node_paths import FAILED
from picluster.services.updates.system.preparer import ask_preparer

TRIAL = """
import os, sys
from picluster.services.updates.system.preparer import serve_preparations

def prepare(unit):
    print("preparing", unit, file=sys.stderr, flush=True)
    if unit == "killed":
        os.kill(os.getpid(), 9)
    return int(unit)

with serve_preparations(sys.argv[1] + "/socket", prepare, groups=sys.argv[1]):
    print(flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def place():
    with tempfile.TemporaryDirectory() as folder:  # the path of a socket has to be short
        yield folder


@pytest.fixture
def members(place):
    """Stands for the list of processes in this test's control group."""
    groups = [line[3:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::")]
    if not groups:
        pytest.skip("needs version 2 of control groups")
    file = Path(f"{place}{groups[0]}/cgroup.procs")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    return file


@contextmanager
def run_trial(place):
    with subprocess.Popen([sys.executable, "-c", TRIAL, place], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as trial:
        trial.stdout.readline()
        yield f"{place}/socket"


@pytest.mark.parametrize(("unit", "code"), [("0", 0), ("1", 1), ("255", FAILED), ("killed", FAILED), ("error", FAILED)])
def test_the_start_gets_the_messages_and_the_code(place, members, capsys, unit, code):
    with run_trial(place) as path:
        assert [ask_preparer(path, unit) for _ in range(2)] == [code, code]
    assert capsys.readouterr().err.count(f"preparing {unit}\n") == 2
    assert members.read_text() == "0"


def test_a_copy_that_would_outlive_the_start_leaves_the_work_to_it(place, capsys):
    with run_trial(place) as path:
        assert ask_preparer(path, "0") is None
    assert not capsys.readouterr().err


@pytest.mark.usefixtures("members")
def test_only_a_running_trial_answers(place):
    assert ask_preparer(f"{place}/socket", "0") is None
    for _ in range(2):
        with run_trial(place) as path:
            assert ask_preparer(path, "0") == 0
        assert ask_preparer(path, "0") is None
