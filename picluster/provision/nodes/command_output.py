"""The output of a command that was started by a key: its last lines, above the keys."""

from __future__ import annotations

import re
from collections.abc import Sequence

from picluster.core.console.canvas import Frame, Line
from picluster.core.console.palette import PLAIN

LINES_AT_MOST = 14
FIRST_COLUMN = re.compile(r" *(?:\S+(?: \S+)* {2,})?")
"""The first column of a line, such as a time: wrapped text is indented past it."""


def lines(said: Sequence[str], frame: Frame, height: int) -> list[Line]:
    """The output with a title, in at most so many lines; empty without output."""
    room = min(height, LINES_AT_MOST) - 1
    if not said or room < 1:
        return []
    wrapped = [part for line in said for part in _wrapped(line, frame)]
    return [frame.rule("output"), *(frame.row((line, PLAIN)) for line in wrapped[-room:])]


def _wrapped(line: str, frame: Frame) -> list[str]:
    """Wrap a long line below its text, not below its first column."""
    if len(line) <= frame.inner:
        return [line]
    [before] = FIRST_COLUMN.findall(line)[:1]
    if len(before) > frame.inner // 2:
        before = ""
    first, *others = frame.wrap(line[len(before) :], frame.inner - len(before))
    return [before + first, *(" " * len(before) + other for other in others)]
