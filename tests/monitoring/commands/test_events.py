"""What the verb prints of what nodes say: in order, and no more than was asked for."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

from picluster.agent.journal import format_event_line
from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.commands.events import EventPrinter, StreamEvents
from picluster.provision.nodes.progress import Progress, ProgressKind
from tests.controller.shells import nodes_of
from tests.patience import until


def said(node: str, at_s: int, text: str) -> Progress:
    message = format_event_line(Event(EventKind.TOOK, Severity.INFO, text))
    return Progress(node, ProgressKind.OUTPUT, json.dumps({"__REALTIME_TIMESTAMP": f"{at_s}000000", "MESSAGE": message}))


def test_the_last_ones_of_all_nodes_are_told_in_order(capsys: pytest.CaptureFixture[str]) -> None:
    reporter = EventPrinter(nodes_of("pi1", "pi10"), 2, follow=False, as_json=False)
    for progress in (said("pi10", 3, "third"), said("pi1", 1, "first"), said("pi1", 2, "second")):
        reporter.handle_progress(progress)
    reporter.handle_progress(Progress("pi10", ProgressKind.OUTPUT, "Traceback"))
    reporter.handle_progress(Progress("pi10", ProgressKind.FAILED, "no answer"))
    reporter.tick()
    assert capsys.readouterr() == ("", "pi10: no answer\n")
    reporter.end()
    lines = capsys.readouterr().out.splitlines()
    assert [line.split(None, 2)[2] for line in lines] == ["pi1   · second", "pi10  · third"]


def test_what_happens_is_told_as_it_comes_and_what_is_left_at_the_end(capsys: pytest.CaptureFixture[str]) -> None:
    reporter = EventPrinter(nodes_of("pi1"), 50, follow=True, as_json=True)
    reporter.handle_progress(said("pi1", 1, "first"))
    told: list[str] = []

    def heard() -> bool:
        reporter.tick()
        told.extend(capsys.readouterr().out.splitlines())
        return bool(told)

    until(heard, "it is told")
    assert json.loads(told[0])["text"] == "first"
    reporter.handle_progress(said("pi1", 2, "second"))
    reporter.report_interruption(())
    assert json.loads(capsys.readouterr().out)["text"] == "second"


def test_what_is_missing_of_the_time_that_was_asked_for_is_told(capsys: pytest.CaptureFixture[str]) -> None:
    since = datetime.fromtimestamp(1_700_000_000, UTC)
    reporter = EventPrinter(nodes_of("pi1", "pi2"), None, follow=False, as_json=False, since=since)
    for node, at_s in (("pi1", 1_699_999_000), ("pi1", 1_700_000_100), ("pi2", 1_700_000_200)):
        message = format_event_line(Event(EventKind.TOOK, Severity.INFO, "taken"))
        kept = {"v": 1, "__REALTIME_TIMESTAMP": f"{at_s}000000", "__MONOTONIC_TIMESTAMP": str(at_s), "MESSAGE": message}
        reporter.handle_progress(
            Progress(node, ProgressKind.OUTPUT, json.dumps(kept | {"missed": 3} if node == "pi2" else kept))
        )
    reporter.end()
    told = capsys.readouterr()
    assert len(told.out.splitlines()) == 2, "the oldest is from before"
    older, missed = told.err.splitlines()
    assert older.startswith("older events are not stored; the earliest are from: pi2 2023-11-1")
    assert missed == "pi2: 3 events could not be stored, as there were too many"


def test_of_a_time_everything_is_asked_for() -> None:
    since = datetime.fromtimestamp(1_700_000_000.4, UTC)
    assert StreamEvents(50, None, follow=False).command().endswith(" --lines=500")
    assert StreamEvents(None, since, follow=True).command().endswith(" --no-tail --since=@1700000000 --follow")
