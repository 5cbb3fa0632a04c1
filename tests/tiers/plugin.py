"""Lets pytest list the long tests, run chosen ones, and keep a journal."""

import json
from collections import defaultdict
from pathlib import Path

import pytest

from tests.tiers.journal import Journal, Result
from tests.tiers.records import read_durations
from tests.tiers.selection import RELEASE_ONLY

PASSED = pytest.StashKey[set]()


def pytest_addoption(parser):
    parser.addoption("--journal", metavar="FILE", help="leave out the tests that have passed by this file, and add results")
    parser.addoption("--commit", default="", help="what is tested, for the journal")
    parser.addoption("--long-tests", type=Path, metavar="FILE", help="run only the long tests that this file lists")
    parser.addoption("--list-marks", type=Path, metavar="FILE", help="write the marks of each long test there, as JSON")


def pytest_configure(config):
    config.stash[PASSED] = set()
    if hasattr(config, "workerinput"):
        config.stash[PASSED] = config.workerinput["passed"]
    elif path := config.getoption("journal"):
        config.stash[PASSED] = Journal(path).passed()
        config.pluginmanager.register(Recorder(Journal(path), config.getoption("commit")))


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node):
    """All workers have to collect the same tests, while the journal grows."""
    node.workerinput["passed"] = node.config.stash[PASSED]


def long_test_of(item):
    """Empty for a test of `make test-all`."""
    if any(marker.name in ("machine", *RELEASE_ONLY) for marker in item.iter_markers()):
        return item.nodeid.partition("[")[0]
    return item.nodeid.partition("::")[0] if item.get_closest_marker("scenario") else ""


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    """A wrapper, since xdist appends the name of a test's group to its ID."""
    long_tests, names = {item: long_test_of(item) for item in items}, {item: item.nodeid for item in items}
    yield
    if file := config.getoption("list_marks"):
        marks = defaultdict(set)
        for item in filter(long_tests.get, items):
            marks[long_tests[item]].update(marker.name for marker in item.iter_markers())
        file.write_text(json.dumps(marks, default=sorted), encoding="utf-8")
    file = config.getoption("long_tests")
    wanted = set(file.read_text(encoding="utf-8").splitlines() if file else long_tests.values())
    unwanted = {item for item in items if long_tests[item] not in wanted or names[item] in config.stash[PASSED]}
    config.hook.pytest_deselected(items=list(unwanted))
    items[:] = [item for item in items if item not in unwanted]
    for item in items:
        item.user_properties += [("name", names[item]), ("long_test", long_tests[item])]
    # The longest labs come first: one that began last would leave the other cores idle.
    durations = read_durations()
    items.sort(key=lambda item: -durations.get(names[item], getattr(item.function, "most_s", 0)))


class Recorder:
    def __init__(self, journal, commit):
        self._journal, self._commit, self._phases = journal, commit, defaultdict(list)

    def pytest_runtest_logreport(self, report):
        self._phases[report.nodeid].append(report)
        if report.when != "teardown":
            return
        phases, about = self._phases.pop(report.nodeid), dict(report.user_properties)
        outcome = next(word for word in ("failed", "skipped", "passed") if any(phase.outcome == word for phase in phases))
        seconds = round(sum(phase.duration for phase in phases), 3)
        self._journal.add(Result(about["name"], outcome, seconds, self._commit, about["long_test"]))
        if outcome == "failed" and self._commit:
            # pytest's own report comes at its end, which may be an hour away or never come.
            with self._journal.path.with_name("failures.log").open("a", encoding="utf-8") as log:
                log.write(f"── {about['name']} on {self._commit}\n")
                log.writelines(f"{phase.longreprtext}\n{phase.capstdout}\n" for phase in phases if phase.failed)

    def pytest_sessionfinish(self, session):
        may_be_empty = session.config.stash[PASSED] or session.config.getoption("long_tests")
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and may_be_empty:
            session.exitstatus = pytest.ExitCode.OK
