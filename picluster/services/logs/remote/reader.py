"""Prints the lines of some services on this node in the order of time, from their log files and from the journal.

The files have the format of Podman's driver `k8s-file`: `2026-01-31T09:00:00.123456789+00:00 stdout F text`. `P` in place of
`F` marks a piece of a line. The journal has why a container does not start, and all lines of other services.
The output has journalctl's format `short-unix`: `1769850000.123456 name: text`.
"""

from __future__ import annotations

import heapq
import json
import os
import re
import select
import stat
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import BinaryIO, NamedTuple

BLOCK_BYTES = 65_536
"""The step `trim-logs` removes a multiple of this from the beginning of a file, and then writes `TRIM_MARK` there."""
TRIM_MARK = b"#"
ANCHOR_BYTES = 16_384
"""conmon begins an entry at least every 8 kB, so this much of a file has a time that makes it unique."""
LONGEST_LINE_BYTES = 49_152
"""Longer lines are split here, since the controller would split them without their time."""
PIECE_S = 1.0
"""How long a piece of a line waits for its rest, while other lines go ahead of it."""
FOLLOW_S = 0.25
STREAMS = (b"stdout", b"stderr")
TIMER_STREAM = "timer:"
"""The prefix of a scheduled command's stream. The command's name follows it."""
FILE_ENTRY = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6})\d*([+-]\d\d:\d\d) (\S+) ([FP]) ([^\n]*)\n")
JOURNAL_ENTRY = re.compile(r"(\d+\.\d+) (\S+):(?: |$)(.*)", re.DOTALL)
NOISE = re.compile(r"conmon \w+ <.*|[0-9a-f]{64}|\S+: (open already|turn \d+, .*|1: printf: printf: I/O error)")
"""Podman's monitor, the ID of a container, the opening of a volume, and a health check that came too late."""
NOISY_PROGRAMS = ("podman", "picluster-", "conmon", "python")
NOISE_LINES = 100
"""The number of extra lines that are read from the journal, since some are left out."""
BEGINNING = "#beginning"
"""A line with this word has the time of a log's first entry, its service, and `whole`, `trimmed` or `journal`."""
PRESENT = "#present"
"""The marker after which all lines are new."""


class Entry(NamedTuple):
    time_s: float
    name: str
    text: str

    def format(self) -> str:
        """Return the entry as a line in journalctl's format `short-unix`."""
        return f"{self.time_s:.6f} {self.name}: {self.text}"


class Query(NamedTuple):
    """The selection of log lines that the controller asks for."""

    folder: str
    units: Sequence[str]
    last_lines: int = -1
    """How many of the last lines are wanted. A negative number means all."""
    since_s: float = 0.0
    only_this_boot: bool = False
    with_managers: bool = False
    """Whether the lines of systemd and Podman about a container are included."""
    with_timers: bool = True
    follows: bool = False
    asked_s: float = 0.0
    """The controller's time. On a node whose clock is behind that, `since_s` is earlier by as much."""
    until_s: float = 0.0
    """The time of an exit by the node's clock. Only the program's own lines before it are wanted."""


