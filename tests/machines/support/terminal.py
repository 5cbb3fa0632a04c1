"""A person at a terminal: runs a command with one of its own, reads what it says, and types when asked."""

from __future__ import annotations

import os
import pty
import re
import select
import signal
import termios
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path

Answer = str | Callable[[str], str]

COLUMNS = 160
SLOW_LOGINS = re.compile(r"\rconnecting to [^\r\n]* …(?:\r(?!connecting to ))?")
SILENCE_NOTICE = re.compile(r"working …\r\x1b\[2K")


@dataclass(frozen=True, slots=True)
class Said:
    """What a command has said, and how it ended."""

    code: int
    text: str
    """All of it, as plain lines, except `SLOW_LOGINS` and `SILENCE_NOTICE`, which a busy machine causes."""
    took_s: float
    screen: str
    """Without the lines that it has erased again, such as its progress."""
    silent_s: float
    """How long it took to show anything."""


def typed(
    command: Sequence[str],
    answers: Sequence[tuple[str, Answer]] = (),
    *,
    directory: Path,
    environment: Mapping[str, str],
    most_s: float = 60.0,
    raw: bool = False,
    columns: int = COLUMNS,
    within: AbstractContextManager[object] | None = None,
    meanwhile: Callable[[], object] | None = None,
) -> Said:
    """Run it; `answers` are patterns, in the order in which they are to come up, each with the line that is typed then, or
    what makes that of the words that were found. With `raw`, nothing is typed before the program reads single keys. Raises
    TimeoutError, with what was said, where it does not end in time. It starts `within` a machine, and `meanwhile` is called
    outside of it while the command runs."""
    began = time.monotonic()
    with within or nullcontext():
        pid, terminal = pty.fork()
        if pid == 0:
            if columns != COLUMNS:  # without a size, no sentence is wrapped
                termios.tcsetwinsize(0, (24, columns))
            _become(command, directory, {**environment, "COLUMNS": str(columns)})
    text, seen, left = "", 0, list(answers)
    shown = None
    try:
        while (data := _read(terminal, began + most_s, meanwhile)) is not None:
            text += data
            shown = shown or time.monotonic()
            while left and (found := re.search(left[0][0], plain(text[seen:]))):
                seen = len(text)
                answer = left.pop(0)[1]
                line = answer if isinstance(answer, str) else answer(found.group())
                if raw:
                    _until_raw(terminal, began + most_s)
                os.write(terminal, f"{line}\n".encode())
    except TimeoutError:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        raise TimeoutError(f"{' '.join(command)} took more than {most_s:.0f} s. It showed:\n{screen(text)}") from None
    finally:
        os.close(terminal)
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    ended = time.monotonic()
    lines = SLOW_LOGINS.sub("", plain(SILENCE_NOTICE.sub("", text)))
    return Said(code, lines, ended - began, screen(text), (shown or ended) - began)


def plain(text: str) -> str:
    """Without colours, and without what moves the cursor (ECMA-48, 5.4)."""
    return re.sub(r"\x1b\[[0-?]*[ -/]*[@-~]", "", text.replace("\r\n", "\n"))


def screen(text: str) -> str:
    """The lines that are left after the cursor has gone up and erased others."""
    lines = [""]
    for piece in re.split(r"(\n|\x1b\[1A|\x1b\[2K)", text):
        if piece == "\n":
            lines.append("")
        elif piece == "\x1b[1A":
            lines = lines[:-1] or [""]
        else:
            lines[-1] = "" if piece == "\x1b[2K" else lines[-1] + piece
    return "\n".join(plain(line).strip("\r").rstrip() for line in lines)


def _become(command: Sequence[str], directory: Path, environment: Mapping[str, str]) -> None:
    try:
        os.chdir(directory)
        os.execvpe(command[0], list(command), {**environment, "TERM": "xterm"})  # noqa: S606  it has a terminal now
    finally:
        os._exit(127)


def _until_raw(terminal: int, deadline: float) -> None:
    """Before that, the kernel would turn a carriage return into a line feed."""
    while termios.tcgetattr(terminal)[3] & termios.ICANON:
        if time.monotonic() > deadline:
            raise TimeoutError
        time.sleep(0.01)


def _read(terminal: int, deadline: float, meanwhile: Callable[[], object] | None) -> str | None:
    """What comes next; None where nobody is there any more. Raises TimeoutError."""
    while meanwhile and time.monotonic() < deadline:
        meanwhile()
        if select.select([terminal], [], [], 0.05)[0]:
            break
    if not select.select([terminal], [], [], max(0.0, deadline - time.monotonic()))[0]:
        raise TimeoutError
    with suppress(OSError):
        return os.read(terminal, 1 << 16).decode(errors="replace") or None
    return None
