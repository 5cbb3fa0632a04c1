"""In WSL 2's own network, `new` and `discover` say why they see no Pi. `wslinfo` is a stand-in."""

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from picluster.core.portable.permissions import suggest_make_private_command
from picluster.core.system.network.links import Links
from picluster.lab.processes import build_lab_environment
from tests.support.isolation import isolated


def in_wsl(mode, *words):
    """`mode` None: a version of WSL without wslinfo."""
    with tempfile.TemporaryDirectory() as desk:
        if mode:
            Path(desk, "wslinfo").write_text(f"#!/bin/sh\necho {mode}\n")
            Path(desk, "wslinfo").chmod(0o755)
        settings = {**build_lab_environment(), "PATH": desk, "WSL_INTEROP": "/run/WSL/1_interop"}
        command = [sys.executable, "-m", "picluster.cli.main", *words]
        done = subprocess.run(command, cwd=desk, env=settings, capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


@pytest.mark.scenario
@isolated
def test_its_subnet_is_not_proposed_and_the_way_out_is_named():
    with Links() as links:
        links.add_bridge("eth0")
        links.add_address("eth0", "172.27.90.5/20")
        links.up("eth0")
        links.add_default_route("eth0", "172.27.80.1")
    code, said = in_wsl("nat", "new", "home", "--dry-run")
    assert (code, "networkingMode=mirrored" in said, "172.27." in said) == (0, True, False), said
    code, said = in_wsl(None, "discover", "--seconds", "0.2")
    assert (code, "WSL 2 has its own network" in said) == (2, True), said
    code, said = in_wsl("mirrored", "new", "home", "--dry-run")
    assert (code, "WSL" in said, "172.27.80.0/20" in said) == (0, False, True), said


def test_chmod_is_not_advised_on_a_drive_of_windows(monkeypatch):
    monkeypatch.setenv("WSL_INTEROP", "/run/WSL/1_interop")
    assert "Windows drives have no file modes" in suggest_make_private_command(Path("/mnt/c/Users/me/home.secrets"))
    assert suggest_make_private_command(Path("/home/me/cluster.key")) == "chmod 600 /home/me/cluster.key"
