"""A node's history on its disk: a file that is appended to, and the previous one, so that the total size is limited.

    history.jsonl      appended to, and synced each time (man 2 fsync)
    history.1.jsonl    the previous one; older entries are deleted

After a power cut the file may end with half a line. The next entry begins a new line, and readers skip the half one.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.atomic import sync_directory

NAME = "history.jsonl"
PREVIOUS_NAME = "history.1.jsonl"
FILE_MODE = 0o640
"""The agent's group may read it, like the journal."""
LARGEST = 512 * 1024
"""The size in bytes at which a new file is begun."""


class HistoryFile:
    """The present and the previous history file in a directory."""

    def __init__(self, directory: Path, largest: int = LARGEST) -> None:
        self._file = directory / NAME
        self._previous = directory / PREVIOUS_NAME
        self._largest = largest

    def read_lines(self) -> list[bytes]:
        """Return all lines of both files, the oldest first; unreadable files are skipped."""
        content = b""
        for path in (self._previous, self._file):
            with suppress(OSError):
                content += path.read_bytes() + b"\n"
        return [line for line in content.split(b"\n") if line]

    def append(self, lines: bytes) -> None:
        """Append the lines with one synced write, after rotating a file that would grow too large. Raises OSError."""
        is_new = not self._file.exists()
        if not is_new and self._file.stat().st_size + len(lines) > self._largest:
            self._file.replace(self._previous)
            is_new = True
        descriptor = os.open(self._file, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "r+b", buffering=0) as file:
            if is_new:
                os.fchmod(descriptor, FILE_MODE)  # regardless of the umask
            length = file.seek(0, os.SEEK_END)
            if length and os.pread(descriptor, 1, length - 1) != b"\n":
                lines = b"\n" + lines
            file.write(lines)
            os.fsync(descriptor)
        if is_new:
            sync_directory(self._file.parent)
