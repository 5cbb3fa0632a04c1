"""The system's finest clock that never jumps, and its time zone."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

ZONES = "/zoneinfo/"


def choose_boot_clock() -> Callable[[], int]:
    """Return this system's function that gives the nanoseconds since the machine's start, including sleep."""
    if sys.platform == "linux":
        return partial(time.clock_gettime_ns, time.CLOCK_BOOTTIME)
    if sys.platform == "win32":
        return time.perf_counter_ns  # before Python 3.13, `monotonic` has steps of 16 ms there
    return partial(time.clock_gettime_ns, time.CLOCK_MONOTONIC)


def reload_time_zone() -> None:
    """Have this process use the machine's present time zone: the C library reads it only once.

    `tzset` stops all threads while it waits for the disk, so the file is read into the page cache first.
    """
    if sys.platform != "win32":
        with suppress(OSError):
            Path("/etc/localtime").read_bytes()
        time.tzset()


def detect_local_time_zone() -> str | None:
    """Return this machine's time zone, such as Europe/Berlin, or None if unknown. Windows has names of its own, which
    tzlocal translates."""
    with suppress(OSError, LookupError):
        if sys.platform == "win32":
            from tzlocal import get_localzone_name  # noqa: PLC0415

            name: str | None = get_localzone_name()
            return name
        return str(Path("/etc/localtime").resolve()).replace("zoneinfo.default", "zoneinfo").partition(ZONES)[2] or None
    return None
