"""Finds the line of each key in a TOML text, for messages. `tomllib` does not tell it.


The scanner reads the text once and splits it into statements, as the TOML 1.0 grammar does: headers `[a.b]` and pairs
`key = value`. It only finds where keys and values end; `tomllib` decodes quoted keys. Keys inside an inline table or a list
have the line of their statement.

`tomllib` checks the text first. In a text that is not valid, everything before the error is right, and the scanner still
ends.
"""

from __future__ import annotations

import tomllib

from picluster.core.frozen import frozen_dataclass

KeyPath = tuple[str, ...]

QUOTES = "\"'"
OPENING = "[{"
CLOSING = "]}"


@frozen_dataclass
class Statement:
    """A header or a key in the text, with the line on which it starts, counted from 1."""

    path: KeyPath
    line: int
    header: KeyPath | None = None
    """The header above the key, empty at the top; None: the statement is a header itself."""
    begin: int = 0
    """Offset in the text where the statement begins."""
    value: int = 0
    """Offset where the value begins."""
    end: int = 0
    """Offset where the value ends, before blanks and a comment."""


class KeyLines:
    """An index from the keys of a TOML text to their line numbers."""

    def __init__(self, text: str) -> None:
        self.statements = scan_statements(text)
        self._lines: dict[KeyPath, int] = {}
        for statement in self.statements:
            for length in range(1, len(statement.path) + 1):
                self._lines.setdefault(statement.path[:length], statement.line)

    def line_of(self, path: KeyPath) -> int | None:
        """Return the line number of a key, or of the nearest section around it, or None if neither is in the text."""
        for length in range(len(path), 0, -1):
            if path[:length] in self._lines:
                return self._lines[path[:length]]
        return None

    def find_duplicate_key(self, line: int) -> tuple[Statement, Statement] | None:
        """Return (first definition, repetition) if the statement at this line repeats an earlier key, or else None."""
        preceding = [statement for statement in self.statements if statement.line <= line]
        if not preceding:
            return None
        first = next(statement for statement in preceding if statement.path == preceding[-1].path)
        return None if first is preceding[-1] else (first, preceding[-1])


def scan_statements(text: str) -> list[Statement]:
    """Return all headers and keys of a TOML text with their positions, in order."""
    return _Scanner(text).scan()


def find_item_spans(text: str, begin: int, end: int) -> list[tuple[int, int]]:
    """Return the (begin, end) offsets of each item of a list or an inline table.

    `begin` is the offset of the opening bracket, and `end` the one after the closing bracket.
    """
    return _Scanner(text).scan_items(begin, end)


class _Scanner:
    """A cursor that moves through a TOML text, and finds where its keys and values end."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.position = 0
        self.header: KeyPath = ()
        self.scanned_statements: list[Statement] = []
        self.line = 1
        self._counted_until = 0

    def scan(self) -> list[Statement]:
        """Return all headers and keys of the text, stopping at the first line that has no valid key."""
        while self._skip_to_statement():
            begin = self.position
            is_header = self.text[begin] == "["
            if is_header:
                self._skip_all("[")
            self._update_line_number()
            key = self._read_key_until("]" if is_header else "=")
            if key is None:
                break
            if is_header:
                self.header = key
                self._skip_all("]")
            else:
                self.position += 1
            self._skip_blanks()
            path = key if is_header else self.header + key
            header = None if is_header else self.header
            value_offset = self.position
            self.scanned_statements.append(
                Statement(path, self.line, header, begin, value_offset, self._skip_value(value_offset))
            )
        return self.scanned_statements

    def scan_items(self, begin: int, end: int) -> list[tuple[int, int]]:
        """Return the (begin, end) offsets of the items of the list or inline table between these offsets."""
        spans: list[tuple[int, int]] = []
        is_in_item = False
        depth = 0
        self.position = begin + 1
        while self.position < end - 1:
            character = self.text[self.position]
            if character == "#":
                self._skip_comment()
            elif character.isspace():
                self.position += 1
            elif character == "," and not depth:
                is_in_item = False
                self.position += 1
            else:
                item_begin = spans.pop()[0] if is_in_item else self.position
                is_in_item = True
                if character in QUOTES:
                    self._skip_string()
                else:
                    depth += (character in OPENING) - (character in CLOSING)
                    self.position += 1
                spans.append((item_begin, self.position))
        return spans

    def _skip_to_statement(self) -> bool:
        """Skip blanks and comments, and return whether any text follows."""
        while self.position < len(self.text):
            if self.text[self.position] == "#":
                self._skip_comment()
            elif self.text[self.position].isspace():
                self.position += 1
            else:
                return True
        return False

    def _update_line_number(self) -> None:
        self.line += self.text.count("\n", self._counted_until, self.position)
        self._counted_until = self.position

    def _read_key_until(self, end: str) -> KeyPath | None:
        """Advance to the character `end`, and return the key before it, or None if the line has no valid key."""
        start = self.position
        while self.position < len(self.text) and self.text[self.position] not in (end, "\n"):
            if self.text[self.position] in QUOTES:
                self._skip_string()
            else:
                self.position += 1
        if self.position == len(self.text) or self.text[self.position] != end:
            return None
        return parse_dotted_key(self.text[start : self.position].strip())

    def _skip_all(self, character: str) -> None:
        while self.text.startswith(character, self.position):
            self.position += 1

    def _skip_blanks(self) -> None:
        while self.text.startswith((" ", "\t"), self.position):
            self.position += 1

    def _skip_comment(self) -> None:
        end = self.text.find("\n", self.position)
        self.position = len(self.text) if end < 0 else end

    def _skip_value(self, begin: int) -> int:
        """Skip to the end of the line where all brackets and strings are closed; returns the offset where the value ends.
        That is before trailing blanks and comments. `begin`, where the value starts, is returned if it is empty."""
        depth = 0
        end = begin
        while self.position < len(self.text):
            character = self.text[self.position]
            if character in QUOTES:
                self._skip_string()
                end = self.position
                continue
            if character == "#":
                self._skip_comment()
                continue
            if character == "\n" and depth <= 0:
                break
            depth += (character in OPENING) - (character in CLOSING)
            self.position += 1
            end = end if character.isspace() else self.position
        return end

    def _skip_string(self) -> None:
        """Skip a string of any of the four kinds. Only those in double quotes have escapes."""
        quote = self.text[self.position]
        is_multiline = self.text.startswith(quote * 3, self.position)
        delimiter = quote * 3 if is_multiline else quote
        self.position += len(delimiter)
        while self.position < len(self.text) and not self.text.startswith(delimiter, self.position):
            if self.text[self.position] == "\n" and not is_multiline:
                return
            self.position += 2 if self.text[self.position] == "\\" and quote == '"' else 1
        self.position = min(self.position + len(delimiter), len(self.text))
        if is_multiline:  # the string may end with up to two quotes before the closing three
            self._skip_all(quote)


def parse_dotted_key(key: str) -> KeyPath | None:
    """Split a dotted TOML key into its unquoted parts. Return None if it has quotes and is not valid; a key without quotes
    is not checked."""
    if not any(quote in key for quote in QUOTES):
        return tuple(part.strip() for part in key.split("."))
    try:
        table: object = tomllib.loads(f"{key} = 0")
    except ValueError:
        return None
    path: list[str] = []
    while isinstance(table, dict):
        if len(table) != 1:
            return None  # a comment hid the rest
        [(part, table)] = table.items()
        path.append(part)
    return tuple(path)
