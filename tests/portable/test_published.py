"""The metadata, the pinned tools and the workflows agree with each other."""

import tomllib

import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.portable.windows_clone import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
EXTRAS = PROJECT["optional-dependencies"]


def test_each_tool_is_pinned_within_its_range_and_no_library_of_the_product():
    lines = (ROOT / "constraints.txt").read_text(encoding="utf-8").splitlines()
    pinned = [Requirement(line) for line in lines if not line.startswith("#")]
    versions = {one.name: next(iter(one.specifier)).version for one in pinned}
    for tool in map(Requirement, EXTRAS["dev"] + EXTRAS["docs"]):
        if tool.name not in ("setuptools", "markdown-it-py"):  # owners get these too
            name = canonicalize_name(tool.name)
            assert name in versions, "run make constraints"
            assert versions[name] in tool.specifier, "run make constraints"
    libraries = {canonicalize_name(Requirement(line).name) for line in PROJECT["dependencies"] + EXTRAS["console"]}
    assert not {"setuptools", *libraries} & set(versions), "add it to UNPINNED in the Makefile"


def test_every_system_is_tested_with_the_oldest_and_the_newest_python():
    supported = [line.rpartition(" ")[2] for line in PROJECT["classifiers"] if ":: Python :: 3." in line]
    assert PROJECT["requires-python"] == f">={supported[0]}"
    jobs = yaml.safe_load((ROOT / ".github/workflows/check.yml").read_text(encoding="utf-8"))["jobs"]
    for name in ("linux", "controller"):
        assert jobs[name]["strategy"]["matrix"]["python"] == [supported[0], supported[-1]]


def test_the_tests_for_macos_and_windows_exist():
    lines = (ROOT / "tests/portable/folders.txt").read_text(encoding="utf-8").splitlines()
    assert [line for line in lines if not (ROOT / line.removeprefix("--ignore=")).exists()] == []
