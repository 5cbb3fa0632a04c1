"""Modules of earlier releases can be imported and run under their old names."""

import ast
import importlib.util
import re
import subprocess
import sys
from pathlib import Path

import pytest

from picluster.moved_modules import MOVED
from tests.support.releases import GIT, need_history

ROOT = Path(__file__).parents[1]
REMOVED = {"picluster.dashboard.example", "picluster.cli.shared.feature_verbs"}
"""A fixture of the tests, and the type of a plug-in that no longer exists."""


def git(*words):
    return subprocess.run([*GIT, *words], capture_output=True, text=True, check=True).stdout


def python(*words):
    return subprocess.run([sys.executable, *words], capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.slow
@pytest.mark.parametrize("release", ["36c181c", "f1050b3e", "947c8bcc", "bc022de4"])
def test_every_module_of_a_release_is_importable_and_packages_keep_their_names(release):
    need_history(release)
    files = [file for file in git("ls-tree", "-r", "--name-only", release, "picluster").split() if file.endswith(".py")]
    assert len(files) > 600
    for file in files:
        name = file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        if name in REMOVED:
            continue
        if name.startswith("picluster.core.portable.windows_"):
            assert importlib.util.find_spec(name), name
            continue
        module = importlib.import_module(name)
        if file.endswith("__init__.py") and (
            listed := re.search(r"__all__ = (\[.*?\])", git("show", f"{release}:{file}"), re.S)
        ):
            # `PART` is how picluster loads a feature, and no name for users.
            assert [one for one in ast.literal_eval(listed[1]) if not hasattr(module, one) and one != "PART"] == [], name


def test_an_old_name_is_the_same_module():
    assert importlib.import_module("picluster.wire.codec") is importlib.import_module("picluster.failover.wire.codec")
    assert importlib.import_module("picluster.adapters.gate") is importlib.import_module("picluster.failover.system.gate")
    assert sys.modules["picluster.failover.wire.codec"].__spec__.name == "picluster.failover.wire.codec"


@pytest.mark.parametrize("name", ["picluster.nothing", "picluster.adapters.nothing", "picluster.wire.nothing"])
def test_a_name_that_never_existed_is_not_found(name):
    with pytest.raises(ModuleNotFoundError, match=name):
        importlib.import_module(name)


@pytest.mark.parametrize("name", ["replicator.client", "adapters.front_door_drain"])
def test_a_program_that_units_of_the_release_name_runs_as_under_its_new_name(name):
    package, module = name.split(".")
    old, new = (
        python("-m", f"picluster.{name}"),
        python("-m", f"picluster.{MOVED.get(name) or f'{MOVED[package]}.{module}'}"),
    )
    assert "No module named" not in old.stderr
    assert (old.returncode, old.stderr.splitlines()[-1:]) == (new.returncode, new.stderr.splitlines()[-1:])


def test_nothing_of_ours_uses_an_old_name():
    gone = [name for name in MOVED if not ROOT.joinpath("picluster", *name.split(".")).is_dir()]
    old = re.compile(rf"picluster\.({'|'.join(map(re.escape, gone))})\b(?![-(])")
    for file in (*ROOT.glob("picluster/**/*.py"), *ROOT.glob("picluster/*/systemd/*"), *ROOT.glob("benchmarks/**/*.py")):
        assert not old.findall(file.read_text(encoding="utf-8")), file
