"""The count is honest: a tiny project has a mutant of each fate."""

import os
import subprocess
import sys

import pytest

from tests.mutants.play import Fate, against_aim
from tests.mutants.targets import ROOT

RULES = """\
FIRST = "a"[0]
def checked(a): return a
def unchecked(a): return a
def unused(a): return a
def computed(a): return a
def fatal(a): return a
def checked_later(a): return a
def shared(a): return a
def forked(a): return a
def checked_in_child(a): return a
def unchecked_in_child(a): return a
"""
TESTS = """\
import os, signal, subprocess, sys, pytest
from rules import *
@pytest.fixture(scope="module")
def value(): return shared(1)
def test_unchecked(value): unchecked(1), checked_later(1)
def test_checked(value): assert checked(1) and value
def test_computed():
    while not computed(1): pass
def test_fatal(): fatal(1) or os.kill(os.getpid(), signal.SIGKILL)
def test_forked(): assert os.waitpid(os.fork() or os._exit(not forked(1)), 0)[1] == 0
def test_child():
    program = "exec(open('picluster/rules.py').read()); unchecked_in_child(1); assert checked_in_child(1)"
    subprocess.run([sys.executable, "-IS", "-c", program], env={}, check=True)
@pytest.mark.timed
def test_left_out(): assert unused(1)
"""
PROGRAM = """\
from tests.mutants.play import Cost, measure
raise SystemExit(measure(dict(tiny=["picluster/rules.py"]), 99, 1, {most_s}, spare=Cost({wall_s}, 0.5), changed={changed}))
"""


def measured(place, rules, first, second="", most_s=600, wall_s=60, changed=None):
    files = {"picluster/rules.py": rules, "tests/a/test_first.py": f"{first}\n# picluster.rules"}
    files |= {"picluster/user.py": "# picluster.rules", "tests/b/test_second.py": f"{second}\n# picluster.user"}
    for name, text in files.items():
        (place / "copy" / name).parent.mkdir(parents=True, exist_ok=True)
        (place / "copy" / name).write_text(text)
    command = [sys.executable, "-c", PROGRAM.format(most_s=most_s, wall_s=wall_s, changed=changed)]
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{ROOT}:picluster"}
    done = subprocess.run(command, cwd=place / "copy", env=environment, stdout=subprocess.PIPE, text=True, check=False)
    assert (place / "copy/picluster/rules.py").read_text() == rules
    return done.returncode, done.stdout.splitlines()


@pytest.mark.slow
def test_each_fate_is_told_and_a_low_rate_is_no_failure(tmp_path):
    code, lines = measured(tmp_path, RULES, TESTS, "from rules import *\ndef test(): assert checked_later(1)")
    assert lines[1:] == [
        "not reached:",
        "  picluster/rules.py:4: return a  →  return None",
        "undecided:",
        "  picluster/rules.py:6: return a  →  return None",
        "survived:",
        "  picluster/rules.py:3: return a  →  return None",
        "  picluster/rules.py:11: return a  →  return None",
        "seed 1: 6 of 9 noticed, 2 survived, 1 undecided; 1 not reached; 1 not importable; 66 % is below the aim of 90 %",
    ]
    assert code == 0


@pytest.mark.slow
def test_a_test_of_the_text_notices_nothing(tmp_path):
    first = "import rules\ndef test(): rules.f(1); assert open(rules.__file__).read() == 'def f(a): return a'"
    code, lines = measured(tmp_path, "def f(a): return a", first, "import rules\ndef test(): rules.f(1)")
    assert (code, lines[0]) == (0, "left out tests/a/test_first.py, which fails with probes in the code")
    assert "0 of 1 noticed, 1 survived" in lines[-1]


@pytest.mark.slow
def test_no_run_meets_the_files_of_an_earlier_one(tmp_path):
    tests = "import rules\ndef test(tmp_path): rules.f(1); print(tmp_path, file=open('../folders', 'a'), flush=True)"
    measured(tmp_path, "def f(a): return a", tests)
    with_probes, with_mutant = (tmp_path / "folders").read_text().splitlines()
    assert with_probes != with_mutant
    assert sorted(path.name for path in tmp_path.iterdir()) == ["copy", "folders"]


@pytest.mark.slow
def test_a_test_that_does_not_get_on_notices_nothing(tmp_path):
    tests = "import rules, signal\ndef test(): rules.awaited(1) or signal.pause()"
    _, lines = measured(tmp_path, "def awaited(a): return a", tests, wall_s=0.1)
    assert "0 of 1 noticed, 1 undecided" in lines[-1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("tests", "most_s", "why"),
    [(TESTS, 0, "the time was over"), ("def test(): assert False", 600, "test_first.py::test, case 1 fails without any")],
    ids=["no time", "a failing test"],
)
def test_a_run_that_could_not_measure_fails(tmp_path, tests, most_s, why):
    code, lines = measured(tmp_path, RULES, tests, most_s=most_s)
    assert why in lines[0]
    assert (code, lines[-1]) == (1, "seed 1: 0 of 0 noticed; 11 not played; the rate could not be measured")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "ending"), [([2, 4], "1 of 1 noticed; 1 not reached"), ([13], "no test reaches"), ([99], "no code of these")]
)
def test_only_changed_lines_are_mutated(tmp_path, lines, ending):
    rules = RULES + "def long(a): return (\n    a)\n"
    code, said = measured(tmp_path, rules, TESTS, changed={"picluster/rules.py": lines})
    assert (code, ending in said[-1]) == (0, True), said


@pytest.mark.parametrize(("noticed", "words"), [(900, "90 % meets"), (899, "89 % is below")])
def test_the_rate_is_not_rounded_up_to_the_aim(noticed, words):
    assert against_aim([Fate.NOTICED] * noticed + [Fate.SURVIVED] * (1_000 - noticed)).startswith(words)
