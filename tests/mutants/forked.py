"""Runs pytest in a fork of this process, which has loaded the libraries already, but nothing that is mutated."""

import ctypes
import gc
import importlib
import os
import resource
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Pipe, wait

import pytest
from hypothesis import Phase, settings

from tests.mutants.mutations import PROBE

LIBRARIES = ("asyncio", "hypothesis.strategies", "paramiko", "pdb", "rich.console", "rich.table", "xdist.plugin", "yaml")
OPTIONS = ("-x", "--assert=plain", "--tb=no", "-p", "no:cacheprovider", "-m", "not scenario and not machine and not timed")
MEMORY_BYTES = 4_000_000_000
"""A mutant may want all that there is."""
STACK_BYTES = 1 << 20
"""Stacks count towards that limit, and the usual 8 MB would end tests with hundreds of threads."""
TIDYING_S = 10.0
"""For the fixtures of a run that is broken off."""
PIDFD_OPEN = 434
"""The builds of Python that uv and conda install lack `os.pidfd_open` (man 2 pidfd_open)."""
COLLECTION = ""
"""In place of a test's name: what happens for all tests."""


@dataclass(frozen=True)
class Cost:
    wall_s: float
    processor_s: float


@dataclass
class Run:
    passed: dict[str, Cost] = field(default_factory=dict)
    skipped: set[str] = field(default_factory=set)
    reached: dict[int, set[str]] = field(default_factory=dict)
    """The tests that came to each probe."""
    failed: str | None = None
    """The test that failed, or computed beyond its limit. A run that is killed, or waits beyond its limit, has none."""
    waited_s: float = 0.0
    """For how long that test did not compute."""
    is_complete: bool = False


def warm_up():
    for name in LIBRARIES:
        importlib.import_module(name)
    gc.freeze()
    assert "picluster" not in sys.modules, "a fork would not load the mutant"


def run(files, deadline_s, limits=None, traces=None):
    """With `limits`, only the tests that it names run, in its order, and each may cost that much.

    `traces` is the folder in which the probes in child programs leave their files.
    """
    reader, writer = Pipe(duplex=False)
    # A mutant may leave a mount behind. In a shared folder, that would fail all later runs.
    folder = tempfile.mkdtemp(prefix="", dir="..")
    sys.stdout.flush()
    if not (child := os.fork()):
        try:
            _be_pytest(files, folder, _Plugin(writer, limits, traces))
        finally:
            os._exit(0)
    ended = ctypes.CDLL(None).syscall(PIDFD_OPEN, child, 0)
    try:
        return _listen(reader, ended, deadline_s, limits or {})
    finally:
        os.kill(child, signal.SIGINT)
        wait([ended], TIDYING_S)
        with suppress(ProcessLookupError):
            os.killpg(child, signal.SIGKILL)
        os.waitpid(child, 0)
        os.close(ended)
        reader.close()
        writer.close()
        subprocess.run(["rm", "-rf", "--one-file-system", folder], stderr=subprocess.DEVNULL, check=False)


def _listen(reader, ended, deadline_s, limits):
    result, until_s = Run(), deadline_s
    while reader in wait([reader, ended], max(0.0, until_s - time.monotonic())):
        match reader.recv():
            case "begun", test if test in limits:
                until_s = min(deadline_s, time.monotonic() + limits[test].wall_s)
            case "passed", test, cost:
                result.passed[test] = cost
            case "skipped", test, _:
                result.skipped.add(test)
            case "failed", test, cost if result.failed is None:
                result.failed, result.waited_s = test, cost.wall_s - cost.processor_s
            case "reached", test, number:
                result.reached.setdefault(number, set()).add(test)
            case ("complete",):
                result.is_complete = result.failed is None and limits.keys() <= result.passed.keys()
    return result


def _be_pytest(files, folder, plugin):
    os.setsid()
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES, MEMORY_BYTES))
    threading.stack_size(STACK_BYTES)
    nowhere = os.open(os.devnull, os.O_RDWR)
    for descriptor in range(3):
        os.dup2(nowhere, descriptor)
    plugin.begin(COLLECTION)
    plugin.end(pytest.main([*OPTIONS, f"--basetemp={folder}", *files], plugins=[plugin]))


class _Plugin:
    def __init__(self, writer, limits, traces):
        self._writer, self._limits, self._reached = writer, limits, set()
        self._traces = traces
        setattr(sys, PROBE, self._reach)
        signal.signal(signal.SIGVTALRM, self._computes_too_long)

    def begin(self, test):
        self._test = self._credited = test
        self._began = Cost(time.monotonic(), time.process_time())
        self._writer.send(("begun", test))
        if self._limits:
            # This timer counts only while the process computes, however busy the machine is (man 2 setitimer).
            signal.setitimer(signal.ITIMER_VIRTUAL, self._limits[test].processor_s)

    def end(self, code):
        if code in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            self._writer.send(("complete",))
        elif code == pytest.ExitCode.USAGE_ERROR:  # a conftest.py cannot be imported
            self._tell("failed")

    def _reach(self, number):
        """Sent at once, since this may be a fork of the test with a namespace of its own. A short message is one write."""
        if (message := ("reached", self._credited, number)) not in self._reached:
            self._reached.add(message)
            self._writer.send(message)

    def _collect_traces(self):
        for trace in self._traces.iterdir() if self._traces else ():
            trace.unlink()
            self._reach(int(trace.name))

    def _tell(self, outcome):
        cost = Cost(time.monotonic() - self._began.wall_s, time.process_time() - self._began.processor_s)
        self._writer.send((outcome, self._test, cost))

    def _computes_too_long(self, *_):
        self._tell("failed")
        raise KeyboardInterrupt

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self):
        """Any failing example will do, and no mutant inherits one."""
        settings.register_profile("mutants", settings(), phases=[Phase.explicit, Phase.generate], database=None)
        settings.load_profile("mutants")

    def pytest_collectreport(self, report):
        if report.failed:
            self._tell("failed")

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items):
        """A case is named by its place, since its values may change with the mutant."""
        self._names, counts = {}, {}
        for item in items:
            function = item.nodeid.partition("[")[0]
            counts[function] = counts.get(function, 0) + 1
            self._names[item] = f"{function}, case {counts[function]}"
        if self._limits:
            by_name = {name: item for item, name in self._names.items()}
            items[:] = [by_name[name] for name in self._limits if name in by_name]
        self._collect_traces()
        self._tell("passed")

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item):
        self.begin(self._names[item])

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        """What a shared fixture reaches may matter to any test."""
        self._collect_traces()
        before = self._credited
        self._credited = before if fixturedef.scope == "function" else COLLECTION
        try:
            return (yield)
        finally:
            self._collect_traces()
            self._credited = before

    def pytest_runtest_logreport(self, report):
        self._collect_traces()
        if report.when == "call" or not report.passed:
            self._tell(report.outcome)
