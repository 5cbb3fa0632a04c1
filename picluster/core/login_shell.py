"""Gets a command past the login shell of another machine, and its output back unchanged.

sshd starts every command in the user's shell, whose start-up files may print a greeting even without a terminal. So each
command line first prints a mark, and the reader drops everything up to it. The lines work in sh, bash, zsh and fish.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence

from picluster.errors import AccessError

MARK = b"PICLUSTER-OUTPUT\n"
PRINT_MARK = 'echo PICLUSTER-"OUTPUT"'
"""The quotes keep the mark out of the command line, which a greeting or a trace may show."""
SHOWN_BYTES = 200


def join_words(words: Sequence[str]) -> str:
    """Quote a command for any login shell. Unlike sh, fish takes a backslash within single quotes for an escape."""
    return shlex.join(words).replace("\\", r"'\\'")


def mark_line(line: str, *, errors_too: bool = False) -> str:
    """Return a line for the login shell that prints the mark, and then runs `line`."""
    return f"sh -c '{PRINT_MARK}{f'; {PRINT_MARK} >&2' if errors_too else ''}'; {line}"


def mark_command(words: Sequence[str]) -> str:
    """Like `mark_line`. The command replaces the login shell, which therefore prints nothing at its exit either."""
    return mark_line(f"exec {join_words(words)}")


class GreetingFilter:
    """Drops what precedes the mark in one stream."""

    def __init__(self) -> None:
        self._held: bytearray | None = bytearray()

    def feed(self, piece: bytes) -> bytes:
        """Return the part of this piece that the command has printed."""
        if self._held is None:
            return piece
        self._held += piece
        position = self._held.find(MARK, max(0, len(self._held) - len(piece) - len(MARK)))
        if position < 0:
            return b""
        output = bytes(self._held[position + len(MARK) :])
        self._held = None
        return output

    def take_unmarked(self) -> bytes:
        """At the end of a stream that had no mark, return all of it: the shell's reason for not running the command."""
        unmarked = bytes(self._held or b"")
        self._held = None
        return unmarked


def skip_greeting(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the output of a marked command. Raises AccessError if the login shell has printed something else instead."""
    greeting = GreetingFilter()
    yield from filter(None, map(greeting.feed, pieces))
    if unmarked := greeting.take_unmarked().strip():
        text = " ".join(unmarked[-SHOWN_BYTES:].decode(errors="replace").split())
        raise AccessError(f"the login shell did not run the command; check its start-up files. It printed: {text}")
