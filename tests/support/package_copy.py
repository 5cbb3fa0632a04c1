"""A copy of the package under test, for a lab."""

import shutil
from pathlib import Path

import picluster


def copy_picluster(target: Path) -> None:
    """Copy this picluster with its compiled files, except those that another process may be writing now: these are temporary
    files that are renamed soon. `target` becomes the package's directory, and must not exist yet."""
    shutil.copytree(Path(picluster.__file__).parent, target, ignore=shutil.ignore_patterns("*.pyc.*"))
