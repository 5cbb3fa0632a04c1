"""What the kernel has counted for cards and daemons."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from benchmarks.programs.costs import UNITS
from picluster.lab.booted.machine import Machine

SECTOR_BYTES = 512
WRITTEN_SECTORS = 6
FLUSHES = 15
"""These are fields of a device's statistics (Documentation/block/stat.rst)."""


def read_written_bytes(device: str) -> int:
    return SECTOR_BYTES * _read_statistics(device)[WRITTEN_SECTORS]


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
    return int((pi.group / "cpu.stat").read_text().split()[1]) / 1e6


@contextmanager
def tracing(pids: Sequence[int], file: Path) -> Iterator[None]:
    command = ["strace", "--follow-forks", "--quiet=all", "--trace=execve,ioctl", "--successful-only", f"--output={file}"]
    with subprocess.Popen([*command, *(f"--attach={pid}" for pid in pids)]) as tracer:
        try:
            yield
        finally:
            tracer.terminate()


def count_rounds(trace: str) -> tuple[int, int]:
    """Return how many snapshots were sent, and how many programs were started."""
    return trace.count("BTRFS_IOC_SEND"), trace.count("execve(")
