"""Stores the important events on disk: a Pi's journal is in memory, and a power cut deletes it.

Each is a line of JSON with the names that `journalctl --output=json` uses, so one reader does for both:

    {"v": 1, "written": 1766178000, "__REALTIME_TIMESTAMP": "1766177990123456", "__MONOTONIC_TIMESTAMP": "8123456",
     "_BOOT_ID": "0f1e…", "MESSAGE": "info took address=web node=pi1 reason=silence took_ms=148.2: web taken from pi1 …"}

    v          the version of this format. A later version may add names, and changes none
    written    when the line was written, in seconds since 1970: the same for all lines of one write
    missed     how many events before this one were dropped because too many were waiting

To limit wear of the card, events of some seconds share one write, and there are at most `MOST_A_DAY` writes in any 24 hours,
across restarts and reboots. The first half of them happens at once, each later one an hour after the one before.
"""

from __future__ import annotations

import json
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.journal import format_event_line
from picluster.core.measures import DAY_S
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.serialization import from_plain
from picluster.core.model.vitals import Vitals
from picluster.errors import PiclusterError

VERSION = 1
STORED_KINDS = frozenset(
    {
        *(EventKind.STARTED, EventKind.STOPPED, EventKind.TOOK, EventKind.HELD, EventKind.VACANT, EventKind.LOST),
        *(EventKind.RELEASED, EventKind.PEER_DOWN, EventKind.QUORUM_LOST, EventKind.QUORUM_REGAINED, EventKind.CONFLICT),
        *(EventKind.SERVICE_UP, EventKind.SERVICE_DOWN, EventKind.POWER, EventKind.DATA_KEPT),
        *(EventKind.UPDATED, EventKind.UPDATE_UNDONE, EventKind.OUT_OF_MEMORY, EventKind.SERVICE_KILLED),
        *(EventKind.STAYED, EventKind.LOW_SPACE, EventKind.DATA_DAMAGED, EventKind.STORAGE_FAILED),
        *(EventKind.PEER_UP, EventKind.FITNESS, EventKind.MAINTENANCE, EventKind.FENCED, EventKind.SERVICE_EXITED),
    }
)
"""The events that show who held an address when, why it moved, which services ran, and when a node was up."""
MOST_A_DAY = 48
UNDELAYED_WRITES = MOST_A_DAY // 2
GAP_S = 3_600.0
SETTLING_S = 10.0
"""A takeover causes several events within some seconds; they are written together after this time."""
MOST_WAITING = 200
CLOCK_WAIT_S = 300.0
"""How long after boot writes wait for the clock to be synchronised: a Pi without a battery boots with the time of its last
shutdown."""
LAST_EVENT_WAIT_S = 2.0
"""How long to wait for the last event of an agent that is stopped at the same time."""
IDLE_WAIT_S = 3_600.0
LOW_NOW = 0x1
LOW_SINCE_BOOT = 0x10000
"""The firmware's bits for a supply whose voltage is too low (`Vitals.throttled`)."""
SAME_UNDERVOLTAGE_US = 600_000_000
"""An undervoltage within this time after the last one is not a new event."""
UNDERVOLTAGE_EVENT = Event(EventKind.POWER, Severity.BAD, "its supply voltage was too low; run: picluster doctor")
UNCLEAN_BOOT_EVENT = Event(
    EventKind.POWER, Severity.WARNING, "it booted without a clean shutdown: power cut, crash or reset"
)


class EventFile(Protocol):
    """The file of events."""

    def read_lines(self) -> Sequence[bytes]:
        """Return all stored lines, the oldest first."""

    def append(self, lines: bytes) -> None:
        """Append these lines to the file. Raises OSError if that fails."""


