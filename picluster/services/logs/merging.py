"""Merges the lines that several nodes print of an app, and says where its record begins."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from heapq import merge

from picluster.services.logs.remote.reader import BEGINNING, PRESENT, Entry, Query, parse_entries


class MergedLog:
    """Holds the past lines back until each node has sent its own. New lines are shown as they come."""

    def __init__(
        self, nodes: Iterable[str], query: Query, show_line: Callable[[str, str], None], show_note: Callable[[str], None]
    ) -> None:
        """Begin to wait for the past lines of these nodes. `show_line` is called with a node and its line."""
        self._query = query
        self._show_line = show_line
        self._show_note = show_note
        self._past: dict[str, list[tuple[str, Entry]]] = {node: [] for node in nodes}
        self._awaited = set(self._past)
        self._early: list[tuple[str, Entry]] = []
        """New lines that have come while another node was awaited."""
        self._beginnings: list[tuple[float, str, str, str]] = []
        self._has_answer = False

    def receive(self, node: str, line: str) -> None:
        """Handle one line of a node's log reader: note a marker, or show an entry, or hold it back while nodes are awaited.
        Any other line, such as an error message, is shown at once as a note.

        The marker `PRESENT` records that a node has answered, and ends the wait for its past lines, which may show all that
        was held back. `BEGINNING` stores where a service's record begins.
        """
        if line == PRESENT:
            self._has_answer = True
            self.end_past(node)
        elif line.startswith(f"{BEGINNING} "):
            _, time_s, service, state = line.split()
            self._beginnings.append((float(time_s), node, service, state))
        elif (entry := next(parse_entries([line]), None)) is None:
            self._show_note(f"{node}: {line}")
        elif self._awaited:
            (self._past[node] if node in self._awaited else self._early).append((node, entry))
        else:
            self._show_entry(node, entry)

    def end_past(self, node: str) -> None:
        """Stop waiting for this node's past lines. After the last node, show notes on gaps in the record, then the past
        lines in chronological order and cut to the query's number, and then the lines that have arrived since.

        The stored past lines are cleared then. A call for a node that is not awaited does nothing.
        """
        is_last = self._awaited == {node}
        self._awaited.discard(node)
        if not is_last:
            return
        past = list(merge(*self._past.values(), key=lambda pair: pair[1].time_s))
        self._past.clear()
        is_cut = 0 <= self._query.last_lines <= len(past)
        if is_cut:
            del past[: len(past) - self._query.last_lines]
        if past or not is_cut:
            for note in self._describe_record(past[0][1].time_s if is_cut else self._query.since_s, has_lines=bool(past)):
                self._show_note(note)
        for sender, entry in (*past, *self._early):
            self._show_entry(sender, entry)

    def _describe_record(self, wanted_from_s: float, *, has_lines: bool) -> Iterator[str]:
        """Yield notes on where the log begins, which lines were dropped, and whether no lines were found.

        A gap is named only if it lies within the time that the owner has asked for. That begins at the Unix time
        `wanted_from_s`. `has_lines` says whether any line was found; if not, a note says so, provided that a node has
        answered.
        """
        beginnings = sorted(self._beginnings)
        if beginnings and beginnings[0][3] != "journal":
            yield f"The oldest log entry is on {beginnings[0][1]}, from {_format_date(beginnings[0][0])}"
        for time_s, node, service, state in beginnings:
            if state == "trimmed" and time_s > wanted_from_s:
                fix = "To keep more, see picluster docs logs"
                yield f"{node} has discarded the logs of {service} from before {_format_date(time_s)}. {fix}"
            elif state == "journal" and time_s > wanted_from_s:
                yield f"{node} keeps this log in its journal, which goes back to {_format_date(time_s)}"
        if self._has_answer and not has_lines:
            yield "No matching lines on the Pis that responded"

    def _show_entry(self, node: str, entry: Entry) -> None:
        """Show one log entry of a node, with its local time and its source."""
        self._show_line(node, f"{_to_local_time(entry.time_s):%b %d %H:%M:%S.%f} {entry.name}: {entry.text}")


def _format_date(time_s: float) -> str:
    """Return a Unix time as local date and time, to the second."""
    return f"{_to_local_time(time_s):%Y-%m-%d %H:%M:%S}"


def _to_local_time(time_s: float) -> datetime:
    """Convert a Unix time to this computer's time zone."""
    return datetime.fromtimestamp(time_s)  # noqa: DTZ006  in the reader's own time zone, as for --since
