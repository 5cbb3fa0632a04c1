"""What a signal asks of a daemon. It is apart from `ports`, which only the agent has to load."""

from __future__ import annotations

import enum


class Order(enum.Enum):
    STOP = "stop"
    RELOAD = "reload"
