"""Show what happened in the cluster, in chronological order.

    picluster events                    show the last 50 events
    picluster events -f                 also follow new ones, until Ctrl-C
    picluster events --since yesterday  show all events since yesterday; 2h, 1d, 14:00 and 2026-12-10 work too
    picluster events --all              include other nodes' reports of the same event
    picluster events --json             print one JSON object per line

Events are read from the nodes over SSH. For the event types, see docs/reference/event-kinds.md.

Exit code 0: all nodes were read; 1: only some; 2: none.
"""

from __future__ import annotations

import json
import re
import shlex
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime

from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import flag, option
from picluster.core.console.time_arguments import TIME_EXAMPLES, count, parse_past_time
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import US_PER_S
from picluster.core.model.inventory import Node
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_inventory
from picluster.monitoring.commands.logs import JournalStream, format_since_option
from picluster.monitoring.history.events import (
    HISTORY,
    JOURNAL,
    EventFilter,
    EventRecord,
    JournalDeduplicator,
    LiveEventSorter,
    as_json,
    format_event_record,
    format_local_time,
    parse_event_record,
)
from picluster.monitoring.history.takeovers import Takeovers, drop_duplicate_takeovers
from picluster.provision.commands.chosen_nodes import LimitOption, select_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.run_command import combine_exit_codes
from picluster.provision.settings import MAX_CLOCK_ERROR_S, describe_time_span

PRINT_CLOCK = "echo clock $(cat /proc/sys/kernel/random/boot_id /proc/uptime) $(date +%s.%N)"
CLOCK_LINE = re.compile(r"clock (?P<boot>[0-9a-f-]+) (?P<uptime>\d+\.\d+) \S+ (?P<time>\d+\.\d+)")
LINES_READ_PER_EVENT = 10
"""How many lines of a node's journal are read for each line shown: many repeat other nodes' reports."""


class EventsOptions(InventoryWord, LimitOption):
    follow: bool = flag("-f", "--follow", help="keep printing new events until Ctrl-C")
    since: datetime | None = option(
        "--since", parse=parse_past_time, metavar="TIME", help=f"show all events since this time: {TIME_EXAMPLES}"
    )
    lines: int | None = option(
        "-n",
        "--lines",
        parse=count,
        metavar="N",
        help="show the last N events, or with -f the last N of each node (default: 50, or all with --since)",
    )
    all: bool = flag("--all", help="also show other nodes' reports of the same events")
    json: bool = flag("--json", help="print all events, one JSON object per line")


def run(options: EventsOptions) -> int:
    """Fetch the events of the selected nodes over SSH, print them in chronological order, and return the exit code. Without
    `--lines` or `--since`, these are the last 50. With `--follow`, keep printing new ones."""
    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    nodes = select_nodes(inventory, options.limit)
    max_events = 50 if options.lines is None and options.since is None else options.lines
    facts_only = not (options.all or options.json)
    printer = EventPrinter(
        nodes, max_events, follow=options.follow, as_json=options.json, since=options.since, facts_only=facts_only
    )
    with open_session(path, inventory, printer) as session:
        outcomes = send_each(session.pool, nodes, StreamEvents(max_events, options.since, options.follow))
    printer.end()
    return combine_exit_codes(outcome.value for outcome in outcomes.values())


@frozen_dataclass
class NodeClock:
    """Corrects the times of a node's events as they arrive. A Pi boots with the time at which it lost power."""

    boot: str
    booted_us: int
    """When the present boot began, since 1970."""
    error_s: float
    """How far the clock is ahead of this machine's; 0 if the difference is small."""

    def correct(self, record: EventRecord) -> EventRecord:
        """Date an event of the present boot by its uptime.

        If the clock is right by now, events only move forward: the journal's uptime omits the time that a machine
        has slept.
        """
        at_us = self.booted_us + record.uptime_us
        is_wrong = bool(self.error_s) or at_us - record.at_us > US_PER_S
        return replace(record, at_us=at_us) if is_wrong and record.boot == self.boot else record


def _parse_node_clock(line: str, now_s: float) -> NodeClock | None:
    """Parse the output of `PRINT_CLOCK`, which has arrived at `now_s`. Return None for any other line."""
    if (match := CLOCK_LINE.fullmatch(line)) is None:
        return None
    error_s = float(match["time"]) - now_s
    error_s = error_s if abs(error_s) > MAX_CLOCK_ERROR_S else 0.0
    booted_s = float(match["time"]) - error_s - float(match["uptime"])
    return NodeClock(match["boot"].replace("-", ""), round(booted_s * US_PER_S), error_s)


