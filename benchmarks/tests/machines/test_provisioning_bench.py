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
    logs = {one.stem: one.read_text(encoding="utf-8") for one in (tmp_path / "job").glob("*.log")}
    assert logs["dry-run"].count("\n") > logs["dry-again"].count("\n")
    assert ("✓" in logs["fresh"], "✓" in logs["again"]) == (True, False)
