"""Splits a command that is written as one text. Compose does that by rules that differ from a shell's."""

from __future__ import annotations

import re

PIECE = re.compile(
    r"""(?P<blank>[ \t\r\n]+) | (?P<operator>[;&|<>]) | '(?P<literal>[^']*+)' | "(?P<quoted>(?:[^"\\]|\\.)*+)"
    | (?P<plain> `(?:[^`\\]|\\.)*+` | \$\((?:[^()\\]|\\.)*+\) | \\. | [^'"`()\\])""",
    re.VERBOSE | re.DOTALL,
)
ESCAPES = {"n": "\n", "t": "\t"}


def split_command(text: str) -> tuple[list[str], str]:
    """The words, and the operator such as `&` or `>` at which Compose drops the rest, if there is one. Raises ValueError
    for a quote without an end, or a parenthesis outside quotes."""
    words: list[list[str]] = [[]]
    at, operator = 0, ""
    while at < len(text) and not operator:
        piece = PIECE.match(text, at)
        if piece is None:
            raise ValueError("a quote has no end" if text[at] not in "()" else "a parenthesis stands outside quotes")
        at, operator = piece.end(), piece["operator"] or ""
        if piece["blank"]:
            words.append([])
        elif piece["literal"] is not None:
            words[-1].append(piece["literal"])
        elif not operator:
            words[-1].append(_unescaped(piece["plain"] or piece["quoted"]))
        elif operator == ">" and "".join(words[-1]).isdecimal():
            words.pop()  # the number of a file descriptor
    return ["".join(word) for word in words if word], operator


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", lambda escape: ESCAPES.get(escape[1], escape[1]), text, flags=re.DOTALL)
