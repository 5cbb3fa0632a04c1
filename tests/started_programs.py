"""Notes which tests start a process, so that another run can be limited to them: only they can miss a program."""

import sys
from pathlib import Path

import pytest

EVENTS = {"subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"}


def pytest_addoption(parser):
    parser.addoption("--note-starters", type=Path, metavar="FILE", help="append the tests that start a process to this file")
    parser.addoption("--only-starters", type=Path, metavar="FILE", help="run only the tests that such a file names")


def pytest_configure(config):
    if file := config.getoption("note_starters"):
        config.pluginmanager.register(Notes(file.absolute()))


def pytest_collection_modifyitems(config, items):
    if file := config.getoption("only_starters"):
        wanted = set(file.read_text().splitlines())
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in wanted])
        items[:] = [item for item in items if item.nodeid in wanted]


class Notes:
    def __init__(self, file):
        self._file, self._starts, self._fixtures = file, 0, set()
        sys.addaudithook(self._hear)

    def _hear(self, event, _arguments):
        if event in EVENTS:
            self._starts += 1

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        """A fixture of a whole module starts its program for all tests that use it."""
        before = self._starts
        try:
            return (yield)
        finally:
            if self._starts > before:
                self._fixtures.add(fixturedef.argname)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        before = self._starts
        result = yield
        if self._starts > before or self._fixtures.intersection(item.fixturenames):
            with self._file.open("a") as file:
                file.write(f"{item.nodeid}\n")
        return result
