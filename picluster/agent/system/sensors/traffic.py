"""Bytes a second, from an interface's counters."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Count:
    """The counters of one interface at one moment."""

    interface: int
    """Its index: an interface that is plugged in again has a new one, and its counters restart."""
    at_ns: int
    received: int
    sent: int


def bytes_per_s(before: Count | None, now: Count) -> tuple[int, int] | None:
    """Received and sent between two counts. None without an earlier count of the same interface, and if a counter has
    become smaller, since it wrapped or restarted."""
    if before is None or before.interface != now.interface or now.at_ns <= before.at_ns:
        return None
    received, sent = now.received - before.received, now.sent - before.sent
    if received < 0 or sent < 0:
        return None
    seconds = (now.at_ns - before.at_ns) / 1e9
    return round(received / seconds), round(sent / seconds)
