"""Splits a Dockerfile into instructions, and expands variables in their words (docs.docker.com/reference/dockerfile)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase

from picluster.core.frozen import frozen_dataclass, replace

DIRECTIVE = re.compile(r"\s*#\s*(syntax|escape|check)\s*=\s*(\S.*?)\s*", re.IGNORECASE)
WORD = re.compile(r"""(?:"(?:[^"\\]|\\.)*"|'[^']*'|\\.|\S)+""")
HERE_DOCUMENT = re.compile(r"""\d*<<(-?)["']?([^<"']+)["']?""")
EXPANSION = re.compile(
    r"""'(?P<literal>[^']*)' | "(?P<quoted>(?:[^"\\]|\\.)*)" | \\(?P<escaped>.) | \$(?P<plain>\w+)
    | \$\{(?P<name>\w+)(?:(?P<operator>:?[-+?]|\#\#?|%%?|//?)(?P<operand>(?:[^{}]|\{[^{}]*\})*))?\}""",
    re.VERBOSE | re.DOTALL,
)
KEPT_IN_QUOTES = re.compile(r"""\\["$\\]|['\\]""")
"""Between double quotes, a backslash escapes only three characters."""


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

    def read_list(self) -> list[str] | None:
        """Return the arguments if they are written as a JSON list."""
        with suppress(ValueError, RecursionError):
            if isinstance(words := json.loads(self.rest), list):
                return [str(word) for word in words]
        return None

    def list_words(self) -> list[str]:
        words = self.read_list()
        return WORD.findall(self.rest) if words is None else words

    def format(self) -> str:
        """Return it as one line and its here-documents."""
        return "\n".join((" ".join((self.keyword, *self.flags, self.rest)), *self.here_documents))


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


def expand_here_documents(instruction: Instruction, variables: Mapping[str, str]) -> Instruction:
    """Return a `COPY` or `ADD` whose here-documents have their variables filled in, and are marked as literal."""
    lines = list(instruction.here_documents)
    words = []
    documents = []
    for word in WORD.findall(instruction.rest):
        end = _skip_here_documents(word, lines, 0)
        text = "".join(f"{line}\n" for line in lines[: end - 1]) if end else ""
        if end and not word.endswith(("'", '"')):
            text = expand_word(re.sub(r"""(?s)\\.|['"]""", _escape_character, text), variables)
            words.append(HERE_DOCUMENT.sub(r"<<\1'\2'", word))
        else:
            words.append(word)
        documents += [text + lines[end - 1]] if end else []
        del lines[:end]
    return replace(instruction, rest=" ".join(words), here_documents=tuple(documents)) if documents else instruction


def read_assignments(text: str) -> list[tuple[str, str]]:
    """Return the names and values of an `ENV`, as they are written. Raises ValueError if one lacks its value."""
    words = WORD.findall(text)
    if len(words) > 1 and "=" not in words[0]:
        return [(words[0], text.removeprefix(words[0]).strip())]
    if not words or not all(word.find("=") > 0 for word in words):
        raise ValueError("ENV needs NAME=VALUE, with quotes around a value that has spaces")
    return [word.partition("=")[::2] for word in words]


def expand_word(word: str, variables: Mapping[str, str]) -> str:
    """Return the word without quotes, and with its variables filled in. Unset ones are empty.

    Raises ValueError if `${NAME?}` is unset.
    """

    def expand(match: re.Match[str]) -> str:
        if match["quoted"] is not None:
            return expand_word(KEPT_IN_QUOTES.sub(_escape_character, match["quoted"]), variables)
        name = match["plain"] or match["name"]
        if name is None:
            return match["escaped"] or match["literal"]
        operator = match["operator"] or ""
        operand = expand_word(match["operand"] or "", variables)
        if operator.endswith("?") and not _is_set(variables.get(name), operator):
            raise ValueError(f"{name} has no value{f' ({operand})' if operand else ''}")
        return _apply_operator(variables.get(name), operator, operand)

    return EXPANSION.sub(expand, word)


def _escape_character(match: re.Match[str]) -> str:
    """One that is escaped already stays so."""
    return match[0] if len(match[0]) == 2 else f"\\{match[0]}"


def _is_set(value: str | None, operator: str) -> bool:
    return bool(value) if operator.startswith(":") else value is not None


def _apply_operator(value: str | None, operator: str, operand: str) -> str:
    is_set = _is_set(value, operator)
    text = value or ""
    if operator.endswith("-"):
        return text if is_set else operand
    if operator.endswith("+"):
        return operand if is_set else ""
    if operator.startswith("/"):
        pattern, _, replacement = operand.partition("/")
        expression = re.escape(pattern).replace(r"\*", ".*").replace(r"\?", ".")
        return re.sub(expression, lambda _match: replacement, text, count=int(operator == "/"))
    lengths = range(len(text), -1, -1) if len(operator) == 2 else range(len(text) + 1)
    if operator.startswith("#"):
        return next((text[length:] for length in lengths if fnmatchcase(text[:length], operand)), text)
    if operator.startswith("%"):
        cuts = (len(text) - length for length in lengths)
        return next((text[:cut] for cut in cuts if fnmatchcase(text[cut:], operand)), text)
    return text
