"""Subvolumes that were set aside for a week, since they may have data that no other node has."""

from __future__ import annotations

import math
import os
import re
import time
from collections.abc import Callable
from datetime import datetime
from itertools import chain, count
from pathlib import Path

from picluster.core.system.programs import run

KEPT_S = 7 * 86_400
BEFORE_UPDATE = "before-"
"""Begins the name of the data from before an update, which only a rollback would need."""
CLOCK_JUMP_S = 3_600
"""If the two clocks differ by more than this, the time of day was set."""


class KeptData:
    """Sets subvolumes aside, and deletes them after a week.

    A Pi has no clock with a battery. One that returns after a month sets its data aside at the time at which it went off,
    and learns the right time a moment later. So the week is counted by a second clock, too, as long as this process runs."""

    def __init__(self, wall_s: Callable[[], float] = time.time, running_s: Callable[[], float] = time.monotonic) -> None:
        self._wall_s = wall_s
        self._running_s = running_s
        self._since_s: dict[Path, float] = {}
        """When this process has set each aside, by `running_s`."""

    def keep(self, subvolume: Path, directory: Path) -> Path:
        """Move a subvolume into a directory, under the present date and time, and return its new path. Raises OSError."""
        name = time.strftime("%Y-%m-%d-%H%M%S", time.localtime(self._wall_s()))
        names = chain([name], (f"{name}-{number}" for number in count(2)))
        kept_path = next(directory / name for name in names if not (directory / name).exists())
        subvolume.rename(kept_path)
        self._since_s[kept_path] = self._running_s()
        return kept_path

    def keep_copy(self, snapshot: Path, kept_path: Path) -> None:
        """Keep a copy of a snapshot at `kept_path` for a week. The snapshot itself is read-only, and cannot be moved. Raises
        OSError or VolumeError."""
        run("btrfs", "subvolume", "snapshot", str(snapshot), str(kept_path))
        os.utime(kept_path, (self._wall_s(), self._wall_s()))
        self._since_s[kept_path] = self._running_s()

    def delete_old(self, directory: Path, *, may_expire: bool) -> None:
        """Delete the subvolumes in a directory that were set aside over a week ago, and correct their times if the clock has
        jumped. Raises OSError or VolumeError.

        Nothing is deleted unless it `may_expire`. The week begins anew after that, since the owner may start a lost volume
        empty in order to restore what was set aside.
        """
        now_s = self._wall_s()
        hold_file = directory.with_suffix(".held")
        if not may_expire:
            if not hold_file.exists():
                hold_file.touch()
            return
        was_held = hold_file.exists()
        for subvolume in sorted(directory.iterdir()):
            status = subvolume.stat()
            age_s = now_s - max(status.st_ctime, status.st_mtime)
            if was_held:
                self._since_s[subvolume] = self._running_s()
            true_age_s = self._running_s() - self._since_s.get(subvolume, -math.inf)
            if was_held or age_s > true_age_s + CLOCK_JUMP_S:
                os.utime(subvolume, (now_s - true_age_s, now_s - true_age_s))
            # A snapshot inherits the times of its source.
            elif age_s > KEPT_S and now_s - _read_creation_timestamp(subvolume) > KEPT_S:
                run("btrfs", "subvolume", "delete", str(subvolume))
                self._since_s.pop(subvolume, None)
        hold_file.unlink(missing_ok=True)


def read_creation_time(subvolume: Path) -> str:
    """Return when a subvolume was created, such as `2026-12-19 03:31:07 +0100`, or an empty string if that is not known.
    Raises VolumeError."""
    match = re.search(r"Creation time:\s*(\d.*)", run("btrfs", "subvolume", "show", str(subvolume)))
    return match[1] if match else ""


def _read_creation_timestamp(subvolume: Path) -> float:
    """Return when a subvolume was created, in seconds since 1970, or 0 if that is not known."""
    time_text = read_creation_time(subvolume)
    return datetime.strptime(time_text, "%Y-%m-%d %H:%M:%S %z").timestamp() if time_text else 0.0
