"""The provisioning benchmark's job, done by picluster on Pis that really boot."""

from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks.provisioning.contestants import contestant
from benchmarks.provisioning.lab import measured_in_lab
from tests.machines.support.stage import refused

NODES = 3


@pytest.mark.machine
def test_the_job_is_done_and_found_done(tmp_path: Path) -> None:
    if why_not := refused(memory=False):
        pytest.skip(why_not)
    found = measured_in_lab(contestant("picluster"), NODES, tmp_path / "no environment", tmp_path, print)
    assert [(one.scenario, one.failure) for one in found] == [
        (f"{phase}-{NODES}", "") for phase in ("dry-run", "fresh", "again", "dry-again")
    ]
    assert all(one.figures["nodes_s"][0] > 0 for one in found)
    logs = {phase: (tmp_path / "job" / f"{phase}.log").read_text(encoding="utf-8") for phase in ("dry-run", "again")}
    assert "ballast" in logs["dry-run"]
    assert logs["again"].count("\n") == 1, "it plans changes again"
