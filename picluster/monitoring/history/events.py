"""The events of all agents in one sequence (`LiveEventSorter`): read from the journals of their nodes, and sorted by time.

The journal has microseconds and survives restarts of the agent, unlike the agent's own list of events. Its lines are those
of `picluster.agent.journal`; other output of an agent, such as a traceback, is no event.

The history on a node's disk (`picluster.agent.companion.event_history`) is read first, and events that both have are kept
once.

The order follows the nodes' own clocks, so it may be wrong by their difference: milliseconds with NTP.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.migrations import is_about_observer

HISTORY = "cat /var/lib/picluster-history/history.1.jsonl /var/lib/picluster-history/history.jsonl 2>/dev/null"
"""The command that prints the events that a node keeps across reboots, in the journal's format."""

JOURNAL = (
    "journalctl _SYSTEMD_UNIT=picluster.service _TRANSPORT=stdout --no-pager --quiet --all "
    "--output=json --output-fields=MESSAGE"
)
"""The command that prints the agent's own output, without systemd's messages about it. `--all` includes long messages."""
HEAD = re.compile(r"(?P<severity>[a-z]+) (?P<kind>[a-z-]+)(?P<fields>(?: [a-z_]+=\S+)*)")
JOURNAL_DELAY_US = 2_000_000
"""How much later than the agent the journal may record an event, on a busy machine."""
SIGNS = {Severity.INFO: "·", Severity.WARNING: "!", Severity.BAD: "✗"}
SAME_FACT_US = 30_000_000
"""Reports that come within this time of the first one are about the same fact."""
STARTING_US = 10_000_000
"""How long after its start a node may still miss peers and the quorum, since it hears its peers one by one."""
SEEN_BY_ALL = frozenset({EventKind.VACANT, EventKind.CONFLICT, EventKind.TWIN, EventKind.PEER_MOVED, EventKind.RECONFIGURED})


@dataclass(frozen=True, slots=True, order=True)
class EventRecord:
    """An event, with the node that reported it and the time by that node's clock."""

    at_us: int
    """The time of the report, in microseconds since 1970."""
    by: str
    """The name of the node that reported the event."""
    event: Event = field(compare=False)
    boot: str = field(default="", compare=False)
    """The boot in which the node reported it; `uptime_us` is how long after the beginning of that boot."""
    uptime_us: int = field(default=0, compare=False)
    kept: bool = field(default=False, compare=False)
    """Whether the event comes from the node's stored history instead of its journal."""
    missed: int = field(default=0, compare=False)
    """How many events before it are missing in the history."""


class JournalDeduplicator:
    """Removes events of the journal that the node's history, which is read first, already contained."""

    def __init__(self) -> None:
        self._stored_records: dict[tuple[str, Event], list[EventRecord]] = {}
        self.boots: dict[str, str] = {}
        """The history's names of boots, each with the journal's name."""

    def is_new(self, record: EventRecord) -> bool:
        """Return False for a journal record that duplicates a record of the stored history, and otherwise True.

        Stored records are remembered, and each cancels at most one journal record.
        """
        stored_records = self._stored_records.setdefault((record.by, record.event), [])
        if record.kept:
            stored_records.append(record)
            return True
        duplicate = next((stored for stored in stored_records if _is_same_moment(stored, record)), None)
        if duplicate is not None:
            stored_records.remove(duplicate)
            self.boots[duplicate.boot] = record.boot
        return duplicate is None


def _is_same_moment(stored: EventRecord, from_journal: EventRecord) -> bool:
    """Return whether a stored record and a journal record were written at nearly the same moment.

    This compares the uptime in the same boot, or the wall clock if the two name the boot differently: in a container that
    hides parts of /proc, the agent reads another boot id than the journal.
    """
    in_boot = stored.boot == from_journal.boot and abs(stored.uptime_us - from_journal.uptime_us) <= JOURNAL_DELAY_US
    return in_boot or abs(stored.at_us - from_journal.at_us) <= JOURNAL_DELAY_US


class LiveEventSorter:
    """Sorts live events of many nodes: each event is held back for a moment, so that earlier ones with a longer delay can
    arrive."""

    def __init__(self, hold_s: float = 0.5) -> None:
        self._hold_s = hold_s
        self._held: list[tuple[float, EventRecord]] = []

    def add_record(self, record: EventRecord, now_s: float) -> None:
        self._held.append((now_s, record))

    def pop_due(self, now_s: float) -> list[EventRecord]:
        """Remove and return, in chronological order, the records that were held back long enough and all older ones."""
        latest_us = max(
            (record.at_us for arrived_s, record in self._held if now_s - arrived_s >= self._hold_s), default=None
        )
        if latest_us is None:
            return []
        due_records = [record for _, record in self._held if record.at_us <= latest_us]
        self._held = [(arrived_s, record) for arrived_s, record in self._held if record.at_us > latest_us]
        return sorted(due_records)

    def pop_all(self) -> list[EventRecord]:
        """Remove and return all records that are still held back, in chronological order."""
        records = sorted(record for _, record in self._held)
        self._held = []
        return records


def parse_event_record(node: str, line: str) -> EventRecord | None:
    """Parse a JSON line of a node's journal or stored history. Return None if the line is not an event."""
    try:
        fields = json.loads(line)
        message = fields["MESSAGE"]
        at_us = int(fields["__REALTIME_TIMESTAMP"])
        uptime_us = int(fields.get("__MONOTONIC_TIMESTAMP", 0))
        missed = int(fields.get("missed", 0))
    except (ValueError, TypeError, LookupError):
        return None
    event = _parse_event(message) if isinstance(message, str) else None
    boot = str(fields.get("_BOOT_ID", ""))
    is_stored = "v" in fields
    return None if event is None else EventRecord(at_us, node, event, boot, uptime_us, is_stored, missed)