class LogFile:
    """Reads a log while conmon appends to it, and while its beginning is cut off. A missing file is empty."""

    def __init__(self, path: Path, name: str, *, with_timers: bool = True) -> None:
        self.name = name
        self._path = path
        self._with_timers = with_timers
        self._offset = 0
        self._anchor = b""
        """The bytes before the offset, by which it is found again after a cut."""
        self._unparsed = b""
        self._pieces: dict[bytes, tuple[float, bytes]] = {}

    def find_beginning(self) -> tuple[float, bool] | None:
        """Return the time of the first entry and whether earlier ones were dropped, or None if the log has no entry."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            is_trimmed = file.read(1) == TRIM_MARK
            file.seek(_find_data_offset(file))
            for match in FILE_ENTRY.finditer(file.read(BLOCK_BYTES)):
                return _read_time(match), is_trimmed
        return None

    def skip_old_entries(self, count: int, since_s: float, until_s: float = 0.0) -> None:
        """Move the read position to shortly before the last `count` lines since `since_s`, so a large file is not read
        whole. A negative `count` means all lines. Nothing happens if the file is missing. Lines after a given
        `until_s` do not count."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            data_offset = _find_data_offset(file)
            offset = file.seek(0, os.SEEK_END) if count >= 0 or since_s else data_offset
            line_count = 0
            while offset > data_offset:
                offset = file.seek(max(data_offset, offset - BLOCK_BYTES))
                matches = list(FILE_ENTRY.finditer(file.read(BLOCK_BYTES)))
                counted = (match for match in matches if not until_s or _read_time(match) <= until_s)
                line_count += sum(match[4] == b"F" and self._is_wanted(match[3]) for match in counted)
                if 0 <= count < line_count or (matches and _read_time(matches[-1]) < since_s):
                    break
            self._anchor = file.read(offset - file.seek(max(0, offset - ANCHOR_BYTES)))
            self._offset = offset

    def read_entries(self) -> Iterator[Entry]:
        """Yield the entries that have not been read yet. A line without its end is included, since it may be a program's
        last."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            blocks = file.seek(0, os.SEEK_END) // BLOCK_BYTES + 1  # the program may write faster than this reads
            while blocks and (block := self._read_block(file)):
                blocks -= 1
                whole_lines, newline, rest = (self._unparsed + block).rpartition(b"\n")
                self._unparsed = rest[-BLOCK_BYTES:]
                yield from self._parse_lines(whole_lines + newline)
        for stream in list(self._pieces):
            yield self._finish_line(stream)

    def _read_block(self, file: BinaryIO) -> bytes:
        """Return the next unread block of the file. If its beginning was cut off meanwhile, the position is found again
        first.

        The read position moves past the block, which is empty at the end of the file. If the position itself was cut off,
        reading resumes at the oldest data, and an unfinished line is dropped.
        """
        while True:
            if self._offset < len(self._anchor):  # the place itself was cut off
                self._offset = _find_data_offset(file)
                self._anchor = b""
                self._unparsed = b""
            file.seek(self._offset - len(self._anchor))
            anchored_block = file.read(len(self._anchor) + BLOCK_BYTES)
            if anchored_block.startswith(self._anchor):
                block = anchored_block[len(self._anchor) :]
                self._offset += len(block)
                self._anchor = anchored_block[-ANCHOR_BYTES:]
                return block
            self._offset -= BLOCK_BYTES

    def _parse_lines(self, lines: bytes) -> Iterator[Entry]:
        """Yield the entries in these raw lines of the file, and join the pieces of lines that conmon has split."""
        for match in FILE_ENTRY.finditer(lines):
            stream = match[3]
            if self._is_wanted(stream):
                time_s = _read_time(match)
                for other_stream, (piece_s, _) in list(self._pieces.items()):
                    if other_stream != stream and time_s - piece_s > PIECE_S:
                        yield self._finish_line(other_stream)
                text = self._pieces.get(stream, (0.0, b""))[1] + match[5]
                self._pieces[stream] = (time_s, text)
                if match[4] == b"F" or len(text) >= LONGEST_LINE_BYTES:
                    yield self._finish_line(stream)

    def _is_wanted(self, stream: bytes) -> bool:
        """Tell whether lines of this stream are shown: stdout and stderr always, those of scheduled commands only on
        request."""
        return self._with_timers or stream in STREAMS

    def _finish_line(self, stream: bytes) -> Entry:
        """Remove the pieces that were collected for the stream, and return them as one entry."""
        time_s, text = self._pieces.pop(stream)
        name = self.name if stream in STREAMS else f"{self.name}[{stream.decode(errors='replace')}]"
        return Entry(time_s, name, text.decode(errors="replace"))


def read_program_lines(path: Path, count: int, since_s: float, until_s: float = 0.0) -> list[str]:
    """Return the last lines that the container itself has written in this time.

    The result has at most `count` lines of the log file `path`, between the Unix times `since_s` and `until_s`. An `until_s`
    of 0 means no end.
    """
    file = LogFile(path, "container", with_timers=False)
    file.skip_old_entries(count, since_s, until_s)
    entries = (entry for entry in file.read_entries() if since_s <= entry.time_s <= (until_s or entry.time_s))
    return [entry.format() for entry in deque(entries, count)]


def _find_data_offset(file: BinaryIO) -> int:
    """Return the offset at which the log's content begins.

    That is 0, unless the file system cannot cut off a beginning: then the file has a hole after the trim mark.
    """
    file.seek(0)
    with suppress(OSError):
        if file.read(2) == TRIM_MARK + b"\0":
            return file.seek(BLOCK_BYTES, getattr(os, "SEEK_DATA", os.SEEK_SET))
    return 0


def _read_time(entry: re.Match[bytes]) -> float:
    """Return the Unix time of a matched line of a log file, or 0 if it is damaged."""
    try:
        return datetime.fromisoformat((entry[1] + entry[2]).decode()).timestamp()
    except ValueError:  # the file is damaged here
        return 0.0


def find_container(unit: str) -> str:
    """Return the name of the container that the unit runs, or an empty string if it is no container's unit."""
    match = re.fullmatch(r"container-(.+)\.service", unit)
    return match[1] if match else ""


def parse_entries(lines: Iterable[str]) -> Iterator[Entry]:
    """Yield an entry for each line in the format `short-unix`, in which the further lines of a message are indented."""
    entry = None
    for line in lines:
        if match := JOURNAL_ENTRY.fullmatch(line):
            entry = Entry(float(match[1]), match[2], match[3])
            yield entry
        elif entry and line.startswith(" "):
            yield entry._replace(text=line.strip())


def _start_journalctl(query: Query, *options: str) -> subprocess.Popen[bytes]:
    """Start journalctl for the query's units, with its output in a pipe.

    Matches of one field are alternatives (man 1 journalctl).
    """
    matches = [f"--unit={unit}" for unit in query.units]
    if not query.with_managers and all(map(find_container, query.units)):
        matches = [f"CONTAINER_NAME={find_container(unit)}" for unit in query.units]
        matches += ["+", *(f"_SYSTEMD_UNIT={unit}" for unit in query.units), "_TRANSPORT=stdout"]
    command = ("journalctl", "--no-pager", "--no-hostname", "--quiet", "--all", "--output=short-unix", *options, *matches)
    return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)


