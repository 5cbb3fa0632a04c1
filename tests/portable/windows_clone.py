"""The repository as Git for Windows checks it out: each symbolic link is a text file with its target."""

import shutil
from pathlib import Path

ROOT = Path(__file__).parents[2]
PARTS = (
    "pyproject.toml",
    "setup.py",
    "README.md",
    "LICENSE",
    "hardware.md",
    "CHANGELOG.md",
    "docs",
    "images",
    "inventory",
    "picluster",
)


def copy_sources(directory):
    directory.mkdir()
    for part in PARTS:
        if (ROOT / part).is_dir():
            shutil.copytree(
                ROOT / part, directory / part, symlinks=True, ignore=shutil.ignore_patterns("__pycache__", "*.secrets")
            )
        else:
            shutil.copy(ROOT / part, directory)
    return directory


def clone(directory):
    copy_sources(directory)
    for link in [path for path in directory.rglob("*") if path.is_symlink()]:
        target = link.readlink()
        link.unlink()
        link.write_text(str(target))
    return directory