def format_local_time(at_us: int) -> str:
    """Format microseconds since 1970 as a date and time in this machine's time zone."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(at_us // 1_000_000))


def format_event_record(record: EventRecord, width: int) -> str:
    """Format an event as a line with local time, node, severity and text. `width` is that of the longest node name."""
    timestamp = format_local_time(record.at_us)
    sign = SIGNS[record.event.severity]
    return f"{timestamp}.{record.at_us // 1_000 % 1_000:03}  {record.by:<{width}}  {sign} {record.event.text}"


def as_json(record: EventRecord) -> dict[str, object]:
    """Return the event as a dictionary for JSON. `told_by` is the node that reported it, and `node` the one it is about."""
    event = record.event
    utc = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.at_us // 1_000_000))
    return {
        "at": f"{utc}.{record.at_us % 1_000_000:06}Z",
        "told_by": record.by,
        "severity": event.severity.value,
        "kind": event.kind.value,
        "address": event.address,
        "node": event.node,
        "reason": event.reason,
        "took_ms": event.took_ms,
        "ago_ms": event.ago_ms,
        "previous": event.previous,
        "service": event.service,
        "text": event.text,
    }


def _parse_event(message: str) -> Event | None:
    """Parse a log message of the agent. Return None if it is not an event that this version knows."""
    head, colon, text = message.partition(": ")
    match = HEAD.fullmatch(head)
    if match is None or not colon:
        return None
    fields = dict(_split_fields(match["fields"].split()))
    try:
        return Event(
            EventKind(match["kind"]),
            Severity(match["severity"]),
            text,
            address=fields.get("address", ""),
            node=fields.get("node", ""),
            reason=fields.get("reason", ""),
            took_ms=_parse_milliseconds(fields.get("took_ms")),
            ago_ms=_parse_milliseconds(fields.get("ago_ms")),
            previous=fields.get("previous", ""),
            service=fields.get("service", ""),
        )
    except ValueError:
        return None  # an event of a newer version


def _parse_milliseconds(text: str | None) -> float | None:
    return None if text is None else float(text)


def _split_fields(assignments: Iterable[str]) -> Iterator[tuple[str, str]]:
    for assignment in assignments:
        name, _, value = assignment.partition("=")
        yield name, value


class EventFilter:
    """Lets only the first report of each fact pass. Events have to be passed in the order of time.

    | fact | the report that is kept |
    |---|---|
    | a node stops, starts, vanishes | its own, or that of the first peer that loses or receives it |
    | an address moves | the new holder's; not the old holder's, that it left the address to that node |
    | the quorum is lost, and back | the first node's |
    | an address without a holder, a conflict, a twin, a newer inventory | the first node's |
    """

    def __init__(self) -> None:
        self._gone: dict[str, bool] = {}
        """Whether a node was last reported as gone, by itself or by others."""
        self._started_us: dict[str, int] = {}
        self._no_quorum = False
        self._first_report_us: dict[tuple[object, ...], int] = {}
        self._reported_gaps: set[tuple[str, str]] = set()

    def is_news(self, record: EventRecord) -> bool:
        """Return whether the event reports a fact that no earlier event has reported, and remember that fact. Events about
        an observer, and RELEASED or LEAVING events that name a node, are never news. An agent's start or stop always is, as
        are most kinds that only one node sees."""
        event = record.event
        if is_about_observer(event):
            return False
        match event.kind:
            case EventKind.STARTED | EventKind.STOPPED:
                self._gone[record.by] = event.kind is EventKind.STOPPED
                if event.kind is EventKind.STARTED:
                    self._started_us[record.by] = record.at_us
                return True
            case EventKind.PEER_DOWN | EventKind.PEER_UP:
                return self._is_new_peer_state(record)
            case EventKind.QUORUM_LOST | EventKind.QUORUM_REGAINED:
                return self._is_new_quorum_state(record)
            case EventKind.RELEASED | EventKind.LEAVING:
                return not event.node
            case EventKind.NOT_COVERED:
                already_reported = (record.by, event.text) in self._reported_gaps
                self._reported_gaps.add((record.by, event.text))
                return not already_reported
        return event.kind not in SEEN_BY_ALL or self._is_first_report(record)

    def _is_new_peer_state(self, record: EventRecord) -> bool:
        """Return whether a peer-up or peer-down event changes what is known of that peer, and record the change.

        The event is ignored if the peer or the reporting node has just started.
        """
        node = record.event.node
        gone = record.event.kind is EventKind.PEER_DOWN
        if gone == self._gone.get(node, False):
            return False
        if self._is_starting(node, record) or self._is_starting(record.by, record):
            return False
        self._gone[node] = gone
        return True

    def _is_new_quorum_state(self, record: EventRecord) -> bool:
        """Return whether the event changes the known state of the quorum, and record the change.

        A loss that a node reports just after its start is ignored.
        """
        lost = record.event.kind is EventKind.QUORUM_LOST
        if lost == self._no_quorum or (lost and self._is_starting(record.by, record)):
            return False
        self._no_quorum = lost
        return True

    def _is_starting(self, node: str, record: EventRecord) -> bool:
        """Return whether the node's agent had only just started at the time of the record."""
        return record.at_us - self._started_us.get(node, -STARTING_US) < STARTING_US

    def _is_first_report(self, record: EventRecord) -> bool:
        """Return whether no node has recently reported the same fact, and remember the time of a first report."""
        event = record.event
        key = (event.kind, event.address, event.node, event.reason)
        first_us = self._first_report_us.get(key)
        if first_us is not None and record.at_us - first_us < SAME_FACT_US:
            return False
        self._first_report_us[key] = record.at_us
        return True
