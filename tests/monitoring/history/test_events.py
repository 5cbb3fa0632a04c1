"""Lines of many journals become one story."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from picluster.agent.journal import format_event_line
from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.history.events import (
    EventRecord,
    JournalDeduplicator,
    LiveEventSorter,
    as_json,
    format_event_record,
    parse_event_record,
)

TOOK = Event(
    EventKind.TOOK,
    Severity.INFO,
    "web (10.77.0.100) taken from pi1 (silence), 152.4 ms after it was last heard",
    address="web",
    node="pi1",
    reason="silence",
    took_ms=152.4,
)
PLAIN = Event(EventKind.QUORUM_LOST, Severity.BAD, "too few voters: 1 of 3")
CONFLICT = Event(EventKind.CONFLICT, Severity.BAD, "somebody has it: look", address="web", reason="b8:27:eb:00:00:01")
AT_US = 1_700_000_000_123_456


def journal(message: object, at_us: int = AT_US) -> str:
    """As journalctl prints it: numbers are strings, and there are more of them."""
    return json.dumps({"__REALTIME_TIMESTAMP": str(at_us), "__CURSOR": "s=…", "_BOOT_ID": "…", "MESSAGE": message})


@pytest.mark.parametrize("event", [TOOK, PLAIN, CONFLICT], ids=lambda event: event.kind.value)
def test_what_an_agent_writes_is_understood(event: Event) -> None:
    told = parse_event_record("pi2", journal(format_event_line(event)))
    assert told is not None
    assert (told.at_us, told.by, told.event) == (AT_US, "pi2", event)


@pytest.mark.parametrize(
    "line",
    [
        "",
        "-- No entries --",
        "[]",
        journal(None),
        journal([72, 101]),
        journal("Traceback (most recent call last):"),
        journal("info took"),
        journal("info danced: a kind that is not known here"),
        journal("warn took: a severity that is none"),
        journal("info took took_ms=soon: no number"),
        json.dumps({"MESSAGE": "info started: no time"}),
    ],
)
def test_everything_else_is_no_event(line: str) -> None:
    assert parse_event_record("pi2", line) is None


def told(at_us: int, by: str) -> EventRecord:
    return EventRecord(at_us, by, PLAIN)


def test_events_come_in_the_order_of_time_whoever_is_heard_first() -> None:
    story = LiveEventSorter(hold_s=0.5)
    late, early, latest = told(2_000, "pi2"), told(1_000, "pi1"), told(3_000, "pi3")
    story.add_record(late, 10.0)
    assert story.pop_due(10.4) == [], "somebody may have been slower"
    story.add_record(early, 10.4)
    story.add_record(latest, 10.4)
    assert story.pop_due(10.5) == [early, late], "what was before goes with it"
    assert story.pop_due(10.5) == []
    assert story.pop_all() == [latest]
    assert story.pop_all() == []


def test_of_one_node_at_one_time_the_order_of_its_journal_counts() -> None:
    story = LiveEventSorter()
    for text in ("first", "second", "third"):
        story.add_record(EventRecord(1_000, "pi1", Event(EventKind.TOOK, Severity.INFO, text)), 0.0)
    assert [one.event.text for one in story.pop_all()] == ["first", "second", "third"]


def test_an_event_is_a_line_for_people_and_an_object_for_programs() -> None:
    line = format_event_record(EventRecord(AT_US, "pi2", TOOK), width=4)
    assert line.endswith(".123  pi2   · web (10.77.0.100) taken from pi1 (silence), 152.4 ms after it was last heard")
    assert "✗ too few" in format_event_record(EventRecord(AT_US, "pi2", PLAIN), width=4)
    words = as_json(EventRecord(AT_US, "pi2", TOOK))
    assert json.loads(json.dumps(words)) == words
    assert (words["at"], words["told_by"], words["node"]) == ("2023-11-14T22:13:20.123456Z", "pi2", "pi1")
    assert (words["kind"], words["severity"], words["took_ms"]) == ("took", "info", 152.4)


def test_what_the_history_tells_is_not_told_again_by_the_journal():
    event = Event(EventKind.STARTED, Severity.INFO, "pi1 started", node="pi1")
    kept = EventRecord(9_000_000, "pi1", event, "boot", 5_000_000, kept=True)
    later = {"at_us": 99_000_000, "kept": False}
    once = JournalDeduplicator()
    assert once.is_new(kept)
    assert not once.is_new(replace(kept, **later)), "the wall clock was set, and the boot is the same"
    assert once.is_new(kept)
    assert not once.is_new(replace(kept, boot="another name", uptime_us=0, kept=False))
    assert once.is_new(replace(kept, boot="next", **later)), "another start"
