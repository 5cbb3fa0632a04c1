"""This machine's time zone, and the names in its time zone database."""

from __future__ import annotations

from collections.abc import Collection
from zoneinfo import available_timezones

from picluster.core.portable.clock import own_time_zone


def time_zones() -> Collection[str]:
    """All names in this machine's time zone database; empty if it has none."""
    return available_timezones()


def time_zone() -> str | None:
    """This machine's time zone, by its name in the database; None if unknown."""
    return own_time_zone()
