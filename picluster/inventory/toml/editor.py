"""Edits single values in a TOML text that a user wrote by hand: everything else stays the same, byte for byte.

A value is replaced in place. A new key or section is added below similar ones, with their indentation. A removed one takes
its own lines with it, and the comments between and after them. A TOML writer would change quotes, order or blank lines. This
module does not check the result's meaning: `editing` parses it again.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping

from picluster.inventory.toml.positions import KeyPath, Statement, find_item_spans, scan_statements
from picluster.inventory.toml.syntax import BYTE_ORDER_MARK

Setting = str | int

COMMA_AFTER = re.compile(r"[ \t]*,[ \t]*")
COMMA_BEFORE = re.compile(r"[ \t]*,[ \t]*$")
END_OF_LINE = re.compile(r"[ \t]*,?[ \t]*(?:#[^\n]*)?\r?$", re.MULTILINE)
"""Matches after the last item of a line."""


def format_toml_value(value: Setting) -> str:
    """Return a string or number as a TOML value. TOML accepts the escapes of JSON."""
    return json.dumps(value) if isinstance(value, str) else str(value)


def format_toml_key(path: KeyPath) -> str:
    """Return a path as a dotted TOML key, with quotes where needed. Unlike in messages, it is never shortened."""
    return ".".join(part if re.fullmatch(r"[A-Za-z0-9_-]+", part) else json.dumps(part) for part in path)


class TomlEditor:
    """A text that is being edited. Lines keep their line ends, including `\\r`."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._line_end = "\r\n" if "\r\n" in text else "\n"

    @property
    def statements(self) -> list[Statement]:
        """The headers and keys of the present text. Their offsets count a byte order mark."""
        return scan_statements(
            self.text.replace(BYTE_ORDER_MARK, " ", 1) if self.text.startswith(BYTE_ORDER_MARK) else self.text
        )

    # ── single values ───────────────────────────────────────────────────────────────────────────────────────────────

    def set(self, path: KeyPath, value: str, below: KeyPath = ()) -> None:
        """Set a key to a value, which is given as TOML text.

        A new key is added below the last key of its section, or below its header. A new section is added below the section
        `below`, or at the end.
        """
        existing = self._find_key(path)
        section = path[:-1]
        key = path[-1]
        if existing is not None:
            self._replace(existing.value, existing.end, value)
            return
        siblings = [
            statement for statement in self.statements if statement.header is not None and statement.path[:-1] == section
        ]
        above = siblings[-1] if siblings else self._find_header(section)
        if above is None:
            self._add_section(section, [f"{format_toml_key((key,))} = {value}"], below)
            return
        line_start = self._find_line_start(above.begin)
        indent = self.text[line_start : above.begin].replace(BYTE_ORDER_MARK, "")
        # `failover.lease_ms = 150` is a key of its section that is written without the header.
        dotted_key = format_toml_key((key,) if above.header is None else (*section[len(above.header) :], key))
        self._insert_lines(self._find_next_line(above.end), [f"{indent}{dotted_key} = {value}"])

    def _find_header(self, path: KeyPath) -> Statement | None:
        return next(
            (statement for statement in self.statements if statement.path == path and statement.header is None), None
        )

    def _find_key(self, path: KeyPath) -> Statement | None:
        return next(
            (statement for statement in self.statements if statement.path == path and statement.header is not None), None
        )

    # ── lists and inline tables ─────────────────────────────────────────────────────────────────────────────────────

    def add_item(self, path: KeyPath, item: str) -> None:
        """Append an item, given as TOML text, to the list or inline table at a key. Do nothing if the key is missing."""
        statement = self._find_key(path)
        if statement is None:
            return
        item_spans = find_item_spans(self.text, statement.value, statement.end)
        if not item_spans:
            blank = " " if self.text[statement.value] == "{" else ""
            self._replace(statement.value + 1, statement.value + 1, f"{blank}{item}{blank}")
            return
        begin, end = item_spans[-1]
        if not self._is_alone_on_line(statement, begin, end):
            self._replace(end, end, f", {item}")
            return
        if not COMMA_AFTER.match(self.text, end):
            self._replace(end, end, ",")
        indent = self.text[self._find_line_start(begin) : begin]
        self._insert_lines(self._find_next_line(end), [f"{indent}{item},"])

    def remove_item(self, path: KeyPath, name: str) -> None:
        """Remove a text from a list, or a key from an inline table. An item on its own line is removed with its comment."""
        statement = self._find_key(path)
        if statement is None:
            return
        for begin, end in find_item_spans(self.text, statement.value, statement.end):
            if _parse_item_name(self.text[begin:end]) == name:
                self._remove_item_at(statement, begin, end)
                return

    def _remove_item_at(self, statement: Statement, begin: int, end: int) -> None:
        """Delete the item between these offsets with one comma beside it, or its whole line if it stands alone."""
        if self._is_alone_on_line(statement, begin, end):
            self._replace(self._find_line_start(begin), self._find_next_line(end), "")
            return
        comma_after = COMMA_AFTER.match(self.text, end)
        comma_before = COMMA_BEFORE.search(self.text[:begin])
        if comma_after:
            end = comma_after.end()
        elif comma_before:
            begin = comma_before.start()
        self._replace(begin, end, "")

    def _is_alone_on_line(self, statement: Statement, begin: int, end: int) -> bool:
        """Return whether the item between these offsets has a line of its own within the statement's value."""
        line_start = self._find_line_start(begin)
        return (
            line_start > statement.value
            and not self.text[line_start:begin].strip()
            and END_OF_LINE.match(self.text, end) is not None
        )

    # ── whole sections ──────────────────────────────────────────────────────────────────────────────────────────────

    def add_table(self, path: KeyPath, settings: Mapping[str, Setting]) -> None:
        """Add a section such as `[nodes.pi4]` below the last similar one, or an inline table if its parent is one."""
        pairs = [f"{key} = {format_toml_value(value)}" for key, value in settings.items()]
        if self._find_key(path[:-1]) is not None:
            inline_table = f"{{ {', '.join(pairs)} }}" if pairs else "{}"
            self.add_item(path[:-1], f"{format_toml_key(path[-1:])} = {inline_table}")
        else:
            self._add_section(path, pairs, path[:-1])

    def remove_path(self, path: KeyPath) -> None:
        """Remove a key, or a section with all its keys, in whatever notation they are written."""
        self.remove_item(path[:-1], path[-1])
        while True:
            all_statements = self.statements
            first = next(
                (index for index, statement in enumerate(all_statements) if statement.path[: len(path)] == path), None
            )
            if first is None:
                return
            last = first
            if all_statements[first].header is None:
                while last + 1 < len(all_statements) and all_statements[last + 1].header is not None:
                    last += 1
            self._remove_lines(all_statements[first].begin, all_statements[last].end)

    def _remove_lines(self, begin: int, end: int) -> None:
        """Remove the whole lines between two offsets. If two blank lines would meet, one of them is removed too. The lines
        that contain `begin` and `end` are included."""
        cut_begin = self._find_line_start(begin)
        cut_end = self._find_next_line(end)
        above = self.text[:cut_begin].splitlines()[-1:]
        below = self.text[cut_end:].splitlines()[:1]
        if not "".join(above).strip() and below and not below[0].strip():
            cut_end = self._find_next_line(cut_end)
        elif above and not above[0].strip() and not below:
            cut_begin = self._find_line_start(cut_begin - 1)
        self._replace(cut_begin, cut_end, "")

    def _add_section(self, path: KeyPath, lines: list[str], below: KeyPath) -> None:
        """Insert a section with these lines below the last section whose path begins with `below`, or else at the end.

        A blank line precedes it, unless the similar sections have none.
        """
        related = [statement for statement in self.statements if below and statement.path[: len(below)] == below]
        section = [f"[{format_toml_key(path)}]", *lines]
        if not related or all(statement.header == () for statement in related):
            self._insert_lines(len(self.text), ["", *section])
            return
        headers = [statement for statement in related if statement.header is None and len(statement.path) == len(path) > 1]
        is_compact = len(headers) > 1 and self._lacks_blank_line_above(headers[-1])
        self._insert_lines(self._find_paragraph_end(related[-1].end), section if is_compact else ["", *section])

    def _lacks_blank_line_above(self, header: Statement) -> bool:
        """Return whether a header, with its comments, follows other text without a blank line."""
        lines = self.text[: self._find_line_start(header.begin)].splitlines()
        while lines and lines[-1].lstrip().startswith("#"):
            lines.pop()
        return bool(lines) and bool(lines[-1].strip())

    # ── lines ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def _find_line_start(self, offset: int) -> int:
        return self.text.rfind("\n", 0, offset) + 1

    def _find_next_line(self, offset: int) -> int:
        """Return the offset at which the next line begins, or the end of the text."""
        end = self.text.find("\n", offset)
        return len(self.text) if end < 0 else end + 1

    def _find_paragraph_end(self, offset: int) -> int:
        """Return the offset of the next line, past any comments that belong to the text above.

        Comments belong to it if a blank line or the end of the text follows them.
        """
        begin = self._find_next_line(offset)
        end = begin
        while self.text[end : self._find_next_line(end)].lstrip(" \t").startswith("#"):
            end = self._find_next_line(end)
        return begin if self.text[end : self._find_next_line(end)].strip() else end

    def _insert_lines(self, offset: int, lines: list[str]) -> None:
        """Insert lines at an offset, after a line end if the text before it lacks one."""
        needs_line_end = offset > 0 and self.text[offset - 1] != "\n"
        self._replace(offset, offset, self._line_end * needs_line_end + "".join(f"{line}{self._line_end}" for line in lines))

    def _replace(self, begin: int, end: int, new_text: str) -> None:
        self.text = self.text[:begin] + new_text + self.text[end:]


def _parse_item_name(item: str) -> object:
    """Return the value of a list's item, or the key of an inline table's item, or None if the text is neither."""
    for document in (f"item = {item}", item):
        try:
            table = tomllib.loads(document)
        except tomllib.TOMLDecodeError:
            continue
        return table["item"] if document != item else next(iter(table))
    return None
