"""How much is written to the card, and into each volume on it (Documentation/block/stat.rst).

The card gets more than its volumes together: its file system's journal, the spools of copies, and what the system writes.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.system.programs import device_of
from picluster.core.system.small_files import read_small
from picluster.errors import VolumeError

STEP_S = 600
DAY_S = 86_400
SECTORS_WRITTEN_FIELD = 6
SECTOR_BYTES = 512
LOOP_MAJOR = 7
ON_THE_CARD = (Path("/var/lib"), Path("/var/lib/containers"))
"""A root file system that is an overlay has no device, but Podman's storage has one."""
CARD_NAME_PREFIXES = ("mmcblk", "loop")
"""The beginnings of the kernel's names for a card, on a real Pi and on a virtual one."""


def read_card_bytes(folders: Sequence[Path] = ON_THE_CARD, devices: Path = Path("/sys/dev/block")) -> int | None:
    """Return what was written to the card since the boot, or None if the system is on another kind of disk.

    The device is that of the first of `folders` whose statistics can be read; without one, the result is None too. `devices`
    is the kernel's folder of block devices by number.
    """
    for folder in folders:
        with suppress(OSError):
            number = folder.stat().st_dev
            device = (devices / f"{os.major(number)}:{os.minor(number)}").resolve()
            sectors = int(read_small(f"{device}/stat").split()[SECTORS_WRITTEN_FIELD])
            return sectors * SECTOR_BYTES if device.name.startswith(CARD_NAME_PREFIXES) else None
    return None


def read_written_bytes(top: Path) -> int | None:
    """Return the bytes written to the loop device that is mounted at `top`, or None if none is mounted there."""
    try:
        device = device_of(top).stat().st_rdev
        fields = read_small(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").split()
    except (OSError, VolumeError):
        return None
    return int(fields[SECTORS_WRITTEN_FIELD]) * SECTOR_BYTES if os.major(device) == LOOP_MAJOR else None


class WriteRate:
    """The rate of writes over the last day at most. It leaves out the first ten minutes, in which the app starts."""

    def __init__(self, written: Callable[[], int | None], now_s: Callable[[], float] = time.monotonic) -> None:
        self._written = written
        self._now_s = now_s
        self._samples: deque[tuple[float, int]] = deque(maxlen=DAY_S // STEP_S + 1)
        self._due_s = 0.0

    def mb_a_day(self, least_steps: int = 1) -> int | None:
        """Take a sample if one is due, and return the megabytes written per day.

        The rate is None until `least_steps` steps of ten minutes were measured. Call this often, since a pause makes the
        measurement begin again.
        """
        if (now_s := self._now_s()) >= self._due_s:
            is_late = now_s > self._due_s + STEP_S or not self._due_s
            self._due_s = now_s + STEP_S
            total_bytes = self._written()
            if is_late or total_bytes is None or (self._samples and total_bytes < self._samples[-1][1]):
                self._samples.clear()
            else:
                self._samples.append((now_s, total_bytes))
        if len(self._samples) <= least_steps:
            return None
        first_s, first_bytes = self._samples[0]
        last_s, last_bytes = self._samples[-1]
        return round((last_bytes - first_bytes) / MEGABYTE * DAY_S / (last_s - first_s))
