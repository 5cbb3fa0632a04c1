"""Writes events to standard error, one line each, for the journal or a terminal.

    2026-11-23 12:03:41.2 info took address=web node=pi1 reason=silence took_ms=148.2: web (10.77.0.100) taken from pi1 …

Under systemd the journal adds the time, and a prefix such as `<4>` sets the priority (man 3 sd-daemon). Writing to standard
error can block, because of a terminal or a full disk, and the agent must never block: so a separate thread writes.
"""

from __future__ import annotations

import os
import time
from typing import TextIO

from picluster.core.model.events import Event, LoggedEvent, Severity
from picluster.core.portable.line_writer import LineWriter

_PRIORITIES = {Severity.INFO: 6, Severity.WARNING: 4, Severity.BAD: 3}


class EventWriter:
    """Writes events in the order in which they happened, some microseconds later."""

    def __init__(self, stream: TextIO | None = None, under_systemd: bool | None = None) -> None:
        self._under_systemd = "JOURNAL_STREAM" in os.environ if under_systemd is None else under_systemd
        self._lines = LineWriter(stream)

    def log(self, event: Event) -> LoggedEvent:
        """Queue the event as a line with its time or priority, and return it with its time stamps."""
        now = time.time()
        local = time.localtime(now)
        clock = f"{time.strftime('%H:%M:%S', local)}.{int(now * 10) % 10}"
        prefix = (
            f"<{_PRIORITIES[event.severity]}>" if self._under_systemd else f"{time.strftime('%Y-%m-%d', local)} {clock} "
        )
        self._lines.write(prefix + format_event_line(event))
        return LoggedEvent(clock, event, round(time.monotonic() * 1e6))

    def close(self) -> None:
        self._lines.close()


def format_event_line(event: Event) -> str:
    """Return the event as one log line: fields for programs, then the sentence for users."""
    fields = {
        "address": event.address,
        "node": event.node,
        "reason": "_".join(event.reason.split()),
        "took_ms": "" if event.took_ms is None else f"{event.took_ms:.1f}",
        "ago_ms": "" if event.ago_ms is None else f"{event.ago_ms:.1f}",
        "previous": event.previous,
        "service": event.service,
    }
    text = "".join(f" {key}={value}" for key, value in fields.items() if value)
    return f"{event.severity.value} {event.kind.value}{text}: {' '.join(event.text.split())}"
