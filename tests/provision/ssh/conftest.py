"""A real sshd for a module's tests, and a controller whom it lets in."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.provision.ssh.scene import Controller, admitted
from tests.provision.ssh.sshd import Sshd, running


@pytest.fixture(scope="module")
def sshd() -> Iterator[Sshd]:
    with running() as server:
        yield server


@pytest.fixture
def controller(tmp_path: Path, sshd: Sshd) -> Controller:
    return admitted(Controller(tmp_path), sshd)
