"""Recipes and templates come along, however picluster is installed."""

from __future__ import annotations

import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

import picluster
from picluster.cards.builtin_recipes import load_image_recipes, read_image_template

TREE = Path(picluster.__file__).parents[1]
PARTS = ("pyproject.toml", "README.md", "LICENSE", "picluster", "images")
ASK = (
    f"from picluster.cards.builtin_recipes import {load_image_recipes.__name__} as load, "
    f"{read_image_template.__name__} as read; import picluster; "
    "print(picluster.__file__, *(recipe.key for recipe in load()), len(read('firstrun.sh')), sep='\\n')"
)

checkout_only = pytest.mark.skipif(not (TREE / "pyproject.toml").exists(), reason="picluster is not run from a checkout")


@checkout_only
def test_a_checkout_has_them_in_one_place_under_two_names() -> None:
    """So an editable installation needs nothing: it points into the checkout."""
    assert (TREE / "picluster" / "images").resolve() == TREE / "images"
    assert {recipe.key for recipe in load_image_recipes()} == {path.stem for path in (TREE / "images").glob("*.toml")}
    for path in (TREE / "images").glob("*.sh"):
        assert read_image_template(path.name) == path.read_text(encoding="utf-8")


@pytest.mark.scenario
@checkout_only
def test_a_wheel_has_them(tmp_path: Path) -> None:
    source, target, wheels = tmp_path / "source", tmp_path / "installed", tmp_path / "wheels"
    source.mkdir()
    for part in PARTS:
        if (TREE / part).is_dir():
            shutil.copytree(TREE / part, source / part, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(TREE / part, source / part)
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "wheel", "--quiet", "--no-index", "--no-deps"]
    build = [*pip, "--no-build-isolation", "--wheel-dir", str(wheels), str(source)]
    made = subprocess.run(build, capture_output=True, text=True, check=False, timeout=300)
    assert made.returncode == 0, made.stderr
    [wheel] = wheels.glob("*.whl")
    zipfile.ZipFile(wheel).extractall(target)
    ask = [sys.executable, "-c", ASK]
    environment = {"PYTHONPATH": str(target)}
    run = subprocess.run(ask, capture_output=True, text=True, check=True, timeout=60, env=environment, cwd=tmp_path)
    where, *keys, length = run.stdout.splitlines()
    assert Path(where).is_relative_to(target)
    assert keys == [recipe.key for recipe in load_image_recipes()]
    assert int(length) == len(read_image_template("firstrun.sh"))
    assert (target / "picluster/runtime/systemd/picluster-step").read_bytes().startswith(b"#!/bin/sh\n")
