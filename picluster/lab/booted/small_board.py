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

from picluster.lab.booted.control_groups import QUOTA, ControlGroup, processes
from picluster.lab.booted.disk import put
from picluster.lab.booted.hardware import Profile

REFERENCE_S = 0.0566
"""What `_compression_s` takes on a Xeon with 2 GHz, to which the profiles refer."""
PERIOD_US = 10_000
LEAST_QUOTA_US = 1_000
"""The kernel refuses less."""
SHARES = 4 * 1_024
"""Beside this machine's other work, a Pi counts as its four cores."""
URGENT_UNITS = ("init.scope", "picluster.service", "picluster-executor.service")
"""Their processes may ask for real-time priority. Every unit begins in the group of process 1."""
URGENT_US = 100
"""Their real-time budget in each period, until they are taken out. Without one the kernel refuses the priority
(Documentation/scheduler/sched-rt-group.rst)."""
STEP_S = 0.04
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
        """`root` is the Pi's disk before its first boot. The file `meminfo` has to be bound to `MEMINFO` at each boot."""
        self.meminfo = meminfo
        self._memory_bytes = profile.memory_mb << 20
        self._quota_us = max(LEAST_QUOTA_US, round(PERIOD_US * profile.core / host_speed()))
        self._group = group
        self._processor = group.place_with(QUOTA)
        group.limit_memory(self._memory_bytes)
        assert group.memory_limit is not None
        self._memory = group.memory_limit.parent
        self._write_units(root / "etc/systemd/system")
        _copy_python_to_card(root)
        put(meminfo, "")
        self._write_meminfo()
        if self._processor:
            (self._processor / "cpu.shares").write_text(str(SHARES), encoding="ascii")
            # Twice, since the kernel frees the budget of the last boot's groups late.
            _grant_real_time(self._processor, 2 * URGENT_US * len(URGENT_UNITS))
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._tend, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closed.set()
        self._thread.join()

    def _write_units(self, units: Path) -> None:
        for kind in ("service", "scope"):
            text = DROP_IN.format(section=kind.title(), percent=100 * self._quota_us // PERIOD_US, period_us=PERIOD_US)
            put(units / f"{kind}.d/lab-core.conf", text)
        put(units / MEMINFO_UNIT, SHOW_MEMINFO)
        put(units / "sysinit.target.d/lab-meminfo.conf", f"[Unit]\nWants={MEMINFO_UNIT}\n")

    def _tend(self) -> None:
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), NICENESS)
        for step in itertools.count():
            if self._closed.wait(STEP_S):
                return
            is_round = step % STEPS_PER_ROUND == 0
            if is_round:
                self._write_meminfo()
            if self._processor:
                self._sort(self._processor, everything=is_round)

    def _sort(self, top: Path, *, everything: bool) -> None:
        for source in [self._group.path] if everything else [top / unit for unit in URGENT_UNITS]:
            for pid in processes(source):
                with suppress(OSError):  # the process has ended, or the Pi has lost its power
                    self._place(top, pid)
        for group in top.glob("*.s[ec]*/") if everything else ():
            if group.name not in URGENT_UNITS:
                with suppress(OSError):  # its unit still runs
                    group.rmdir()

    def _place(self, top: Path, pid: int) -> None:
        groups = Path(f"/proc/{pid}/cgroup").read_text(encoding="utf-8")
        unit = unit_of(groups, top.name)
        if not unit:
            return
        if os.sched_getscheduler(pid) == os.SCHED_RR:
            if re.search(rf":memory:.*{top.name}", groups):
                _move(pid, top.parent)
                _move(pid, self._memory.parent)
        elif f"/{top.name}/{unit}\n" not in groups:
            group = top / unit
            group.mkdir(exist_ok=True)
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US), encoding="ascii")
            (group / QUOTA).write_text(str(self._quota_us), encoding="ascii")
            may_enter = unit not in URGENT_UNITS or _grant_real_time(group, URGENT_US)
            _move(pid, group if may_enter else top.parent)

    def _write_meminfo(self) -> None:
        lines = (self._memory / "memory.stat").read_text(encoding="ascii").splitlines()
        counters = {name: int(value) for name, value in map(str.split, lines)}
        usage = next(filter(Path.exists, (self._memory / "memory.current", self._memory / "memory.usage_in_bytes")))
        # In place and with the same length, since it is mounted and may be read at any time.
        with self.meminfo.open("r+", encoding="ascii") as file:
            file.write(format_meminfo(self._memory_bytes, int(usage.read_text(encoding="ascii")), counters))


def unit_of(groups: str, pi_group: str) -> str:
    """The unit of a process on the Pi with this group, by its /proc/PID/cgroup. Empty if it belongs to none."""
    found = re.search(rf"(?m)^0::.*/{re.escape(pi_group)}/.*?([^/\n]+\.(?:service|scope))(?:/|$)", groups)
    return found[1] if found else ""


def format_meminfo(total_bytes: int, used_bytes: int, counters: Mapping[str, int]) -> str:
    """The main lines of /proc/meminfo (man 5 proc). `counters` are a group's memory.stat, of either version."""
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
def host_speed() -> float:
    """A core of this machine, as a multiple of the one to which the profiles refer."""
    return REFERENCE_S / min(_compression_s() for _ in range(7))


def _compression_s() -> float:
    """The boards were compared by 7-Zip, which has the same algorithm."""
    data = random.Random(0).randbytes(100_000).hex().encode()
    began_s = time.thread_time()
    lzma.compress(data, preset=1)
    return time.thread_time() - began_s


def _grant_real_time(group: Path, budget_us: int) -> bool:
    """Whether processes of the group can get real-time priority. The groups above may have no budget left."""
    try:
        if (group / "cpu.rt_runtime_us").exists():
            (group / "cpu.rt_period_us").write_text(str(PERIOD_US), encoding="ascii")
            (group / "cpu.rt_runtime_us").write_text(str(budget_us), encoding="ascii")
    except OSError:
        return False
    return True


def _move(pid: int, group: Path) -> None:
    (group / "cgroup.procs").write_text(str(pid), encoding="ascii")


def _copy_python_to_card(root: Path) -> None:
    """The system's files are shared, and on no card. The overlay copies one there when it is opened for writing."""
    for pattern in PYTHON_FILES:
        for path in root.glob(pattern):
            if not path.is_symlink():
                with path.open("r+b") as file:
                    os.fdatasync(file.fileno())
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
