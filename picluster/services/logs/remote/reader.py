"""Prints the lines of some services on this node in the order of time, from their log files and from the journal.

The files have the format of Podman's driver `k8s-file`: `2026-01-31T09:00:00.123456789+00:00 stdout F text`. `P` in place of
`F` marks a piece of a line. The journal has why a container does not start, and all lines of other services and of units
that picluster 0.5.0 has written. The output has journalctl's format `short-unix`: `1769850000.123456 name: text`.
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
"""A piece of a line waits so long for its rest, while other lines go ahead of it."""
FOLLOW_S = 0.25
STREAMS = (b"stdout", b"stderr")
TIMER_STREAM = "timer:"
"""The name of a timed command follows."""
FILE_ENTRY = re.compile(rb"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6})\d*([+-]\d\d:\d\d) (\S+) ([FP]) ([^\n]*)\n")
JOURNAL_ENTRY = re.compile(r"(\d+\.\d+) (\S+):(?: |$)(.*)", re.DOTALL)
NOISE = re.compile(r"conmon \w+ <.*|[0-9a-f]{64}|\S+: (open already|turn \d+, .*|1: printf: printf: I/O error)")
"""Podman's monitor, the ID of a container, the opening of a volume, and a health check that came too late."""
NOISY_PROGRAMS = ("podman", "picluster-", "conmon", "python")
NOISE_LINES = 100
"""So many more lines are read from the journal, since some are left out."""
BEGINNING = "#beginning"
"""A line with this word has the time of a log's first entry, its service, and `whole`, `trimmed` or `journal`."""
PRESENT = "#present"
"""All lines after this one are new."""


class Entry(NamedTuple):
    time_s: float
    name: str
    text: str

    def format(self) -> str:
        return f"{self.time_s:.6f} {self.name}: {self.text}"


class Query(NamedTuple):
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
        """Return the time of the first entry, and whether earlier ones were dropped."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            is_trimmed = file.read(1) == TRIM_MARK
            file.seek(_find_data(file))
            for match in FILE_ENTRY.finditer(file.read(BLOCK_BYTES)):
                return _read_time(match), is_trimmed
        return None

    def skip_old_entries(self, count: int, since_s: float) -> None:
        """Go to a place before the last `count` lines since that time, so that a large file is not read whole."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            first = _find_data(file)
            offset = file.seek(0, os.SEEK_END) if count >= 0 or since_s else first
            lines = 0
            while offset > first:
                offset = file.seek(max(first, offset - BLOCK_BYTES))
                matches = list(FILE_ENTRY.finditer(file.read(BLOCK_BYTES)))
                lines += sum(match[4] == b"F" and self._is_wanted(match[3]) for match in matches)
                if 0 <= count < lines or (matches and _read_time(matches[-1]) < since_s):
                    break
            self._anchor = file.read(offset - file.seek(max(0, offset - ANCHOR_BYTES)))
            self._offset = offset

    def read_entries(self) -> Iterator[Entry]:
        """Yield what has not been read yet. That includes a line without its end, since it may be a program's last words."""
        with suppress(FileNotFoundError), self._path.open("rb", buffering=0) as file:
            blocks = file.seek(0, os.SEEK_END) // BLOCK_BYTES + 1  # the program may write faster than this reads
            while blocks and (block := self._read_block(file)):
                blocks -= 1
                whole, newline, rest = (self._unparsed + block).rpartition(b"\n")
                self._unparsed = rest[-BLOCK_BYTES:]
                yield from self._parse(whole + newline)
        for stream in list(self._pieces):
            yield self._finish_line(stream)

    def _read_block(self, file: BinaryIO) -> bytes:
        while True:
            if self._offset < len(self._anchor):  # the place itself was cut off
                self._offset = _find_data(file)
                self._anchor = self._unparsed = b""
            file.seek(self._offset - len(self._anchor))
            data = file.read(len(self._anchor) + BLOCK_BYTES)
            if data.startswith(self._anchor):
                block = data[len(self._anchor) :]
                self._offset += len(block)
                self._anchor = data[-ANCHOR_BYTES:]
                return block
            self._offset -= BLOCK_BYTES

    def _parse(self, data: bytes) -> Iterator[Entry]:
        for match in FILE_ENTRY.finditer(data):
            stream = match[3]
            if self._is_wanted(stream):
                time_s = _read_time(match)
                for other, (piece_s, _) in list(self._pieces.items()):
                    if other != stream and time_s - piece_s > PIECE_S:
                        yield self._finish_line(other)
                text = self._pieces.get(stream, (0.0, b""))[1] + match[5]
                self._pieces[stream] = (time_s, text)
                if match[4] == b"F" or len(text) >= LONGEST_LINE_BYTES:
                    yield self._finish_line(stream)

    def _is_wanted(self, stream: bytes) -> bool:
        return self._with_timers or stream in STREAMS

    def _finish_line(self, stream: bytes) -> Entry:
        time_s, text = self._pieces.pop(stream)
        name = self.name if stream in STREAMS else f"{self.name}[{stream.decode(errors='replace')}]"
        return Entry(time_s, name, text.decode(errors="replace"))


def read_program_lines(path: Path, count: int, since_s: float, until_s: float = 0.0) -> list[str]:
    """Return the last lines that the container itself has written in this time."""
    file = LogFile(path, "container", with_timers=False)
    file.skip_old_entries(-1 if until_s else count, since_s)
    entries = (entry for entry in file.read_entries() if since_s <= entry.time_s <= (until_s or entry.time_s))
    return [entry.format() for entry in deque(entries, count)]


