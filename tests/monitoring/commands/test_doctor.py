"""`picluster doctor` on one machine alone: without an inventory, an agent or a network."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from picluster.lab.processes import build_lab_environment
from picluster.monitoring.doctor.checks import all_checks
from tests.support.isolation import isolated

pytestmark = pytest.mark.slow
DOCTOR = [sys.executable, "-m", "picluster.cli.main", "doctor"]


def doctor(*words: str, cwd: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*DOCTOR, *words],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=cwd,
        env=build_lab_environment(),
    )


@isolated
def test_a_machine_without_anything_is_looked_at_all_the_same() -> None:
    """Its network has not even a loopback."""
    with tempfile.TemporaryDirectory() as empty:
        done = doctor("--json", cwd=empty)
    assert done.stderr == ""
    told = json.loads(done.stdout)
    found = {one["check"]: one for one in told["findings"]}
    assert set(found) <= {check.name for check in all_checks()}
    assert found["agent"]["verdict"] == "bad", "none runs here"
    assert found["sensors"]["verdict"] == "good", "nobody is needed to read them"
    assert "disk space" in found
    assert found["mDNS"]["verdict"] in {"warning", "unknown"}, "nothing can be heard"
    assert done.returncode == 2


def test_an_inventory_without_secrets_ends_in_findings_and_not_in_an_error(tmp_path: Path) -> None:
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    done = doctor(cwd=os.fspath(tmp_path))
    assert done.returncode == 2
    assert "✗ secrets closed" in done.stdout
    assert "✗ not reached  pi1" in done.stdout
    assert "picluster new home" in done.stdout
