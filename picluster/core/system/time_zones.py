"""This machine's time zone, and the names in its time zone database."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from zoneinfo import available_timezones

__all__ = ["ZONES", "time_zone", "time_zones"]

ZONES = "/zoneinfo/"


def time_zones() -> Collection[str]:
    """All names in this machine's time zone database; empty if it has none."""
    return available_timezones()


def time_zone() -> str | None:
    """This machine's time zone, by its name in the database; None if unknown."""
    with suppress(OSError):
        _, found, name = str(Path("/etc/localtime").resolve()).partition(ZONES)
        if found:
            return name
    return None
