"""A check goes on where it has stopped, and calls nothing passed that has not."""

import json
import os
import subprocess
import sys

import pytest

from tests.needs import need
from tests.tiers import ROOT, records, release
from tests.tiers.journal import Journal, Result
from tests.tiers.stages import git

TESTS = """
import os, pytest

@pytest.fixture
def untidy():
    yield
    assert os.path.exists("mended")

def test_good(): pass
def test_bad(): assert os.path.exists("mended"), "the reason"
def test_untidy(untidy): pass
def test_skipped(): os.path.exists("mended") or pytest.skip()

@pytest.mark.machine
@pytest.mark.xdist_group("one")
def test_machine(): pass

@pytest.mark.scenario
def test_scenario(): pass

@pytest.mark.scenario
@pytest.mark.timed
def test_timed(): pass
"""


def run_pytest(directory, *words):
    """Its exit code, and the outcomes that it has added to the journal."""
    (directory / "test_it.py").write_text(TESTS)
    journal = Journal(directory / "journal")
    before = len(journal.results())
    plugins = ("-p", "tests.tiers.plugin", "-p", "xdist.plugin")
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", *plugins, "--journal=journal", "--commit=abc", *words]
    code = subprocess.run(command, cwd=directory, env=environment, check=False).returncode
    return code, {result.name.removeprefix("test_it.py::test_"): result.outcome for result in journal.results()[before:]}


@pytest.mark.slow
def test_only_what_has_not_passed_runs_again(tmp_path):
    workers, rest = ("-n1", "--dist=loadgroup"), {"bad": "failed", "untidy": "failed", "skipped": "skipped"}
    assert run_pytest(tmp_path, *workers) == (1, dict.fromkeys(("good", "machine", "scenario", "timed"), "passed") | rest)
    assert "the reason" in (tmp_path / "failures.log").read_text(encoding="utf-8")
    (tmp_path / "mended").touch()
    assert run_pytest(tmp_path, *workers) == (0, dict.fromkeys(rest, "passed"))
    assert run_pytest(tmp_path) == (0, {})


@pytest.mark.slow
def test_a_timed_test_is_not_chosen_with_the_scenarios_of_its_file(tmp_path):
    (tmp_path / "chosen").write_text("test_it.py\n")
    assert run_pytest(tmp_path, "--long-tests=chosen", "--list-marks=list") == (0, {"scenario": "passed"})
    assert json.loads((tmp_path / "list").read_text()) == {
        "test_it.py": ["scenario"],
        "test_it.py::test_machine": ["machine", "xdist_group"],
        "test_it.py::test_timed": ["scenario", "timed"],
    }


def test_a_line_that_was_cut_off_loses_only_itself(tmp_path):
    journal = Journal(tmp_path / "journal")
    for name in ("first", "second"):
        journal.add(Result(name, "passed", 1))
    journal.path.write_text(journal.path.read_text()[:-9])
    journal.add(Result("third", "passed", 1))
    assert journal.passed() == {"first", "third"}


def test_the_duration_of_a_long_test_that_failed_is_not_recorded(tmp_path):
    tests = [("a", "passed"), ("a", "passed"), ("b", "passed"), ("b", "failed"), ("", "passed")]
    measured = records.long_test_durations([Result("test", outcome, 1.2, long_test=test) for test, outcome in tests])
    records.write_durations(measured, tmp_path / "durations")
    assert records.read_durations(tmp_path / "durations") == {"a": 3}


def commit(checkout, text):
    need("git")
    checkout.mkdir(exist_ok=True)
    (checkout / "file").write_text(text)
    settings = ("-c", "user.name=test", "-c", "user.email=test@lab.invalid", "-c", "commit.gpgsign=false")
    for words in (("init", "--quiet"), ("add", "file"), (*settings, "commit", "--no-verify", "--message", text)):
        git(*words, checkout=checkout)
    return git("rev-parse", "HEAD", checkout=checkout)


def check(stages, journal, commit, checkout):
    with release.clone_of(commit, checkout) as clone:
        release.check(stages, journal, commit, clone)


def test_a_check_that_is_resumed_after_a_fix_names_both_commits(tmp_path, capsys):
    checkout, journal = tmp_path / "my checkout", Journal(tmp_path / "journal")
    stages = {"picky": ["grep", "mended", "file"], "easy": ["true"]}
    first = commit(checkout, "broken")
    (checkout / "file").write_text("mended, but not committed")
    check(stages, journal, first, checkout)
    assert (journal.passed(), release.proven_commits(stages, journal)) == ({"easy"}, [])

    second = commit(checkout, "mended")
    check(stages, journal, second, checkout)
    assert [result.name for result in journal.results()] == ["picky", "easy", "picky"]
    assert release.proven_commits(stages, journal) == [first, second]
    release.report(stages, journal)
    assert f"failed on {first[:8]}, then passed on {second[:8]}: picky" in capsys.readouterr().out
    records.write_proven([first, second], tmp_path / "proven")
    assert records.read_proven(tmp_path / "proven") == first


def test_a_check_continues_in_another_clone(tmp_path):
    checkout, here, there = tmp_path / "checkout", Journal(tmp_path / "here"), Journal(tmp_path / "there")
    stages = {"easy": ["true"], "picky": ["grep", "mended", "file"]}
    first = commit(checkout, "broken")
    here.add(Result("a machine test", "passed", 600, first, long_test="a machine test"))
    check(stages, here, first, checkout)

    release.merge(there, here)
    assert there.results() == here.results()
    second = commit(checkout, "mended")
    check(stages, there, second, checkout)
    release.merge(there, here)
    assert [result.name for result in there.results()] == ["a machine test", "easy", "picky", "picky"]
    assert release.proven_commits(stages, there) == [first, second]
    assert list(records.stage_durations(stages, there.results())) == ["release:easy"]
