"""How a command talks to its user: progress, questions, messages and the result.

A command reports in this order: progress, which vanishes; a line for each app or Pi; and last what the owner has to do
(`format_next_steps`). A terminal gets colours and wrapped lines, and a pipe gets each line whole.
"""

from __future__ import annotations

import getpass
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TextIO

from picluster.core.console.progress_line import PROGRESS_LINE, can_redraw
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.portable.console import HIDDEN_MARK, has_keyboard, is_answered_by_pipe
from picluster.core.texts.layout import COMMAND, format_next_steps, pad_command, wrap_text
from picluster.errors import AccessError, PiclusterError

ONGOING = " …"
LEAST_COLUMNS = 40
SIGN_COLOURS = {"✓": 32, "✗": 31, "!": 33, "→": 36, "OLDER": 31}
"""The colours of signs in a line."""
SIGN = re.compile(r"(?<!\S)(?P<sign>[✓✗!]|(?<=^    )→|OLDER)(?P<rest>(?:\s.*)?$)")
CONTROL_CHARACTERS = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""Log lines and file names may contain these characters, and a terminal would obey them."""


def ask_at_terminal(question: str, *, secret: bool) -> str:
    """Ask the user a question and return the answer, which is not echoed if `secret`.

    If `is_answered_by_pipe`, the answer is a line of standard input. Otherwise raises AccessError if there is no terminal,
    or the input ends before a secret is typed.
    """
    PROGRESS_LINE.erase()
    question = fit_to_terminal(question, sys.stderr)
    if is_answered_by_pipe():
        print(f"{HIDDEN_MARK if secret else ''}{question}", end="", file=sys.stderr, flush=True)
        return sys.stdin.readline().rstrip("\r\n")
    if not has_keyboard():
        raise AccessError(f"there is no terminal to prompt on: {question.strip()}")
    try:
        if secret:
            SILENCE_NOTICE.suspend()  # getpass opens the terminal itself
            return getpass.getpass(question)
        print(question, end="", file=sys.stderr, flush=True)
        return sys.stdin.readline().strip()
    except EOFError as error:
        raise AccessError("no answer was given") from error


def confirm(question: str, *, yes: bool) -> bool:
    """Return True if `--yes` was given, or else ask the user. Raises PiclusterError without a terminal.

    With `yes`, nothing is printed. Without it, `question` is shown with `[y/N]`, and only y or yes gives True.
    """
    return yes or ask_yes_or_no(question)


def ask_yes_or_no(question: str) -> bool:
    """Ask the user, and tell whether the answer is yes. Raises PiclusterError without a terminal."""
    return ask_for_consent(question) in {"y", "yes"}


def ask_for_consent(question: str) -> str:
    """Return the answer in lower case. Raises PiclusterError without a terminal."""
    try:
        return ask_at_terminal(f"{question} [y/N] ", secret=False).lower()
    except AccessError as error:
        raise PiclusterError(f"there is no terminal for confirmation: {question} Confirm with --yes") from error


def show_lines(*lines: str, verbatim: bool = False) -> None:
    """Print lines of a result. Control characters become visible. `verbatim` lines, such as JSON, are never wrapped."""
    PROGRESS_LINE.erase()
    lines = tuple(map(_escape_control_characters, lines))
    if not verbatim:
        lines = tuple(fit_to_terminal(line, sys.stdout) for line in lines)
    if sys.stdout.isatty() and "NO_COLOR" not in os.environ:
        lines = tuple(colour_status_signs(line) for line in lines)
    print("\n".join(lines), flush=True)


def colour_status_signs(text: str) -> str:
    """Add terminal colours to each line, from its status sign such as `✗` to its end. After `✓` the text stays plain."""
    return "\n".join(SIGN.sub(_colour_match, line, count=1) for line in text.split("\n"))


def _colour_match(match: re.Match[str]) -> str:
    """Wrap a matched status sign in colour codes, with the rest of its line unless the sign is `✓`."""
    sign = match["sign"]
    rest = match["rest"]
    colour = SIGN_COLOURS[sign]
    return f"\x1b[{colour}m{sign}\x1b[0m{rest}" if sign == "✓" else f"\x1b[{colour}m{sign}{rest}\x1b[0m"


def show_message(text: str) -> None:
    """Print the text to standard error, with control characters escaped."""
    PROGRESS_LINE.erase()
    print(fit_to_terminal(_escape_control_characters(text), sys.stderr), file=sys.stderr, flush=True)


def show_next_steps(*steps: str) -> None:
    """End a command whose last line of standard output is a verdict that scripts read."""
    for line in format_next_steps(steps):
        show_message(line)


def show_progress(text: str) -> None:
    """Say what the command is doing. In a terminal, the next output of this module replaces it."""
    PROGRESS_LINE.show(f"{_escape_control_characters(text)}{ONGOING}")


@contextmanager
def show_step(text: str) -> Iterator[None]:
    """Show progress during the block, but only in a terminal: for steps that are too many or too short for a log."""
    if not can_redraw(sys.stderr):
        yield
        return
    show_progress(text)
    try:
        yield
    finally:
        PROGRESS_LINE.erase()


def show_activity(text: str) -> None:
    """Show a line of a source that has both progress, which ends with an ellipsis, and messages that have to stay."""
    if text.endswith(ONGOING):
        show_progress(text.removesuffix(ONGOING))
    else:
        show_message(text)


def count_columns(stream: TextIO | None) -> int:
    """Return 0 unless the stream is a terminal."""
    try:
        return os.get_terminal_size(stream.fileno()).columns if stream and stream.isatty() else 0
    except (OSError, ValueError):
        return 0


def fit_to_terminal(text: str, stream: TextIO | None, *, is_command: bool = False) -> str:
    columns = count_columns(stream)
    if columns < LEAST_COLUMNS:
        return text
    if is_command:
        return pad_command(text, columns)
    lines = wrap_text(text, columns).split("\n")
    return "\n".join(pad_command(line, columns) if COMMAND.match(line.lstrip()) else line for line in lines)


def _escape_control_characters(text: str) -> str:
    return CONTROL_CHARACTERS.sub(lambda match: f"\\x{ord(match[0]):02x}", text.replace("\r\n", "\n"))
