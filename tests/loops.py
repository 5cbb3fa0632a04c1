"""Loop devices: files that behave as disks, for tests with real devices (man 4 loop). They take root."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CARD_SIZE = 4_000_000_000
"""Bytes of the smallest card that may be written; as a file with holes it takes nothing."""

LSBLK = """#!/usr/bin/python3
import json, subprocess, sys
found = json.loads(subprocess.run(["/usr/bin/lsblk", *sys.argv[1:], "{device}"], capture_output=True, check=True).stdout)
for top in found["blockdevices"]:
    top.update(type="disk", serial="{serial}", vendor="Samsung ", model="PSSD T7")
print(json.dumps(found))
"""


def _missing() -> str:
    if os.geteuid() != 0:
        return "root"
    return "" if Path("/dev/loop-control").exists() else "loop devices: /dev/loop-control is not there"


MISSING = _missing()
"""What this machine lacks for them; empty where it lacks nothing."""


@contextmanager
def loop_device(file: Path, size: int = CARD_SIZE, *, read_only: bool = False) -> Iterator[Path]:
    """A disk of that size, whose content is in the file; it is made where there is none."""
    file.touch()
    os.truncate(file, size)
    words = ["--read-only"] if read_only else []
    device = _run("losetup", "--find", "--show", "--partscan", *words, str(file)).strip()
    try:
        yield Path(device)
    finally:
        _run("losetup", "--detach", device)


def write_lsblk(program: Path, device: Path, serial: str) -> None:
    """A program that shows the loop device as a disk with a serial number, and no other one."""
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(LSBLK.format(device=device, serial=serial))
    program.chmod(0o755)


@contextmanager
def small_file_system(place: Path, size: int) -> Iterator[Path]:
    """A directory in which so many bytes fit."""
    place.mkdir()
    _run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(place))
    try:
        yield place
    finally:
        _run("umount", "--lazy", str(place))


def _run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"
    return done.stdout
