"""Asks the kernel whether a process can still act, or is paused or killed (Documentation/admin-guide/cgroup-v2.rst)."""

from __future__ import annotations

import re
import signal
import time
from dataclasses import dataclass
from pathlib import Path

WAKING_NS = 2_000_000
"""A signal wakes a frozen process within the kernel, which counts as its processor time: 31 µs were measured."""
DYING_FLAGS = 0x4 | 0x400
"""PF_EXITING and PF_SIGNALED of linux/sched.h."""


@dataclass(frozen=True)
class Activity:
    is_frozen: bool
    """Whether its control group, or one above it, is frozen. A process that waits for its card freezes after that."""
    processor_ns: int
    writes: int

    def has_acted_since(self, earlier: Activity) -> bool:
        return self.writes != earlier.writes or self.processor_ns - earlier.processor_ns > WAKING_NS


def read_activity(pid: int, top: Path) -> Activity | None:
    """None if the process has ended, or was killed and cannot return to its program. `top` is a group that contains it."""
    process = Path(f"/proc/{pid}")
    try:
        # In this order, a process that is killed and then thawed is never taken for one that runs.
        is_frozen = _is_frozen(process, top)
        processor_ns = time.clock_gettime_ns(~pid << 3 | 2)  # as clock_getcpuclockid(3) makes it
        writes = int(_read_fields(process / "io", "syscw")[0])
        return None if _is_killed(process) else Activity(is_frozen, processor_ns, writes)
    except PermissionError:
        raise
    except OSError:
        return None


def _is_frozen(process: Path, top: Path) -> bool:
    mount = next(folder for folder in (top, *top.parents) if folder.is_mount())
    group = mount / _read_fields(process / "cgroup", "0:")[0].lstrip("/")
    switches = (folder / "cgroup.freeze" for folder in (group, *group.parents) if folder.is_relative_to(top))
    return any(switch.exists() and switch.read_text().strip() == "1" for switch in switches)


def _is_killed(process: Path) -> bool:
    masks = _read_fields(process / "status", "(?:Sig|Shd)Pnd")
    flags = int((process / "stat").read_text(errors="replace").rpartition(") ")[2].split()[6])
    return any(int(mask, 16) >> (signal.SIGKILL - 1) & 1 for mask in masks) or bool(flags & DYING_FLAGS)


def _read_fields(file: Path, name: str) -> list[str]:
    return re.findall(rf"^{name}:\s*(.*)", file.read_text(errors="replace"), re.MULTILINE)
