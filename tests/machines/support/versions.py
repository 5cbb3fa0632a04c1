"""Another version of picluster on the controller."""

from __future__ import annotations

import shutil
from pathlib import Path

import picluster
from tests.machines.support.fresh import FreshStage


def newer(stage: FreshStage, place: str, *, broken: bool = False) -> None:
    """From now on the controller is of another version."""
    package = stage.desk / place / "picluster"
    shutil.copytree(Path(picluster.__file__).parent, package, ignore=shutil.ignore_patterns("__pycache__"))
    loop = package / "agent" / "loop.py"
    loop.write_text(f"{loop.read_text()}\n{'raise SystemExit(3)' if broken else ''}\n# {place}\n")
    stage.environment = {**stage.environment, "PYTHONPATH": str(package.parent)}
