"""The processor of a small board, for one process: a control group that gets a share of one core (`cpu.max`, Documentation/
admin-guide/cgroup-v2.rst; `cpu.cfs_quota_us`, Documentation/scheduler/sched-bwc.rst).

The shortest quota is a millisecond, so an eighth of a core is one millisecond in eight. What has used it up waits for the
next one, where a slow processor would go on slowly.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.errors import LabError

CORE_SHARE = 1 / 8
"""Of a core of a server or a desktop, about what a Pi Zero 2 has."""
QUOTA_US = 1_000
PERIOD_US = round(QUOTA_US / CORE_SHARE)
ROOT = Path("/sys/fs/cgroup")
PREFIX = "picluster-bench-"


class SmallBoard:
    """The group. It lasts until `close`, and takes one process after the other."""

    def __init__(self, name: str, root: Path = ROOT) -> None:
        """Raises LabError where this machine gives nobody such a group."""
        unified = (root / "cgroup.controllers").exists()
        parent = root if unified else root / "cpu"
        self._place = parent / f"{PREFIX}{os.getpid()}-{name}"
        try:
            if unified:
                (parent / "cgroup.subtree_control").write_text("+cpu", encoding="ascii")
            for left in parent.glob(f"{PREFIX}*-{name}"):  # by a run that was killed
                with suppress(OSError):
                    left.rmdir()
            self._place.mkdir()
            if unified:
                (self._place / "cpu.max").write_text(f"{QUOTA_US} {PERIOD_US}", encoding="ascii")
            else:
                (self._place / "cpu.cfs_period_us").write_text(str(PERIOD_US), encoding="ascii")
                (self._place / "cpu.cfs_quota_us").write_text(str(QUOTA_US), encoding="ascii")
        except OSError as error:
            raise LabError(f"no process can be given a small board's processor here: needs root, and {error}") from error

    def enter(self, process: int) -> None:
        """From now on the process gets no more than that."""
        (self._place / "cgroup.procs").write_text(str(process), encoding="ascii")

    def close(self) -> None:
        """Once the process has ended."""
        with suppress(OSError):
            self._place.rmdir()
