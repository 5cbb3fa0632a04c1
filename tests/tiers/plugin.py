"""Lets pytest list stories, run chosen ones, and keep a journal."""

import json
from collections import defaultdict
from pathlib import Path

import pytest

from tests.tiers.journal import Journal, Result
from tests.tiers.records import read_durations

SECOND_TIER = ("timed", "rare", "emulated", "alone")
"""Tests with one of these marks never run at a landing."""
PASSED = pytest.StashKey[set]()


def pytest_addoption(parser):
    parser.addoption("--journal", metavar="FILE", help="leave out the tests that have passed by this file, and add results")
    parser.addoption("--commit", default="", help="what is tested, for the journal")
    parser.addoption("--stories", type=Path, metavar="FILE", help="run only the stories that this file has in its lines")
    parser.addoption("--list-stories", type=Path, metavar="FILE", help="write the stories of both tiers there, as JSON")
    parser.addoption("--list-marks", type=Path, metavar="FILE", help="write the marks of each story there, as JSON")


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


def story_of(item):
    """Empty for a test of `make test-all`."""
    if item.get_closest_marker("machine") or is_second_tier(item):
        return item.nodeid.partition("[")[0]
    return item.nodeid.partition("::")[0] if item.get_closest_marker("scenario") else ""


def is_second_tier(item):
    return any(marker.name in SECOND_TIER for marker in item.iter_markers())


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    """A wrapper, since xdist appends the name of a test's group to its ID."""
    stories, names = {item: story_of(item) for item in items}, {item: item.nodeid for item in items}
    yield
    if file := config.getoption("list_stories"):
        tiers = ({stories[item] for item in items if is_second_tier(item) is second} - {""} for second in (False, True))
        file.write_text(json.dumps(list(map(sorted, tiers))), encoding="utf-8")
    if file := config.getoption("list_marks"):
        marks = defaultdict(set)
        for item in filter(stories.get, items):
            marks[stories[item]].update(marker.name for marker in item.iter_markers())
        file.write_text(json.dumps(marks, default=sorted), encoding="utf-8")
    file = config.getoption("stories")
    wanted = set(file.read_text(encoding="utf-8").splitlines() if file else stories.values())
    unwanted = {item for item in items if stories[item] not in wanted or names[item] in config.stash[PASSED]}
    config.hook.pytest_deselected(items=list(unwanted))
    items[:] = [item for item in items if item not in unwanted]
    for item in items:
        item.user_properties += [("name", names[item]), ("story", stories[item])]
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
        self._journal.add(Result(about["name"], outcome, seconds, self._commit, about["story"]))
        if outcome == "failed" and self._commit:
            # pytest's own report comes at its end, which may be an hour away or never come.
            with self._journal.path.with_name("failures.log").open("a", encoding="utf-8") as log:
                log.write(f"── {about['name']} on {self._commit}\n")
                log.writelines(f"{phase.longreprtext}\n{phase.capstdout}\n" for phase in phases if phase.failed)

    def pytest_sessionfinish(self, session):
        may_be_empty = session.config.stash[PASSED] or session.config.getoption("stories")
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and may_be_empty:
            session.exitstatus = pytest.ExitCode.OK
