"""What earlier releases have stored in the history of events."""

from __future__ import annotations

import re

from picluster.core.model.events import Event

_OBSERVER = re.compile(r"observer-[0-9a-f]{6}")


def is_about_observer(event: Event) -> bool:
    """Agents before 0.3.0 recorded each dashboard, and each command such as `status`, that came or went."""
    return _OBSERVER.fullmatch(event.node) is not None
