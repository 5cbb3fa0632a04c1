"""Splits a Dockerfile into instructions, and expands variables in their words (docs.docker.com/reference/dockerfile)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase

from picluster.core.frozen import frozen_dataclass

DIRECTIVE = re.compile(r"\s*#\s*(syntax|escape|check)\s*=\s*(\S.*?)\s*", re.IGNORECASE)
WORD = re.compile(r"""(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|\S)+""")
HERE_DOCUMENT = re.compile(r"""\d*<<(-?)["']?([^<"']+)["']?""")
EXPANSION = re.compile(
    r"""'(?P<literal>[^']*)' | "(?P<quoted>(?:[^"\\]|\\.)*)" | \\(?P<escaped>.) | \$(?P<plain>\w+)
    | \$\{(?P<name>\w+)(?:(?P<operator>:?[-+?]|\#\#?|%%?)(?P<operand>(?:[^{}]|\{[^{}]*\})*))?\}""",
    re.VERBOSE,
)


@frozen_dataclass
class Instruction:
    keyword: str
    """In upper case."""
    flags: tuple[str, ...]
    """The words such as `--from=build` that follow the keyword."""
    rest: str
    """The text after the flags, with continued lines joined."""
    line: int
    lines: tuple[str, ...]
    """All its lines, as they are written."""
    here_documents: tuple[str, ...] = ()
    """The last of its `lines`, if it has here-documents."""

    def read_flags(self, name: str) -> list[str]:
        """Return the value of each flag with this name, without quotes."""
        pairs = (flag.partition("=") for flag in self.flags)
        return [re.sub("[\"']", "", value) for key, _, value in pairs if key == f"--{name}"]

    def list_mounts(self) -> list[dict[str, str]]:
        """Return the options of each `--mount`, with `type` first."""
        mounts = ((option.partition("=") for option in text.split(",")) for text in self.read_flags("mount"))
        return [{"type": "bind"} | {key.lower(): value for key, _, value in options} for options in mounts]

    def list_words(self) -> list[str]:
        """Return the arguments, which may be written as a JSON list."""
        with suppress(ValueError, RecursionError):
            if isinstance(words := json.loads(self.rest), list):
                return [str(word) for word in words]
        return WORD.findall(self.rest)

    def format_lines(self) -> list[str]:
        """Return it as one line and its here-documents. Empty lines follow, so that later instructions keep their lines."""
        lines = [" ".join((self.keyword, *self.flags, self.rest)), *self.here_documents]
        return lines + [""] * (len(self.lines) - len(lines))


def split_instructions(text: str) -> Iterator[Instruction]:
    """`text` has LF as its line ends."""
    lines = text.split("\n")
    continuation = re.compile(rf"{re.escape(_find_escape(lines))}[ \t]*$")
    position = 0
    while position < len(lines):
        start = position
        joined = ""
        is_continued = True
        while is_continued and position < len(lines):
            line = lines[position]
            position += 1
            if line.lstrip()[:1] in ("", "#"):
                is_continued = position > start + 1
            else:
                joined += continuation.sub("", line)
                is_continued = bool(continuation.search(line))
        if not joined.strip():
            continue
        keyword, flags, rest = split_flags(joined)
        body = position
        if keyword in ("RUN", "COPY", "ADD", "ONBUILD") and not rest.startswith('["'):
            position = _skip_here_documents(rest, lines, position)
        yield Instruction(keyword, flags, rest, start + 1, tuple(lines[start:position]), tuple(lines[body:position]))


def split_flags(text: str) -> tuple[str, tuple[str, ...], str]:
    """Return the keyword, the flags and the rest of an instruction."""
    words = WORD.finditer(text)
    keyword = next(words)[0].upper()
    flags: list[str] = []
    for word in words:
        if not word[0].startswith("--"):
            return keyword, tuple(flags), text[word.start() :].rstrip()
        flags.append(word[0])
    return keyword, tuple(flags), ""


def _find_escape(lines: list[str]) -> str:
    for line in lines:
        if not (directive := DIRECTIVE.fullmatch(line)):
            break
        if directive[1].lower() == "escape":
            return directive[2]
    return "\\"


def _skip_here_documents(arguments: str, lines: list[str], position: int) -> int:
    """Return the position after the here-documents that the arguments open. Without an end, `<<` is a shift."""
    for word in WORD.findall(re.sub(r"(<<-?)[ \t]+", r"\1", arguments)):
        if opening := HERE_DOCUMENT.fullmatch(word):
            candidates = (line.lstrip("\t") if opening[1] else line for line in lines[position:])
            position += next((count for count, line in enumerate(candidates, 1) if line == opening[2]), 0)
    return position


def expand_word(word: str, variables: Mapping[str, str]) -> str:
    """Return the word without quotes, and with its variables filled in. Unset ones are empty."""

    def expand(match: re.Match[str]) -> str:
        if match["quoted"] is not None:
            return expand_word(match["quoted"].replace("'", "\\'"), variables)
        name = match["plain"] or match["name"]
        if name is None:
            return match["escaped"] or match["literal"]
        return _apply_operator(variables.get(name), match["operator"] or "", expand_word(match["operand"] or "", variables))

    return EXPANSION.sub(expand, word)


def _apply_operator(value: str | None, operator: str, operand: str) -> str:
    is_set = bool(value) if operator.startswith(":") else value is not None
    text = value or ""
    if operator.endswith("-"):
        return text if is_set else operand
    if operator.endswith("+"):
        return operand if is_set else ""
    lengths = range(len(text), -1, -1) if len(operator) == 2 else range(len(text) + 1)
    if operator.startswith("#"):
        return next((text[length:] for length in lengths if fnmatchcase(text[:length], operand)), text)
    if operator.startswith("%"):
        cuts = (len(text) - length for length in lengths)
        return next((text[:cut] for cut in cuts if fnmatchcase(text[cut:], operand)), text)
    return text