class StreamEvents(JournalStream):
    """Print a node's clock, its stored events, and then those in its journal."""

    most: int | None
    since: datetime | None
    follow: bool

    def command(self) -> str:
        history = HISTORY
        journal = f"{JOURNAL} --no-tail"
        if self.most is not None:
            history = f"{HISTORY} | tail -n {LINES_READ_PER_EVENT * self.most}"
            journal = f"{JOURNAL} --lines={self.most if self.follow else LINES_READ_PER_EVENT * self.most}"
        if self.since is not None:
            journal += f" {format_since_option(self.since)}"
        if self.follow:
            journal += " --follow"
        return shlex.join(["sh", "-c", f"{PRINT_CLOCK}; {history}; exec {journal}"])


class EventPrinter(QuietWatcher):
    """Prints the events of all nodes in order: at the end, or as they come."""

    def __init__(
        self,
        nodes: Sequence[Node],
        max_events: int | None,
        *,
        follow: bool,
        as_json: bool,
        since: datetime | None = None,
        facts_only: bool = True,
    ) -> None:
        super().__init__(nodes)
        self._width = max((len(node.name) for node in nodes), default=0)
        self._max_events = max_events
        self._follow = follow
        self._json = as_json
        self._sorter = LiveEventSorter()
        self._takeovers = Takeovers()
        self._duplicate_filter = JournalDeduplicator()
        self._filter = EventFilter() if facts_only else None
        self._since_us = None if since is None else round(since.timestamp() * 1e6)
        self._first_us: dict[str, int] = {}
        """The time of each node's first event."""
        self._missed: Counter[str] = Counter()
        self._clocks: dict[str, NodeClock] = {}

    def handle_progress(self, progress: Progress) -> None:
        """Queue the event in a node's line of output. Print a node's failure, or that its clock is wrong."""
        super().handle_progress(progress)
        if progress.kind is ProgressKind.FAILED:
            show_message(f"{progress.node}: {progress.text}")
        elif progress.kind is ProgressKind.OUTPUT:
            if record := parse_event_record(progress.node, progress.text):
                self._queue(record)
            elif clock := _parse_node_clock(progress.text, time.time()):
                self._clocks[progress.node] = clock
                if clock.error_s:
                    error = f"{describe_time_span(clock.error_s)} {'ahead of' if clock.error_s > 0 else 'behind'}"
                    show_message(
                        f"{progress.node}: its clock is {error} this machine's. Times since its last boot are corrected; "
                        "see picluster doctor"
                    )

    def _queue(self, record: EventRecord) -> None:
        """Queue the event at its true time, unless it is a duplicate or too old. Note what the node lacks before it."""
        if not self._duplicate_filter.is_new(record):
            return
        if clock := self._clocks.get(record.by):
            record = clock.correct(record)
        self._first_us[record.by] = min(record.at_us, self._first_us.get(record.by, record.at_us))
        if self._since_us is None or record.at_us >= self._since_us:
            self._missed[record.by] += record.missed
            self._sorter.add_record(record, time.monotonic())

    def tick(self) -> None:
        """Print the queued events that have waited long enough to be put in order, if new events are being followed."""
        if self._follow:
            self._print_events(self._filter_events(self._sorter.pop_due(time.monotonic())))

    def report_interruption(self, unfinished: Sequence[str]) -> None:  # noqa: ARG002 (Ctrl-C is the normal end)
        """Print the remaining events after Ctrl-C. `unfinished`, the nodes that were still sending, is ignored."""
        self.end()

    def end(self) -> None:
        """Print the queued events, and then notes about missing events.

        Unless it follows, it prints only the last `max_events`, since each node has sent that many.
        """
        remaining_events = self._filter_events(self._sorter.pop_all())
        self._print_events(
            remaining_events
            if self._follow or self._max_events is None
            else remaining_events[max(0, len(remaining_events) - self._max_events) :]
        )
        for line in self._describe_gaps():
            show_message(line)

    def _filter_events(self, records: Iterable[EventRecord]) -> list[EventRecord]:
        """Return the events to print, without those that only repeat another node's report."""
        distinct_records = drop_duplicate_takeovers(records, self._takeovers)
        return (
            distinct_records
            if self._filter is None
            else [event for event in distinct_records if self._filter.is_news(event)]
        )

    def _describe_gaps(self) -> Iterator[str]:
        """Yield messages about events that are missing in the requested period."""
        if self._since_us is not None:
            late_starts = [
                f"{name} {format_local_time(at_us)}" for name, at_us in self._first_us.items() if at_us > self._since_us
            ]
            if late_starts:
                yield f"older events are not stored; the earliest are from: {', '.join(late_starts)}"
        yield from (
            f"{name}: {count} events could not be stored, as there were too many"
            for name, count in self._missed.items()
            if count
        )

    def _print_events(self, events: Iterable[EventRecord]) -> None:
        for record in events:
            if self._json:
                print(json.dumps(as_json(record)), flush=True)
            else:
                show_lines(format_event_record(record, self._width))


COMMAND = Command(EventsOptions, run, only_looks=True)