def compute_write_delay_s(writes: Sequence[float], now_s: float) -> float:
    """Return how many seconds the next write has to wait to keep the daily limit, after writes at these times.

    A time in the future, from a clock that was wrong, counts as a write of the last 24 hours.
    """
    today = sorted(write for write in writes if write > now_s - DAY_S)
    if len(today) < UNDELAYED_WRITES:
        return 0.0
    last_s = min(today[-1], now_s)
    free_s = today[-MOST_A_DAY] + DAY_S if len(today) >= MOST_A_DAY else now_s
    return max(0.0, last_s + GAP_S - now_s, min(free_s - now_s, DAY_S))


class EventHistory:
    """The part of the companion that stores events. `receive_message` and `keep_writing` may run in different threads."""

    def __init__(
        self,
        file: EventFile,
        boot: str,
        clock_is_set: Callable[[], bool | None],
        now_s: Callable[[], float] = time.time,
        uptime_s: Callable[[], float] = time.monotonic,
    ) -> None:
        """Read the stored history, and queue an event if the previous boot ended without a shutdown."""
        self._file = file
        self._boot = boot.replace("-", "")
        self._clock_is_set = clock_is_set
        self._now_s = now_s
        self._uptime_s = uptime_s
        self._lock = threading.Lock()
        self._queue: deque[tuple[int, Event]] = deque()
        self._missed = 0
        self._agent_ended = threading.Event()
        self.awaits_stop_event = False
        """Whether to wait for the agent's last event at the end: the agent may be stopped at the same time."""
        entries = [entry for line in file.read_lines() if (entry := _parse_entry(line)) is not None]
        self._writes = sorted({float(entry["written"]) for entry in entries})
        times_this_boot_us = (int(entry["__MONOTONIC_TIMESTAMP"]) for entry in entries if entry["_BOOT_ID"] == self._boot)
        self._latest_event_us = max(times_this_boot_us, default=-1)
        """When the latest known event happened, since boot: received by this companion, or stored by an earlier run."""
        self._last_undervoltage_us: int | None = None
        self._last_throttled_bits = 0
        if entries and entries[-1]["_BOOT_ID"] != self._boot and not _is_stop_entry(entries[-1]):
            self._queue.append((round(uptime_s() * 1e6), UNCLEAN_BOOT_EVENT))

    def receive_message(self, message: Mapping[str, Any]) -> None:
        """Queue the new, important events in a message from the agent, which has one event or a list of past ones."""
        past = message.get("past")
        for entry in past if isinstance(past, list) else [message]:
            if (
                isinstance(entry, dict)
                and isinstance(at_us := entry.get("uptime_us"), int)
                and at_us > self._latest_event_us
            ):
                self._latest_event_us = at_us
                self._queue_event(at_us, entry.get("event"))

    def wrap_sensors(self, sensors: Callable[[], Vitals]) -> Callable[[], Vitals]:
        """Return a function that reads the sensors like `sensors`, and also records undervoltage as an event."""

        def read_sensors() -> Vitals:
            vitals = sensors()
            self._record_undervoltage(vitals.throttled or 0)
            return vitals

        return read_sensors

    def keep_writing(self, client: AgentClient) -> None:
        """Write queued events when they are due until the companion stops; then write the rest, if the daily limit
        allows."""
        while not client.ended:
            client.wait(self.write_due_events())
        if self.awaits_stop_event:
            self._agent_ended.wait(LAST_EVENT_WAIT_S)
        if len([write for write in self._writes if write > self._now_s() - DAY_S]) < MOST_A_DAY:
            self._write_queue()

    def write_due_events(self) -> float:
        """Write the queued events if their time has come, and return the seconds until the next call is needed."""
        with self._lock:
            first_us = self._queue[0][0] if self._queue else None
        if first_us is None:
            return IDLE_WAIT_S
        uptime_s = self._uptime_s()
        wait_s = max(compute_write_delay_s(self._writes, self._now_s()), first_us / 1e6 + SETTLING_S - uptime_s)
        if wait_s <= 0 and uptime_s < CLOCK_WAIT_S and self._clock_is_set() is False:
            wait_s = SETTLING_S
        if wait_s <= 0:
            self._write_queue()
        return wait_s if wait_s > 0 else IDLE_WAIT_S

    def _record_undervoltage(self, bits: int) -> None:
        """Queue an event if the firmware's bits show an undervoltage, unless there was another one shortly before.

        `LOW_SINCE_BOOT` stays set until the next boot. So it shows an undervoltage between two readings, but only the first
        one. The bits and the time of an undervoltage are remembered for the next call, so a lasting one gives a single
        event.
        """
        at_us = round(self._uptime_s() * 1e6)
        was_too_low = bits & LOW_NOW or (bits & LOW_SINCE_BOOT and not self._last_throttled_bits & LOW_SINCE_BOOT)
        self._last_throttled_bits = bits
        if was_too_low and (self._last_undervoltage_us is None or at_us - self._last_undervoltage_us > SAME_UNDERVOLTAGE_US):
            with self._lock:
                self._queue.append((at_us, UNDERVOLTAGE_EVENT))
        if was_too_low:
            self._last_undervoltage_us = at_us

    def _queue_event(self, at_us: int, json_event: Any) -> None:
        """Queue an event for writing if its kind is stored, and note whether the agent has stopped.

        A full queue drops its oldest event. That one is counted as missed. `json_event` is the event as parsed JSON, and is
        ignored if it is invalid. `at_us` is its time since the boot.
        """
        try:
            event = from_plain(Event, json_event)
        except (TypeError, ValueError):
            return  # a kind of event that only later versions know
        if event.kind not in STORED_KINDS:
            return
        with self._lock:
            self._queue.append((at_us, event))
            if len(self._queue) > MOST_WAITING:
                self._queue.popleft()
                self._missed += 1
        if event.kind is EventKind.STOPPED:
            self._agent_ended.set()
        else:
            self._agent_ended.clear()

    def _write_queue(self) -> None:
        """Append all waiting events to the history file, with times by the clock as it is now. Raises PiclusterError if
        writing fails; they then stay in the queue."""
        with self._lock:
            events = list(self._queue)
            missed = self._missed
        if not events:
            return
        now_s = self._now_s()
        booted_us = round((now_s - self._uptime_s()) * 1e6)
        lines = [self._build_entry(booted_us, at_us, event, int(now_s)) for at_us, event in events]
        if missed:
            lines[0]["missed"] = missed
        try:
            self._file.append(b"".join(json.dumps(line, ensure_ascii=False).encode() + b"\n" for line in lines))
        except OSError as error:
            raise PiclusterError(f"cannot write events to disk: {error}") from error
        self._writes = [*(write for write in self._writes if write > now_s - DAY_S), now_s]
        with self._lock:
            for written in events:
                if self._queue and self._queue[0] == written:
                    self._queue.popleft()
            self._missed -= missed

    def _build_entry(self, booted_us: int, at_us: int, event: Event, written: int) -> dict[str, object]:
        """Return the JSON object that is stored for an event which happened `at_us` after the boot.

        `booted_us` is the Unix time of the boot, and `written` the Unix time in seconds at which the entry is stored.
        """
        stamps = {"__REALTIME_TIMESTAMP": str(booted_us + at_us), "__MONOTONIC_TIMESTAMP": str(at_us)}
        return {"v": VERSION, "written": written, **stamps, "_BOOT_ID": self._boot, "MESSAGE": format_event_line(event)}


def _is_stop_entry(entry: Mapping[str, Any]) -> bool:
    """Return whether a stored entry says that the agent stopped, or released an address because it was stopping."""
    return EventKind.STOPPED.value in str(entry.get("MESSAGE", "")).partition(":")[0]


def _parse_entry(line: bytes) -> dict[str, Any] | None:
    """Parse a JSON line of the history. Returns None for an invalid line, such as one that was written only in part."""
    try:
        entry = json.loads(line)
        # The conversions raise an error if a required field is missing or invalid.
        float(entry["written"])
        int(entry["__MONOTONIC_TIMESTAMP"])
        str(entry["_BOOT_ID"])
    except (ValueError, TypeError, LookupError):
        return None
    return dict(entry)
