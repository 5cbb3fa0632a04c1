"""The nightly run as frozen values: `[nightly]` of the inventory, and the result of a run. `picluster.nightly` makes it."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass

UNIT = "picluster-nightly.service"
HOME = "/var/lib/picluster-nightly"
"""The home of the account with which the run logs in. It belongs to root, and also has the run's records."""
LAST_RUN = f"{HOME}/last-run.json"
AUTHORIZED_KEYS = f"{HOME}/.ssh/authorized_keys"
KEY = "/etc/picluster/nightly.key"
STOPPED_S = 50 * 3_600
"""Runs count as stopped after this time without one. A single night may be missed."""


@frozen_dataclass
class Nightly:
    node: str
    """The node that is in charge."""
    at: str = "04:30"
    """The local time of day. Backups begin an hour earlier by default."""
    apps: tuple[str, ...] = ()
    """The apps whose images are updated."""
    may_pause: tuple[str, ...] = ()
    """The apps and services that cannot move, and may be down while their node is updated."""


class NightResult(enum.IntEnum):
    """The values are sent in heartbeats."""

    COMPLETE = 0
    HELD_BACK = 1
    FAILED = 2


@frozen_dataclass
class LastRun:
    ended_s: int
    """In seconds since 1970."""
    result: int
    """A `NightResult`."""
    lines: tuple[str, ...] = ()
    title: str = ""
    """The title of the message for the owner. It is empty after a quiet night."""
