"""What the verb prints of what nodes say: in order, and no more than was asked for."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from picluster.agent.journal import format_event_line
from picluster.cli.command_line import parse_line
from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.commands.events import EventPrinter, StreamEvents
from picluster.monitoring.commands.logs import StreamLog
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import CommandRequest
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


def test_more_lines_are_asked_for_than_are_shown(tmp_path: Path) -> None:
    assert "--lines=500" in run_on_node(tmp_path, StreamEvents(50, None, follow=False), 0)


DAYS_S = 3 * 86_400
BOOT = Path("/proc/sys/kernel/random/boot_id")


def run_on_node(tmp_path: Path, request: CommandRequest[int], error_s: int) -> list[str]:
    """Run the request with a clock that is off by `error_s`, and a journalctl that prints its arguments."""
    programs = {"date": f'exec {shutil.which("date")} -d "{error_s} seconds" "$@"', "journalctl": 'printf "%s\\n" "$@"'}
    for name, line in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    path = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    return subprocess.check_output(["sh", "-c", request.command()], env=path, text=True).splitlines()


@pytest.mark.parametrize("error_s", [0, -DAYS_S, DAYS_S])
@pytest.mark.parametrize("verb", ["events", "logs"])
def test_a_journal_is_asked_for_the_time_that_its_clock_showed(tmp_path: Path, verb: str, error_s: int) -> None:
    options = parse_line(verb, ["--since", "10m", "-f"])[1]
    request = StreamEvents(None, options.since, follow=True) if verb == "events" else StreamLog(("A=b c",), options)
    arguments = run_on_node(tmp_path, request, error_s)
    [since_s] = (int(word.removeprefix("--since=@")) for word in arguments if word.startswith("--since"))
    assert -2 <= since_s - options.since.timestamp() - min(error_s, 0) <= (30 if error_s < 0 else 1)
    assert {"--follow", "--no-tail" if verb == "events" else "A=b c"} <= set(arguments)


@pytest.mark.parametrize(
    ("then_s", "now_s", "note"),
    [(0, 0, ""), (-DAYS_S, 0, ""), (-DAYS_S, -DAYS_S, "3 days behind"), (DAYS_S, DAYS_S, "3 days ahead of")],
    ids=["right", "set since", "behind", "ahead"],
)
def test_events_are_shown_at_their_true_time_whatever_the_clock(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], then_s: int, now_s: int, note: str
) -> None:
    since = datetime.fromtimestamp(time.time() - 600, UTC)
    reporter = EventPrinter(nodes_of("pi1"), None, follow=False, as_json=True, since=since)
    for line in run_on_node(tmp_path, StreamEvents(None, since, follow=False), now_s):
        reporter.handle_progress(Progress("pi1", ProgressKind.OUTPUT, line))
    start_s, uptime_s, boot = time.time(), time.clock_gettime(time.CLOCK_BOOTTIME), BOOT.read_text().strip().replace("-", "")
    for text, ago_s, error_s, in_boot in (
        ("last boot", DAYS_S, 0, "0"),
        ("old", 900, then_s, boot),
        ("new", 60, then_s, boot),
    ):
        fields = {
            "__REALTIME_TIMESTAMP": round((start_s - ago_s + error_s) * 1e6),
            "__MONOTONIC_TIMESTAMP": round((uptime_s - ago_s) * 1e6),
            "_BOOT_ID": in_boot,
            "MESSAGE": format_event_line(Event(EventKind.TOOK, Severity.INFO, text)),
        }
        for source in ({"v": 1}, {}):
            reporter.handle_progress(Progress("pi1", ProgressKind.OUTPUT, json.dumps(fields | source)))
    reporter.end()
    told = capsys.readouterr()
    [event] = map(json.loads, told.out.splitlines())
    assert (event["text"], datetime.fromisoformat(event["at"]).timestamp()) == ("new", pytest.approx(start_s - 60, abs=30))
    assert f"pi1: its clock is {note} this machine's" in told.err if note else not told.err