def _find_data(file: BinaryIO) -> int:
    """Where a file system cannot cut off a beginning, the file has a hole after the mark."""
    file.seek(0)
    with suppress(OSError):
        if file.read(2) == TRIM_MARK + b"\0":
            return file.seek(BLOCK_BYTES, getattr(os, "SEEK_DATA", os.SEEK_SET))
    return 0


def _read_time(entry: re.Match[bytes]) -> float:
    try:
        return datetime.fromisoformat((entry[1] + entry[2]).decode()).timestamp()
    except ValueError:  # the file is damaged here
        return 0.0


def find_container(unit: str) -> str:
    """Return the name of the container that the unit runs, or nothing."""
    match = re.fullmatch(r"container-(.+)\.service", unit)
    return match[1] if match else ""


def parse_entries(lines: Iterable[str]) -> Iterator[Entry]:
    """Read the format `short-unix`, in which the further lines of a message are indented."""
    entry = None
    for line in lines:
        if match := JOURNAL_ENTRY.fullmatch(line):
            entry = Entry(float(match[1]), match[2], match[3])
            yield entry
        elif entry and line.startswith(" "):
            yield entry._replace(text=line.strip())


def _start_journalctl(query: Query, *options: str) -> subprocess.Popen[bytes]:
    """Matches of one field are alternatives (man 1 journalctl)."""
    matches = [f"--unit={unit}" for unit in query.units]
    if not query.with_managers and all(map(find_container, query.units)):
        matches = [f"CONTAINER_NAME={find_container(unit)}" for unit in query.units]
        matches += ["+", *(f"_SYSTEMD_UNIT={unit}" for unit in query.units), "_TRANSPORT=stdout"]
    words = ("journalctl", "--no-pager", "--no-hostname", "--quiet", "--all", "--output=short-unix", *options, *matches)
    return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)


def _parse_journal(output: bytes, query: Query) -> Iterator[Entry]:
    for entry in parse_entries(output.decode(errors="replace").split("\n")):
        if query.with_managers or not (entry.name.startswith(NOISY_PROGRAMS) and NOISE.fullmatch(entry.text)):
            yield entry


def _read_journal(query: Query) -> list[Entry]:
    options = [f"--lines={'all' if query.last_lines < 0 else query.last_lines + NOISE_LINES}"]
    if query.last_lines < 0 and query.since_s:  # with both options, some versions print the first lines and not the last
        options.append(f"--since=@{int(query.since_s)}")
    with _start_journalctl(query, *options) as journalctl:
        output = journalctl.communicate()[0]
    if journalctl.returncode:
        raise OSError(f"journalctl has ended with exit code {journalctl.returncode}")
    return list(_parse_journal(output, query))


def merge_entries(sources: Iterable[Iterable[Entry]], count: int = -1) -> Iterable[Entry]:
    """Return the last `count` entries by time. Each source keeps its own order, even if its clock was set back."""
    merged = heapq.merge(*sources, key=lambda entry: entry.time_s)
    return merged if count < 0 else deque(merged, count)


def read_lines(query: Query) -> Iterator[list[str]]:
    """Yield the output in batches. While it follows, an empty batch means that nothing has happened. Raises OSError."""
    began_s = time.time()
    since_s = began_s - time.monotonic() if query.only_this_boot else query.since_s
    names = filter(None, map(find_container, query.units))
    files = [LogFile(Path(query.folder, f"{name}.log"), name, with_timers=query.with_timers) for name in names]
    journal = _read_journal(query)
    beginnings = []
    for file in files:
        file.skip_old_entries(query.last_lines, since_s)
        if beginning := file.find_beginning():
            beginnings.append(f"{BEGINNING} {beginning[0]} {file.name} {'trimmed' if beginning[1] else 'whole'}")
    if journal and not any(Path(query.folder, f"{file.name}.log").exists() for file in files):
        beginnings.append(f"{BEGINNING} {journal[0].time_s} - journal")
    yield beginnings
    sources = (journal, *(file.read_entries() for file in files))
    for entry in merge_entries(
        [(entry for entry in source if entry.time_s >= since_s) for source in sources], query.last_lines
    ):
        yield [entry.format()]
    yield [PRESENT]
    if query.follows:
        yield from _follow(query, files, max([began_s, *(entry.time_s for entry in journal[-1:])]))


def _follow(query: Query, files: Sequence[LogFile], after_s: float) -> Iterator[list[str]]:
    with _start_journalctl(query, "--follow", f"--lines={NOISE_LINES}") as journalctl:
        assert journalctl.stdout is not None
        unparsed = b""
        try:
            while journalctl.poll() is None:
                if select.select([journalctl.stdout], [], [], FOLLOW_S)[0]:
                    unparsed += os.read(journalctl.stdout.fileno(), BLOCK_BYTES)
                whole, _, unparsed = unparsed.rpartition(b"\n")
                journal = (entry for entry in _parse_journal(whole, query) if entry.time_s > after_s)
                yield [entry.format() for entry in merge_entries([journal, *(file.read_entries() for file in files)])]
        finally:
            journalctl.kill()
    raise OSError("journalctl has ended")


def _has_lost_its_reader() -> bool:
    """A closed SSH connection sends no signal. A pipe without a reader counts as readable (man 2 select)."""
    return stat.S_ISFIFO(os.fstat(1).st_mode) and bool(select.select([1], [], [], 0)[0])


def main(query: Query) -> int:
    try:
        for batch in read_lines(query):
            sys.stdout.buffer.write("".join(f"{line}\n" for line in batch).encode())
            if query.follows:
                sys.stdout.buffer.flush()
            if not batch and _has_lost_its_reader():
                break
    except OSError as error:
        print(f"the log cannot be read: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(Query(*json.loads(sys.argv[1]))))
