"""`.ci/run` stays short whatever has changed, and names the changed tests that it leaves out."""

import re

import pytest

from tests.needs import need
from tests.tiers import ROOT
from tests.tiers.landing import Plan
from tests.tiers.records import STAGE, read_durations
from tests.tiers.selection import FIXED, file_of, find_changed_files, select
from tests.tiers.shards import cost_s
from tests.tiers.stages import git
from tests.zoo.apps import APPS

DURATIONS = read_durations()
MARKS = {test: ["machine" if "/machines/" in test else "scenario"] for test in DURATIONS if not test.startswith(STAGE)}
SERVICES = "tests/machines/services/test_services.py::test"
PATH = "tests/test_it.py"
TEXT = """\
import os
from package.old import one

def test_it():
    from package.old import two
""" + "".join(f"    assert one({number}) == two({number})\n" for number in range(9))


def test_the_long_tests_take_ten_minutes_even_if_all_have_changed():
    plan = Plan(MARKS, set(map(file_of, MARKS)), DURATIONS)
    assert sum(cost_s(test, MARKS[test], DURATIONS) for test in plan.scenarios + plan.machines) < 10 * 60


def test_every_recorded_test_exists_and_every_fixed_one_is_recorded():
    for test in MARKS:
        file, _, name = test.partition("::")
        text = (ROOT / file).read_text(encoding="utf-8") if (ROOT / file).exists() else ""
        is_generated = file.endswith("test_zoo.py") and name.removeprefix("test_").replace("_", "-") in APPS
        assert is_generated or (f"def {name}(" if name else "def test") in text, f"rename or remove {test} in .ci/durations"
    assert [start for start in FIXED if not any(test.startswith(start) for test in MARKS)] == []


def test_no_machine_test_lies_where_neither_tier_looks_for_it():
    files = [
        file.relative_to(ROOT).as_posix() for top in ("tests", "benchmarks") for file in ROOT.glob(f"{top}/**/test_*.py")
    ]
    marks = re.compile(r"mark\.(machine|rare|emulated)\b|^@(machines|fresh|founded|services)\(", re.MULTILINE)
    elsewhere = [
        file for file in files if not file.startswith(("tests/machines/", "benchmarks/tests/machines/", "tests/tiers/"))
    ]
    assert [file for file in elsewhere if marks.search((ROOT / file).read_text(encoding="utf-8"))] == []


@pytest.mark.parametrize(
    ("changed_files", "chosen"),
    [("", ""), ("a", "a"), ("d", ""), ("ac", "ca"), ("abc", "ca"), ("abcde", "ec"), ("f", "")],
)
def test_the_shortest_changed_tests_run_for_five_minutes(changed_files, chosen):
    durations = {"a": 200, "b": 200, "c": 100, "d": 301, "e": 1, SERVICES: 900}
    for tests in ([*"abcdef", SERVICES], [SERVICES, *"fedcba"]):
        selection = select({test: ["machine"] for test in tests}, {*changed_files, file_of(SERVICES)}, durations)
        assert (selection.fixed, selection.changed) == ([SERVICES], list(chosen))
        assert set(selection.left_out) == set(changed_files) - set(chosen)


@pytest.mark.parametrize("mark", ["timed", "rare", "emulated", "alone"])
@pytest.mark.parametrize("test", [SERVICES, "a.py::test"])
def test_some_marks_never_run(test, mark):
    plan = Plan({test: ["machine", mark]}, {file_of(test)}, {test: 1})
    assert plan.machines + plan.scenarios == []


def test_the_plan_names_what_runs_and_why_a_changed_test_does_not():
    machines = {test: ["machine"] for test in (SERVICES, "a.py::short", "a.py::long", "a.py::new", "b.py::unchanged")}
    marks = machines | {"a.py::rare": ["machine", "rare"], "c.py": ["scenario"], "tests/scenarios/new.py": ["scenario"]}
    plan = Plan(marks, {"a.py", "c.py"}, {SERVICES: 30, "a.py::short": 20, "a.py::long": 600, "c.py": 5})
    assert (plan.scenarios, plan.machines) == (["tests/scenarios/new.py", "c.py"], [SERVICES, "a.py::short"])
    assert plan.describe()[:-1] == [
        "── fixed long tests: 2",
        f"   30 s  {SERVICES}",
        "    ? s  tests/scenarios/new.py",
        "── changed long tests: 2",
        "   20 s  a.py::short",
        "    5 s  c.py",
        "── left to make release-check",
        "  a.py::long: changed, but no room for 600 s",
        "  a.py::new: changed, but not in .ci/durations",
        "  a.py::rare: changed, but marked rare",
        "  unchanged long tests: 1",
    ]


@pytest.fixture
def proven(tmp_path):
    need("git")
    (tmp_path / "tests").mkdir()
    (tmp_path / PATH).write_text(TEXT)
    git("init", "--quiet", checkout=tmp_path)
    git("add", ".", checkout=tmp_path)
    return git("write-tree", checkout=tmp_path)


@pytest.mark.parametrize("path", [PATH, "tests/test_moved here.py"])
@pytest.mark.parametrize(
    ("old", "new", "counts"),
    [
        ("", "", False),
        ("package.old", "package.new", False),
        ("import os\n", "", False),
        ("one(3) ==", "one(  # a comment\n3) ==", False),
        ("two(3)", "two(4)", True),
        ("def test_it", "@slow\ndef test_it", True),
        ("two(3)", "two(", True),
        (TEXT, "def test_new(): pass", True),
    ],
)
def test_which_edits_count(tmp_path, proven, path, old, new, counts):
    (tmp_path / PATH).unlink()
    (tmp_path / path).write_text(TEXT.replace(old, new))
    (tmp_path / "tests/test_fast.py").write_text("def test_fast(): pass")
    git("add", ".", checkout=tmp_path)
    assert find_changed_files({path}, proven, tmp_path) == ({path} if counts else set())


@pytest.mark.usefixtures("proven")
@pytest.mark.parametrize("commit", ["", "0123456789abcdef"])
def test_without_a_known_commit_everything_counts_as_changed(tmp_path, commit):
    assert find_changed_files({PATH}, commit, tmp_path) == {PATH}
