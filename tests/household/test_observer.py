"""Two real control groups stand for two Pis, and each runs a copy of one service."""

import os
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from picluster.lab.booted.control_groups import ControlGroup, find_control_group_obstacle
from tests.household.history import History
from tests.household.judge import judge
from tests.household.observer import Observer
from tests.patience import until

pytestmark = pytest.mark.needs("root")
WAITS = "while read line; do echo $line; done"


class Pis:
    def __init__(self, stack, program):
        self._stack, self._program = stack, program
        self.groups = {name: ControlGroup(f"observer-{os.getpid()}-{name}") for name in ("pi1", "pi2")}
        for group in self.groups.values():
            stack.callback(group.remove)
        world = SimpleNamespace(
            stack=SimpleNamespace(names=list(self.groups)), pi=lambda name: SimpleNamespace(group=self.groups[name].path)
        )
        self._history = History({})
        self.observer = Observer(world, self._history, time.monotonic, print)

    def start(self, name, script=WAITS, group="app.slice/app.service"):
        place = self.groups[name].path / group
        place.mkdir(parents=True, exist_ok=True)
        command = [self._program, "-c", f"echo; {script}"]
        process = self._stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        )
        self._stack.callback(process.kill)
        process.stdout.readline()
        (place / "cgroup.procs").write_text(str(process.pid))
        return process

    def set_frozen(self, frozen):
        group = self.groups["pi1"].path / "app.slice"
        (group / "cgroup.freeze").write_text(str(frozen))
        until(lambda: f"frozen {frozen}" in (group / "cgroup.events").read_text(), "the freezer has acted")

    def violations(self):
        self.observer.look()
        self.observer.look()
        return [violation.rule for violation in judge(self._history)][:1]


@pytest.fixture
def pis(tmp_path):
    if obstacle := find_control_group_obstacle():
        pytest.skip(obstacle)
    (program := tmp_path / "mosquitto").symlink_to(shutil.which("sh"))
    with ExitStack() as stack:
        yield Pis(stack, program)


@pytest.mark.parametrize("script", [WAITS, "while :; do echo >/dev/null; done"], ids=["idle", "busy"])
def test_a_frozen_copy_is_excused_until_it_is_thawed(pis, script):
    old = pis.start("pi1", script)
    assert pis.violations() == []
    pis.set_frozen(1)
    pis.start("pi2")
    assert pis.violations() == []
    old.send_signal(signal.SIGCONT)  # wakes it within the kernel
    assert pis.violations() == []
    pis.set_frozen(0)
    assert pis.violations() == ["two copies"]


def test_a_copy_that_is_killed_before_the_thaw_is_excused(pis):
    old = pis.start("pi1")
    pis.set_frozen(1)
    pis.start("pi2")
    assert pis.violations() == []
    old.kill()
    (pis.groups["pi1"].path / "app.slice/cgroup.freeze").write_text("0")
    assert pis.violations() == []


def test_a_copy_that_was_never_frozen_is_caught_although_it_is_idle(pis):
    pis.start("pi1")
    pis.start("pi2")
    assert pis.violations() == ["two copies"]


def test_a_process_that_the_freeze_has_missed_is_caught(pis):
    pis.start("pi1")
    pis.start("pi1", group="elsewhere.scope")
    pis.set_frozen(1)
    pis.start("pi2")
    assert pis.violations() == ["two copies"]


@pytest.mark.parametrize("act", ["writes", "computes"])
def test_a_copy_that_acts_between_two_looks_is_caught(pis, act):
    old = pis.start("pi1", WAITS if act == "writes" else "while :; do :; done")
    pis.set_frozen(1)
    pis.start("pi2")
    assert pis.violations() == []
    clock = ~old.pid << 3 | 2
    before_s = time.clock_gettime(clock)
    pis.set_frozen(0)
    if act == "writes":
        old.stdin.write(b"record\n")
        old.stdout.readline()
    else:
        until(lambda: time.clock_gettime(clock) > before_s + 0.01, "it has computed")
    pis.set_frozen(1)
    assert pis.violations() == ["two copies"]
