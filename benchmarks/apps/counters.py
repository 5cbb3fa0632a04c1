"""What the kernel has counted for cards and daemons."""

from __future__ import annotations

import os
import subprocess
from collections import Counter
from pathlib import Path

from benchmarks.programs.costs import UNITS
from picluster.errors import LabError
from picluster.lab.booted.machine import Machine
from picluster.volumes.remote.copies import list_applied

SECTOR_BYTES = 512
READ_SECTORS = 2
WRITTEN_SECTORS = 6
FLUSHES = 15
"""These are fields of a device's statistics (Documentation/block/stat.rst)."""


def read_written_bytes(device: str) -> int:
    return SECTOR_BYTES * _read_statistics(device)[WRITTEN_SECTORS]


def count_read_bytes(device: str) -> int:
    return SECTOR_BYTES * _read_statistics(device)[READ_SECTORS]


def count_cached_bytes(folder: Path) -> Counter[str]:
    """Return how much of each file below `folder` is in the page cache. Other file systems are skipped."""
    command = ["find", ".", "-xdev", "-type", "f", "-exec", "fincore", "--bytes", "--raw", "-n", "-o", "RES,FILE", "{}", "+"]
    # A file that is deleted meanwhile makes the command fail.
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    lines = done.stdout.splitlines()
    if done.returncode and not lines:
        raise LabError(f"cannot inspect the page cache: {done.stderr.strip()}. fincore is in the package util-linux-extra")
    return Counter({name.removeprefix("./"): int(size) for size, name in map(str.split, lines)})


def count_flushes(device: str) -> int:
    return _read_statistics(device)[FLUSHES]


def _read_statistics(device: str) -> list[int]:
    return [int(word) for word in Path(f"/sys/dev/block/{device}/stat").read_text().split()]


def find_daemons(pi: Machine) -> dict[str, int]:
    """Return the oldest process of each unit, by the number that it has on this machine."""
    groups = {unit: next(pi.group.rglob(f"system.slice/{unit}.service")) for unit in UNITS}
    return {unit: int((group / "cgroup.procs").read_text().split()[0]) for unit, group in groups.items()}


def read_processor_s(pid: int) -> float:
    """Its children count too (man 5 proc_pid_stat)."""
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def read_whole_processor_s(pi: Machine) -> float:
    return read_group_processor_s(pi.group)


def read_group_processor_s(group: Path) -> float:
    return int((group / "cpu.stat").read_text().split()[1]) / 1e6


def count_snapshots(volumes: Path) -> int:
    """Return how many snapshots the volumes in this folder have had in their present turns, also deleted ones."""
    newest = (name for top in volumes.iterdir() if top.is_dir() for name in list_applied(top)[-1:])
    return sum(int(name.partition("-")[2]) for name in newest)