def _parse_journal(output: bytes, query: Query) -> Iterator[Entry]:
    """Yield the entries in journalctl's output, without the noise of Podman and its helpers unless the query wants that."""
    for entry in parse_entries(output.decode(errors="replace").split("\n")):
        if query.with_managers or not (entry.name.startswith(NOISY_PROGRAMS) and NOISE.fullmatch(entry.text)):
            yield entry


def _read_journal(query: Query) -> list[Entry]:
    """Run journalctl, and return the past entries for the query. Raises OSError if it fails."""
    options = [f"--lines={'all' if query.last_lines < 0 else query.last_lines + NOISE_LINES}"]
    if query.last_lines < 0 and query.since_s:  # with both options, some versions print the first lines and not the last
        options.append(f"--since=@{int(query.since_s)}")
    if query.until_s:  # going backwards, it counts the lines from that time
        options += [f"--until=@{query.until_s:.6f}", "--reverse"]
    with _start_journalctl(query, *options) as journalctl:
        output = journalctl.communicate()[0]
    if journalctl.returncode:
        raise OSError(f"journalctl exited with code {journalctl.returncode}")
    entries = list(_parse_journal(output, query))
    return sorted(entries, key=lambda entry: entry.time_s) if query.until_s else entries


def merge_entries(sources: Iterable[Iterable[Entry]], count: int = -1) -> Iterable[Entry]:
    """Return the last `count` entries by time. Each source keeps its own order, even if its clock was set back."""
    merged = heapq.merge(*sources, key=lambda entry: entry.time_s)
    return merged if count < 0 else deque(merged, count)


def read_lines(query: Query) -> Iterator[list[str]]:
    """Yield the query's lines from log files and journal in batches, in order of time and with markers. Raises OSError.

    While it follows the logs, an empty batch means that nothing has happened.
    """
    began_s = time.time()
    query = query._replace(since_s=max(0.0, query.since_s - max(0.0, query.asked_s - began_s)))
    since_s = began_s - time.monotonic() if query.only_this_boot else query.since_s
    names = filter(None, map(find_container, query.units))
    files = [LogFile(Path(query.folder, f"{name}.log"), name, with_timers=query.with_timers) for name in names]
    has_files = any(Path(query.folder, f"{file.name}.log").exists() for file in files)
    journal = [] if query.until_s and has_files and not query.with_managers else _read_journal(query)
    beginnings = []
    for file in files:
        file.skip_old_entries(query.last_lines, since_s, query.until_s)
        if beginning := file.find_beginning():
            beginnings.append(f"{BEGINNING} {beginning[0]} {file.name} {'trimmed' if beginning[1] else 'whole'}")
    if journal and not has_files:
        beginnings.append(f"{BEGINNING} {journal[0].time_s} - journal")
    yield [] if query.until_s else beginnings
    until_s = query.until_s or float("inf")
    sources = (journal, *(file.read_entries() for file in files))
    for entry in merge_entries(
        [(entry for entry in source if since_s <= entry.time_s <= until_s) for source in sources], query.last_lines
    ):
        yield [entry.format()]
    yield [PRESENT]
    if query.follows:
        yield from _follow_logs(query, files, max([began_s, *(entry.time_s for entry in journal[-1:])]))


def _follow_logs(query: Query, files: Sequence[LogFile], after_s: float) -> Iterator[list[str]]:
    """Keep yielding batches of the new lines in the files and the journal. Raises OSError when journalctl ends.

    Journal entries up to the Unix time `after_s` are left out. The files go on from their read positions. A batch may be
    empty.
    """
    with _start_journalctl(query, "--follow", f"--lines={NOISE_LINES}") as journalctl:
        assert journalctl.stdout is not None
        unparsed = b""
        try:
            while journalctl.poll() is None:
                if select.select([journalctl.stdout], [], [], FOLLOW_S)[0]:
                    unparsed += os.read(journalctl.stdout.fileno(), BLOCK_BYTES)
                whole_lines, _, unparsed = unparsed.rpartition(b"\n")
                journal = (entry for entry in _parse_journal(whole_lines, query) if entry.time_s > after_s)
                yield [entry.format() for entry in merge_entries([journal, *(file.read_entries() for file in files)])]
        finally:
            journalctl.kill()
    raise OSError("journalctl has exited")


def _is_output_closed() -> bool:
    """Tell whether standard output is a pipe that nobody reads any more.

    A closed SSH connection sends no signal. A pipe without a reader counts as readable (man 2 select).
    """
    return stat.S_ISFIFO(os.fstat(1).st_mode) and bool(select.select([1], [], [], 0)[0])


def main(query: Query) -> int:
    try:
        for batch in read_lines(query):
            sys.stdout.buffer.write("".join(f"{line}\n" for line in batch).encode())
            if query.follows:
                sys.stdout.buffer.flush()
            if not batch and _is_output_closed():
                break
    except OSError as error:
        print(f"the log cannot be read: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(Query(*json.loads(sys.argv[1]))))
