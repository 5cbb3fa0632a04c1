"""Kept apart from the messages, which the replicator does not load."""

from __future__ import annotations

import enum


class OnlyCopyKind(enum.Enum):
    """Why data that was set aside exists nowhere else. The values are the kinds of `picluster services kept --json`."""

    NOT_COPIED = "not-copied"
    FAILED_UPDATE = "failed-update"
    ROLLED_BACK = "rolled-back"
