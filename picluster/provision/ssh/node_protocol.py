"""Reads lines from a command's output: the node program's answers, or plain text."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from picluster.errors import AccessError
from picluster.provision.remote import RequestEncoder, payload
from picluster.provision.ssh.command import SshCommand
from picluster.provision.steps import Blob

LONGEST_ANSWER_BYTES = 64 * 1024 * 1024
LONGEST_LINE_BYTES = 64 * 1024
PAYLOAD_LOCK = threading.Lock()
"""The lock that keeps each node's thread from packing the program before the first thread has cached it."""


class LineSplitter:
    """Splits pieces of data into lines."""

    def __init__(self, longest_bytes: int) -> None:
        self._longest_bytes = longest_bytes
        self._rest = b""

    def feed(self, piece: bytes) -> Iterator[bytes]:
        """Add a piece of data, and yield the lines that are complete now, without line ends. A line over the limit is
        split."""
        *lines, rest = (self._rest + piece).split(b"\n")
        self._rest = rest
        yield from lines
        if len(self._rest) > self._longest_bytes:
            yield self.take_rest()

    def take_rest(self) -> bytes:
        """Return the data after the last line end, and empty the buffer."""
        rest = self._rest
        self._rest = b""
        return rest


class NodeProgram:
    """The node program after its start. It answers one request after another (`picluster.provision.remote`)."""

    def __init__(self, command: SshCommand, early_output: bytes) -> None:
        """Send the program's modules to the Python that `command` has started. `early_output` is what has been read from it
        since its ready line."""
        self._command = command
        self._encoder = RequestEncoder()
        self._splitter = LineSplitter(LONGEST_ANSWER_BYTES)
        self._unread_lines = list(self._splitter.feed(early_output))
        with PAYLOAD_LOCK:
            modules = payload()
        command.write(b"%d\n" % len(modules) + modules)

    @property
    def is_running(self) -> bool:
        """Whether the program still seems to run on the node."""
        return self._command.is_running

    def send_request(self, request: Mapping[str, object], blobs: Sequence[Blob]) -> None:
        """Send a request to the program, and then its blobs. If the program ends meanwhile, that shows when the answers are
        read."""
        with PAYLOAD_LOCK:
            line = self._encoder.encode(request)
        self._command.write(line)
        for blob in blobs:
            for piece in blob.pieces():
                self._command.write(piece)

    def read_answers(self) -> Iterator[dict[str, Any]]:
        """Yield the program's answers to the current request, up to and without `end`. Raises AccessError if the program
        ends earlier."""
        for line in self._read_lines():
            answer = _parse_json_line(line)
            if answer.get("kind") == "end":
                return
            if answer:
                yield answer
        code = self._command.wait_for_exit_code()
        error_output = self._command.error_tail
        raise AccessError(f"the program on the node exited early (exit code {code}): {error_output or 'no message'}")

    def close(self) -> None:
        """Close the program's SSH channel, which makes it end."""
        self._command.close()

    def _read_lines(self) -> Iterator[bytes]:
        """Yield the lines of the program's standard output, beginning with those that were received but not yet read."""
        while self._unread_lines:
            yield self._unread_lines.pop(0)
        for output, _ in self._command.read_outputs():
            self._unread_lines += self._splitter.feed(output)
            while self._unread_lines:
                yield self._unread_lines.pop(0)


def _parse_json_line(line: bytes) -> dict[str, Any]:
    """Return the JSON object on a line, or an empty one if the line has none, since other programs may print text first."""
    try:
        message = json.loads(line)
    except ValueError:
        return {}
    return message if isinstance(message, dict) else {}
