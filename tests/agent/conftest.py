"""A control socket in a real directory."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.agent.support.served import ServedAgent


@pytest.fixture
def run_dir() -> Iterator[Path]:
    """A directory with a short path: a socket's may have 107 bytes (man 7 unix)."""
    with tempfile.TemporaryDirectory(prefix="picluster-") as name:
        yield Path(name) / "run"


@pytest.fixture
def served(run_dir: Path) -> Iterator[ServedAgent]:
    served = ServedAgent(run_dir)
    yield served
    served.close()
