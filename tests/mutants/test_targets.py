"""No code that decides is forgotten."""

import re
from pathlib import PurePosixPath

import pytest

from tests.mutants.targets import ROOT, TARGETS, Target, target_of

PACKAGES = (
    "**/rules",
    "cards/flashing",
    "controller/edits",
    "controller/recovery",
    "core/conditions",
    "core/vitals",
    "failover",
    "monitoring/doctor",
    "provision/trust",
    "apps/compose",
    "services/updates",
)


@pytest.fixture(scope="module")
def mutated():
    return [file for target in TARGETS.values() for file in target.files()]


@pytest.mark.parametrize("package", PACKAGES)
def test_every_package_that_decides_is_mutated(package, mutated):
    files = {path.relative_to(ROOT).as_posix() for path in ROOT.glob(f"picluster/{package}/**/*.py")}
    assert files
    assert files - set(mutated) == set()


def test_every_file_is_mutated_in_which_the_architecture_says_that_a_thing_is_decided(mutated):
    page = (ROOT / "docs/project/architecture.md").read_text(encoding="utf-8")
    table = page.split("## Where to find each decision")[1].split("\n## ")[0]
    files = []
    for name in re.findall(r"`(\S+\.py)`", table):
        files.append(PurePosixPath("picluster", name) if "/" in name else files[-1].with_name(name))
    assert len(files) > 40
    assert set(map(str, files)) - set(mutated) == set()


def test_no_file_counts_twice(mutated):
    assert len(mutated) == len(set(mutated))


@pytest.mark.parametrize("name", TARGETS)
def test_every_round_has_tests(name):
    assert all(TARGETS[name].tests())


def test_a_file_of_tests_belongs_to_the_last_round_that_names_it():
    first, second = Target("", "mutants", "mutants/test_targets.py").tests()
    assert second == ["tests/mutants/test_targets.py"]
    assert second[0] not in first


def test_a_file_that_is_gone_is_an_error():
    with pytest.raises(FileNotFoundError, match="picluster/gone"):
        Target("gone.py").files()


def test_one_file_can_be_named():
    target = target_of("failover/voter.py")
    assert (target.files(), target.tests()) == (["picluster/failover/voter.py"], TARGETS["failover"].tests())
    assert target_of("errors.py") is None
