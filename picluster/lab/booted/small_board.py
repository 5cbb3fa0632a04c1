"""Gives a virtual Pi the processor and the memory of a real board (`picluster.lab.booted.hardware.Profile`).

Each systemd unit gets one slow core, as a quota in short periods, so no unit waits for the quota of another. With control
groups of version 2 the Pi's systemd does that by a drop-in. It cannot see controllers of version 1, so there a thread of the
lab moves each process into a group for its unit.

That thread takes real-time processes out of both limits. A group's budget would stall them instead of slowing them, and
at a group's memory limit they can hold up a whole machine with two cores.
"""

from __future__ import annotations

import itertools
import lzma
import os
import random
import re
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

from picluster.lab.booted.control_groups import CPU_QUOTA_FILE, ControlGroup, list_group_pids
from picluster.lab.booted.disk import write_readable_file
from picluster.lab.booted.hardware import Profile

REFERENCE_S = 0.0566
"""The time that `_measure_compression_s` measures on a Xeon with 2 GHz, to which the profiles refer."""
PERIOD_US = 10_000
MIN_QUOTA_US = 1_000
"""The smallest quota that the kernel accepts."""
CPU_SHARES = 4 * 1_024
"""The weight of a Pi against this machine's other work: that of four cores."""
REAL_TIME_UNITS = ("init.scope", "picluster.service", "picluster-executor.service")
"""The units whose processes may ask for real-time priority. Every unit begins in the group of process 1."""
REAL_TIME_BUDGET_US = 100
"""The real-time budget of such a unit in each period, until its processes are moved out of the limits. Without a budget the
kernel refuses the priority (Documentation/scheduler/sched-rt-group.rst)."""
POLL_INTERVAL_S = 0.04
STEPS_PER_ROUND = 25
NICENESS = -15
DROP_IN = "[{section}]\nCPUQuota={percent}%\nCPUQuotaPeriodSec={period_us}us\n"
MEMINFO = "/run/lab-meminfo"
MEMINFO_UNIT = "lab-meminfo.service"
SHOW_MEMINFO = f"""[Unit]
Description=the memory of this board in /proc/meminfo
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mount --bind {MEMINFO} /proc/meminfo
"""
PYTHON_FILES = ("usr/bin/python3.*", "usr/lib/python3.*/**/*.pyc", "usr/lib/python3.*/**/*.so")


class SmallBoard:
    """The limits of one Pi, over all its boots. The caller has to close it before the group is removed."""

    def __init__(self, profile: Profile, group: ControlGroup, root: Path, meminfo: Path) -> None:
        """Apply the profile's limits to the Pi, and start the thread that maintains them.

        `root` is the Pi's disk before its first boot. The file `meminfo` must be bound to `MEMINFO` at each boot.
        """
        self.meminfo = meminfo
        self._memory_bytes = profile.memory_mb << 20
        self._quota_us = max(MIN_QUOTA_US, round(PERIOD_US * profile.core / measure_host_speed()))
        self._group = group
        self._cpu_directory = group.find_directory_with(CPU_QUOTA_FILE)
        group.limit_memory(self._memory_bytes)
        assert group.memory_limit_file is not None
        self._memory_directory = group.memory_limit_file.parent
        self._write_units(root / "etc/systemd/system")
        _copy_python_to_card(root)
        write_readable_file(meminfo, "")
        self._write_meminfo()
        if self._cpu_directory:
            (self._cpu_directory / "cpu.shares").write_text(str(CPU_SHARES), encoding="ascii")
            # The budget is doubled, since the kernel frees the budget of the last boot's groups late.
            _grant_real_time(self._cpu_directory, 2 * REAL_TIME_BUDGET_US * len(REAL_TIME_UNITS))
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._maintain_limits, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()

    def _write_units(self, units_dir: Path) -> None:
        """Write the drop-ins that give each unit its CPU quota, and the unit that replaces /proc/meminfo."""
        for kind in ("service", "scope"):
            text = DROP_IN.format(section=kind.title(), percent=100 * self._quota_us // PERIOD_US, period_us=PERIOD_US)
            write_readable_file(units_dir / f"{kind}.d/lab-core.conf", text)
        write_readable_file(units_dir / MEMINFO_UNIT, SHOW_MEMINFO)
        write_readable_file(units_dir / "sysinit.target.d/lab-meminfo.conf", f"[Unit]\nWants={MEMINFO_UNIT}\n")

    def _maintain_limits(self) -> None:
        """Keep the Pi's meminfo file current and its processes in their CPU groups, until the board is closed."""
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), NICENESS)
        for step in itertools.count():
            if self._closed.wait(POLL_INTERVAL_S):
                return
            is_full_round = step % STEPS_PER_ROUND == 0
            if is_full_round:
                self._write_meminfo()
            if self._cpu_directory:
                self._assign_processes(self._cpu_directory, everything=is_full_round)

    def _assign_processes(self, cpu_directory: Path, *, everything: bool) -> None:
        """Move the processes of the real-time units into the CPU groups in which they belong.

        With `everything`, do so for all processes of the Pi, and remove the groups of units that have ended.
        """
        for source in [self._group.path] if everything else [cpu_directory / unit for unit in REAL_TIME_UNITS]:
            for pid in list_group_pids(source):
                with suppress(OSError):  # the process has ended, or the Pi has lost its power
                    self._assign_process(cpu_directory, pid)
        for group in cpu_directory.glob("*.s[ec]*/") if everything else ():
            if group.name not in REAL_TIME_UNITS:
                with suppress(OSError):  # its unit still runs
                    group.rmdir()

    def _assign_process(self, cpu_directory: Path, pid: int) -> None:
        """Move a process into its unit's group with a CPU quota or, if it has real-time priority, out of the Pi's limits."""
        groups = Path(f"/proc/{pid}/cgroup").read_text(encoding="utf-8")
        unit = unit_of(groups, cpu_directory.name)
        if not unit:
            return
        if os.sched_getscheduler(pid) == os.SCHED_RR:
            if re.search(rf":memory:.*{cpu_directory.name}", groups):
                _move_to_group(pid, cpu_directory.parent)
                _move_to_group(pid, self._memory_directory.parent)
        elif f"/{cpu_directory.name}/{unit}\n" not in groups:
            group = cpu_directory / unit
            group.mkdir(exist_ok=True)
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US), encoding="ascii")
            (group / CPU_QUOTA_FILE).write_text(str(self._quota_us), encoding="ascii")
            may_enter = unit not in REAL_TIME_UNITS or _grant_real_time(group, REAL_TIME_BUDGET_US)
            _move_to_group(pid, group if may_enter else cpu_directory.parent)

    def _write_meminfo(self) -> None:
        """Update the file that the Pi sees as /proc/meminfo from the counters of its control group."""
        lines = (self._memory_directory / "memory.stat").read_text(encoding="ascii").splitlines()
        counters = {name: int(value) for name, value in map(str.split, lines)}
        usage_file = next(
            filter(
                Path.exists, (self._memory_directory / "memory.current", self._memory_directory / "memory.usage_in_bytes")
            )
        )
        # The file is overwritten in place and keeps its length, since it is mounted and may be read at any time.
        with self.meminfo.open("r+", encoding="ascii") as file:
            file.write(format_meminfo(self._memory_bytes, int(usage_file.read_text(encoding="ascii")), counters))


