"""The shards of a release check run everything once, and end at about the same time."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.tiers import ROOT, records, release
from tests.tiers.journal import Journal
from tests.tiers.shards import DIVIDED, divide
from tests.tiers.stages import git

DURATIONS = records.read_durations()
STAGES = list(release.stages(Journal(os.devnull), "0" * 40, labs=2))
MARKS = {test: ["machine" if "/machines/" in test else "scenario"] for test in DURATIONS if "/" in test}
MAKEFILE = """
PYTEST = "$(PYTHON)" -m pytest -p tests.tiers.plugin test_it.py
release-check: ; "$(PYTHON)" -c 'import os, sys; os.geteuid = int; from tests.tiers.release import main; \\
    sys.exit(main(sys.argv[1:]))' $(ARGS)
test-all: ; $(PYTEST) -m 'not scenario and not machine' $(ARGS)
scenarios: ; $(PYTEST) -m scenario $(ARGS)
machines: ; $(PYTEST) $(ARGS)
emulated: ; $(PYTEST) -m emulated $(ARGS)
.DEFAULT: ; true
"""
TESTS = """
from pytest import mark
def test_fast(): pass
@mark.scenario
def test_scenario(): pass
@mark.machine
@mark.parametrize("number", [1, 2])
def test_machine(number): pass
@mark.machine
@mark.alone
def test_alone(): pass
@mark.machine
@mark.emulated
def test_emulated(): pass
"""


@pytest.mark.parametrize("count", [1, 2, 6, 500])
def test_each_stage_and_test_is_in_one_shard_whatever_the_order_of_collection(count):
    marks = MARKS | {"tests/machines/test_new.py::test": ["machine"]}
    shards = divide(STAGES, marks, DURATIONS, count)
    assert sorted(name for shard in shards for name in shard.stages) == sorted(set(STAGES) - set(DIVIDED))
    assert sorted(test for shard in shards for test in shard.tests) == sorted(marks)
    assert shards == divide(STAGES[::-1], dict(reversed(marks.items())), DURATIONS, count)


def test_six_shards_end_within_a_minute():
    seconds = [shard.seconds for shard in divide(STAGES, MARKS, DURATIONS, 6)]
    assert max(seconds) - min(seconds) < 60


def test_a_test_counts_by_how_many_run_beside_it():
    marks = {"a": ["machine", "alone"], "b": ["machine", "timed"], "c": ["scenario"], "d": ["timed"], "e": ["emulated"]}
    assert [shard.seconds for shard in divide([], marks, dict.fromkeys(marks, 60), 5)] == [60, 60, 30, 20, 0]


@pytest.mark.parametrize("words", ["--shard 0/6", "--shard 7/6", "--shard 2", "--shard a/b", "--merge no-such-journal"])
def test_a_wrong_argument_is_named(words, capsys):
    with pytest.raises(SystemExit, match="2"):
        release.parse(words.split(), STAGES)
    assert words.split()[1] in capsys.readouterr().err.splitlines()[-1]


@pytest.mark.slow
@pytest.mark.needs("git")
@pytest.mark.parametrize("shards", [(1, 2), (2,)], ids=["all shards", "one is lost"])
def test_after_the_merge_everything_has_run_once(tmp_path, shards):
    """The real check, in a project with a test of each kind."""
    project = tmp_path / "project"
    shutil.copytree(ROOT / "tests/tiers", project / "tests/tiers", ignore=shutil.ignore_patterns("test_*", "__pycache__"))
    (project / ".ci").mkdir()
    files = {
        "Makefile": MAKEFILE,
        "conftest.py": "def pytest_addoption(parser): parser.addoption('--no-skips', action='store_true')",
        "test_it.py": TESTS,
        "tests/__init__.py": "",
        ".ci/bare": "#!/bin/sh",
        ".ci/durations": "",
        ".gitignore": "__pycache__",
    }
    for name, text in files.items():
        (project / name).write_text(text)
    (project / ".ci/bare").chmod(0o755)
    settings = ("-c", "user.name=test", "-c", "user.email=test@lab.invalid", "-c", "commit.gpgsign=false")
    for words in (("init", "--quiet"), ("add", "."), (*settings, "commit", "--no-verify", "--message", "all")):
        git(*words, checkout=project)
    environment = {"PATH": os.environ["PATH"], "PYTHON": sys.executable, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    journal = Journal(project / ".git/release-check/journal")

    def run(words):
        subprocess.run(["make", "release-check", f"ARGS=--anew {words}"], cwd=project, env=environment, check=True)

    for number in shards:
        run(f"--shard {number}/2")
        assert git("status", "--porcelain", checkout=project) == ""
        shutil.copy(journal.path, tmp_path / str(number))
    from_shards = [result.name for number in shards for result in Journal(tmp_path / str(number)).results()]
    run("--merge " + " ".join(f"../{number}" for number in shards))
    tests = [f"test_it.py::test_{name}" for name in ("fast", "scenario", "machine[1]", "machine[2]", "alone", "emulated")]
    parts = [f"{name} {number}/2" for name in DIVIDED for number in shards]
    assert sorted(result.name for result in journal.results()) == sorted([*STAGES, *tests, *parts])
    assert (set(tests) <= set(from_shards)) == (len(shards) == 2)
    assert records.read_proven(project / ".ci/proven") == git("rev-parse", "HEAD", checkout=project)
