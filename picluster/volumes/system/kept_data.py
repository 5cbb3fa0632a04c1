"""Data that was set aside. What may exist nowhere else stays until the owner deletes it, and the rest for a week."""

from __future__ import annotations

import math
import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from itertools import chain, count
from pathlib import Path

from picluster.core.system.programs import run
from picluster.volumes.rules.kept_names import DAMAGED, TRIAL, classify_only_copy, expires

KEPT_S = 7 * 86_400
UPDATE_COPIES = Path("/var/lib/picluster-updates")
"""Has a folder for each volume without snapshots, which takes the place of `kept`."""
UPDATE_RECORDS = Path("/var/lib/picluster/updates")
REPEAT_S = 10.0
CLOCK_JUMP_S = 3_600
"""If the two clocks differ by more than this, the time of day was set."""


class KeptData:
    """Sets subvolumes aside, and deletes those that expire after a week (`picluster.volumes.rules.kept_names`).

    A Pi has no clock with a battery. One that returns after a month sets its data aside at the time at which it went off,
    and learns the right time a moment later. So the week is counted by a second clock, too, as long as this process runs."""

    def __init__(self, wall_s: Callable[[], float] = time.time, running_s: Callable[[], float] = time.monotonic) -> None:
        self._wall_s = wall_s
        self._running_s = running_s
        self._since_s: dict[Path, float] = {}
        """When this process has set each aside, by `running_s`."""

    def keep(self, subvolume: Path, directory: Path, prefix: str = "") -> Path:
        """Move a subvolume into a directory, under the prefix and the present time. Return its new path. Raises OSError."""
        name = prefix + time.strftime("%Y-%m-%d-%H%M%S", time.localtime(self._wall_s()))
        names = chain([name], (f"{name}-{number}" for number in count(2)))
        kept_path = next(directory / name for name in names if not (directory / name).exists())
        subvolume.rename(kept_path)
        self._since_s[kept_path] = self._running_s()
        return kept_path

    def keep_copy(self, snapshot: Path, kept_path: Path) -> None:
        """Keep a copy of a snapshot at `kept_path`. The snapshot itself is read-only, and cannot be moved. Raises
        OSError or VolumeError."""
        run("btrfs", "subvolume", "snapshot", str(snapshot), str(kept_path))
        os.utime(kept_path, (self._wall_s(), self._wall_s()))
        self._since_s[kept_path] = self._running_s()

    def delete_old(
        self, directory: Path, *, may_expire: bool, is_continued: Callable[[str], bool] = lambda _name: False
    ) -> None:
        """Delete the subvolumes in a directory that have expired, and correct the times of all if the clock has jumped.
        Raises OSError or VolumeError.

        `is_continued` tells by the name of a damaged replica whether the data in use has all of its changes. If not, it
        stays like any other only copy.

        Nothing is deleted unless it `may_expire`. The week begins anew after that, since the owner may start a lost volume
        empty in order to restore what was set aside.
        """
        now_s = self._wall_s()
        hold_file = directory.with_suffix(".held")
        if not may_expire:
            if not hold_file.exists():
                hold_file.touch()
            return
        had_hold = hold_file.exists()
        for subvolume in sorted(directory.iterdir()):
            name = subvolume.name
            is_temporary = expires(name) or name.startswith(DAMAGED)
            was_held = had_hold and is_temporary
            status = subvolume.stat()
            age_s = now_s - max(status.st_ctime, status.st_mtime)
            if was_held:
                self._since_s[subvolume] = self._running_s()
            true_age_s = self._running_s() - self._since_s.get(subvolume, -math.inf)
            if was_held or age_s > true_age_s + CLOCK_JUMP_S:
                os.utime(subvolume, (now_s - true_age_s, now_s - true_age_s))
            # A snapshot inherits the times of its source.
            elif is_temporary and age_s > KEPT_S and now_s - _read_creation_timestamp(subvolume) > KEPT_S:
                if expires(name) or is_continued(name):
                    run("btrfs", "subvolume", "delete", str(subvolume))
                else:
                    subvolume.rename(subvolume.with_name(name.removeprefix(DAMAGED)))
                self._since_s.pop(subvolume, None)
        hold_file.unlink(missing_ok=True)


class OnlyCopyWatch:
    """Reports which kinds of only copies a folder has: at each change, and again and again while there are any, since the
    agent forgets them. It reads only their names."""

    def __init__(
        self,
        folder: Path,
        report: Callable[[str, tuple[str, ...]], None],
        now_s: Callable[[], float],
        updates: Path = UPDATE_RECORDS,
    ) -> None:
        self._folder = folder
        self._report = report
        self._now_s = now_s
        self._updates = updates
        self._reported: tuple[str, ...] = ()
        self._repeat_s = 0.0

    def poll(self) -> None:
        """A folder that cannot be read is not reported as empty."""
        with suppress(OSError):
            names = os.listdir(self._folder) if self._folder.exists() else []  # noqa: PTH208  paths cost several times as much
            kinds = tuple(
                sorted({kind.value for name in names if (kind := classify_only_copy(name)) and not self._is_on_trial(name)})
            )
            if kinds != self._reported or (kinds and self._now_s() >= self._repeat_s):
                self._report(str(self._folder), kinds)
                self._reported = kinds
                self._repeat_s = self._now_s() + REPEAT_S

    def _is_on_trial(self, name: str) -> bool:
        """The snapshot of a trial has the same name before the update has failed. Only root sees the records."""
        if not name.startswith(TRIAL) or not os.access(self._updates, os.R_OK):
            return False
        quoted_id = f'"{name.removeprefix(TRIAL)}"'
        return any(quoted_id in record.read_text(encoding="utf-8") for record in self._updates.glob("*/open.json"))


def create_copies_folder(folder: Path) -> None:
    """Create a volume's folder in `UPDATE_COPIES`. Only root may enter it, but the companion can list its names."""
    folder.parent.mkdir(mode=0o700, exist_ok=True)
    folder.mkdir(exist_ok=True)
    for volume_folder in folder.parent.iterdir():  # earlier releases protected them by their parent alone
        volume_folder.chmod(0o744)
    folder.parent.chmod(0o711)


def read_creation_time(subvolume: Path) -> str:
    """Return when a subvolume was created, such as `2026-12-19 03:31:07 +0100`, or an empty string if that is not known.
    Raises VolumeError."""
    match = re.search(r"Creation time:\s*(\d.*)", run("btrfs", "subvolume", "show", str(subvolume)))
    return match[1] if match else ""


def _read_creation_timestamp(subvolume: Path) -> float:
    """Return when a subvolume was created, in seconds since 1970, or 0 if that is not known."""
    time_text = read_creation_time(subvolume)
    return datetime.strptime(time_text, "%Y-%m-%d %H:%M:%S %z").timestamp() if time_text else 0.0