def unit_of(groups: str, pi_group: str) -> str:
    """Return the systemd unit of a process on a Pi, or an empty string if it belongs to none.

    `groups` is the text of /proc/PID/cgroup, and `pi_group` is the name of the Pi's control group.
    """
    match = re.search(rf"(?m)^0::.*/{re.escape(pi_group)}/.*?([^/\n]+\.(?:service|scope))(?:/|$)", groups)
    return match[1] if match else ""


def format_meminfo(total_bytes: int, used_bytes: int, counters: Mapping[str, int]) -> str:
    """Return the main lines of /proc/meminfo (man 5 proc). `counters` are a group's memory.stat, of either version.
    `total_bytes` is the memory to show as installed, and `used_bytes` what the group uses, including its page cache."""
    cached = counters["active_file"] + counters["inactive_file"]
    free = max(0, total_bytes - used_bytes)
    sizes = {
        "MemTotal": total_bytes,
        "MemFree": free,
        "MemAvailable": min(total_bytes, free + cached),
        "Buffers": 0,
        "Cached": cached + counters["shmem"],
        "SwapTotal": 0,
        "SwapFree": 0,
        "Shmem": counters["shmem"],
    }
    return "".join(f"{name + ':':<16}{size >> 10:>8} kB\n" for name, size in sizes.items())


@cache
def measure_host_speed() -> float:
    """Return the speed of a core of this machine, as a multiple of the core to which the profiles refer."""
    return REFERENCE_S / min(_measure_compression_s() for _ in range(7))


def _measure_compression_s() -> float:
    """Return the CPU seconds that LZMA takes for a fixed sample. The boards were compared by 7-Zip, which has the same
    algorithm."""
    sample = random.Random(0).randbytes(100_000).hex().encode()
    began_s = time.thread_time()
    lzma.compress(sample, preset=1)
    return time.thread_time() - began_s


def _grant_real_time(group: Path, budget_us: int) -> bool:
    """Give the group a real-time budget. Return False if the kernel refuses, since the groups above may have no budget left.
    On a kernel without such budgets, do nothing and return True. `budget_us` is the CPU time that its real-time processes
    may use in each `PERIOD_US`."""
    try:
        if (group / "cpu.rt_runtime_us").exists():
            (group / "cpu.rt_period_us").write_text(str(PERIOD_US), encoding="ascii")
            (group / "cpu.rt_runtime_us").write_text(str(budget_us), encoding="ascii")
    except OSError:
        return False
    return True


def _move_to_group(pid: int, group: Path) -> None:
    (group / "cgroup.procs").write_text(str(pid), encoding="ascii")


def _copy_python_to_card(root: Path) -> None:
    """Copy Python's files to the Pi's card and drop them from the page cache, so that they load at the card's speed. `root`
    is the Pi's mounted overlay.

    The system's files are shared, and on no card. The overlay copies a file to the card when it is opened for writing.
    """
    for pattern in PYTHON_FILES:
        for path in root.glob(pattern):
            if not path.is_symlink():
                with path.open("r+b") as file:
                    os.fdatasync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
