"""Chooses the long tests of `.ci/run`: a fixed set, and the shortest of those whose file has changed.

The choice follows from the checkout alone, and not from the speed of the machine.
"""

import ast
import subprocess
from dataclasses import dataclass, field

from tests.tiers import ROOT
from tests.tiers.stages import git

FIXED = (
    "tests/scenarios/",
    "tests/machines/apps/test_life_of_an_app.py",
    "tests/machines/cluster/test_boards.py::test_one_fault_of_a_whole_pi_after_the_other",
    "tests/machines/portable/test_readme.py",
    "tests/machines/services/test_services.py",
)
"""How their names begin."""
RELEASE_ONLY = ("timed", "rare", "emulated", "alone")
"""Tests with one of these marks never run in `.ci/run`."""
CHANGED_S = 300
"""The most that the recorded durations of the changed tests may add up to. At least two tests run at a time."""


@dataclass
class Selection:
    fixed: list = field(default_factory=list)
    changed: list = field(default_factory=list)
    left_out: dict = field(default_factory=dict)
    """The reason for each changed test that does not run."""


def file_of(test):
    return test.partition("::")[0]


def select(marks_by_test, changed_files, durations):
    selection, room_s = Selection(), CHANGED_S
    for test in sorted(marks_by_test, key=lambda test: (durations.get(test, 0), test)):
        marks = [mark for mark in RELEASE_ONLY if mark in marks_by_test[test]]
        if test.startswith(FIXED) and not marks:
            selection.fixed.append(test)
        elif file_of(test) not in changed_files:
            continue
        elif marks:
            selection.left_out[test] = f"marked {marks[0]}"
        elif test not in durations:
            selection.left_out[test] = "not in .ci/durations"  # it may take most of an hour
        elif durations[test] > room_s:
            selection.left_out[test] = f"no room for {durations[test]} s"
        else:
            selection.changed.append(test)
            room_s -= durations[test]
    return selection


def find_changed_files(files, commit, checkout=ROOT):
    """Those of `files` that are new since the commit, or differ in more than their path, imports, comments and layout.

    If the clone lacks that commit, all count as changed.
    """
    options = ("--name-status", "-z", "--find-renames", "-l0", "--diff-filter=AMR")
    try:
        words = git("diff", *options, f"{commit}^{{tree}}", "--", "*/test_*.py", checkout=checkout).split("\0")
    except subprocess.CalledProcessError:
        return set(files)
    changed, words = set(), filter(None, words)
    for status in words:
        old_path = next(words)
        path = next(words) if status.startswith("R") else old_path
        if path in files:
            old_text = "" if status == "A" else git("show", f"{commit}:{old_path}", checkout=checkout)
            if _dump_without_imports(old_text) != _dump_without_imports((checkout / path).read_text(encoding="utf-8")):
                changed.add(path)
    return changed


class _ImportRemover(ast.NodeTransformer):
    def visit(self, node):
        return None if isinstance(node, ast.Import | ast.ImportFrom) else self.generic_visit(node)


def _dump_without_imports(text):
    try:
        return ast.dump(_ImportRemover().visit(ast.parse(text)))
    except SyntaxError:  # this Python may be older than the one that runs the tests
        return text
