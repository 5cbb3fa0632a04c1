"""`picluster lab` for who is not root."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.lab.booted import lab_client


@pytest.mark.parametrize("words", [["up"], ["status"], ["run", "picluster", "up"], ["down"]], ids=" ".join)
def test_who_is_not_root_is_told_the_whole_command_and_never_to_end_a_lab_that_is_well(
    words: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    monkeypatch.setattr(lab_client, "RUN_DIR", tmp_path)
    monkeypatch.setattr("sys.argv", ["/home/me/venv/bin/picluster", "lab", *words])
    assert main(["lab", *words]) == 2
    told = capsys.readouterr().err
    assert "a lab needs root. Run: sudo /" in told.replace("'", "")
    assert told.rstrip().endswith(" ".join(["lab", *words]))


def test_where_no_lab_is_up_nobody_needs_to_be_root(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    monkeypatch.setattr(lab_client, "RUN_DIR", tmp_path / "none")
    assert main(["lab", "status"]) == 2
    assert "no lab is up. Run: picluster lab up" in capsys.readouterr().err
