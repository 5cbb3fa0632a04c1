"""A clone on Windows installs whole."""

import re
import subprocess
import sys
import zipfile

import pytest

from picluster.cli.docs import SECTIONS
from tests.portable.windows_clone import ROOT, clone

RESERVED = re.compile(r'[<>:"\\|?*]|[. ](/|$)|(^|/)(con|prn|aux|nul|com\d|lpt\d)(\.|/|$)')


@pytest.mark.scenario
def test_its_wheel_has_the_manual_and_the_recipes(tmp_path):
    pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-index", "--no-deps", "--no-build-isolation"]
    made = subprocess.run([*pip, f"--wheel-dir={tmp_path}", clone(tmp_path / "clone")], capture_output=True, check=False)
    assert made.returncode == 0, made.stderr
    [wheel] = tmp_path.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert [name for name in archive.namelist() if "docs/project" in name] == []
        for pattern in (
            *(f"docs/{name}/*.md" for name in SECTIONS),
            "hardware.md",
            "CHANGELOG.md",
            "images/*",
            "service_recipes/*.toml",
        ):
            files = list((ROOT / "picluster").glob(pattern))
            assert files
            for file in files:
                assert archive.read(file.relative_to(ROOT).as_posix()) == file.read_bytes()


def test_windows_and_macos_can_have_every_file_name():
    folders = ("benchmarks", "docs", "images", "inventory", "picluster", "tests")
    names = [path.relative_to(ROOT).as_posix().lower() for folder in folders for path in (ROOT / folder).rglob("*")]
    assert [name for name in names if RESERVED.search(name)] == []
    assert len(set(names)) == len(names), "two names differ only in their case"
