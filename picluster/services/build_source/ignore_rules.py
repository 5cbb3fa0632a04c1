"""The patterns of `.dockerignore` (docs.docker.com/build/concepts/context/#dockerignore-files).

Unlike in `.gitignore`, a pattern starts at the context's top, and `!` can bring back a file in an ignored folder.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

from picluster.core.model.text_encoding import decode
from picluster.errors import InventoryError, Mistake

TOKEN = re.compile(r"(?P<folders>\*\*/?)|(?P<set>\[\^?(?:[^\]\\]|\\.)+\])|\\(?P<escaped>.)|(?P<other>.)", re.DOTALL)
WILDCARD = re.compile(r"[*?\[\\]")
UNDECODED = re.compile("[\ufeff\udc80-\udcff]")
"""A byte order mark within the text, or a byte that is not UTF-8."""
ENDS_IN_ASCII = re.compile(rb"[ -~]{2}\r?\n\Z")
"""UTF-16 would read such a line as Chinese."""


class PathPattern:
    """A pattern for paths in a context. It matches everything in a folder that it matches."""

    def __init__(self, text: str) -> None:
        """Raises ValueError for an empty text, an unclosed bracket, a wrong range, or a backslash at the end."""
        if not text:
            raise ValueError("it is empty")
        self.text = posixpath.normpath(text).lstrip("/") or "."
        self._fixed_start = WILDCARD.split(self.text)[0]
        self._has_wildcard = self._fixed_start != self.text
        is_suffix = self.text.startswith("**") and self.text[2:3] != "/" and not WILDCARD.search(self.text[2:])
        # Docker lets `**.log` match `a/b.log`, although `**` stands for whole folders anywhere else.
        expression = f".*{re.escape(self.text[2:])}" if is_suffix else "".join(map(_translate, TOKEN.finditer(self.text)))
        try:
            self.match = re.compile(rf"{expression}(?:/|\Z)", re.DOTALL).match
        except re.error as error:
            raise ValueError(error.msg) from None

    def may_match_below(self, folder: str) -> bool:
        inside = f"{folder}/"
        if self._fixed_start.startswith(inside):
            return True
        is_deep_enough = "**" in self.text or "[" in self.text or self.text.count("/") > folder.count("/")
        return self._has_wildcard and is_deep_enough and inside.startswith(self._fixed_start)


def _translate(token: re.Match[str]) -> str:
    if token["folders"]:
        return ".*" if token.end() == len(token.string) else "(?:.*/)?"
    if token["set"]:
        members = re.findall(r"\\(.)|(.)", token["set"][1:-1], re.DOTALL)
        return f"[{''.join(plain if plain in ('^', '-') else re.escape(escaped or plain) for escaped, plain in members)}]"
    if token["other"] in ("[", "\\"):
        raise ValueError(f"its {token['other']} is incomplete")
    return {"*": "[^/]*", "?": "[^/]"}.get(token["other"]) or re.escape(token["escaped"] or token["other"])


class IgnoreRules:
    """Patterns, each with whether it ignores. The last one that matches a path decides."""

    def __init__(self, rules: Iterable[tuple[PathPattern, bool]] = ()) -> None:
        self._last_first = list(rules)[::-1]

    def is_ignored(self, path: str) -> bool:
        return next((ignores for pattern, ignores in self._last_first if pattern.match(path)), False)

    def may_keep_below(self, folder: str) -> bool:
        """Return whether an exception may apply to something in this ignored folder."""
        for pattern, ignores in self._last_first:
            if ignores and pattern.match(folder):
                break
            if not ignores and pattern.may_match_below(folder):
                return True
        return False


def parse_ignore_file(content: bytes, source: str) -> IgnoreRules:
    """Raises InventoryError for a pattern that Docker refuses too, and for a file that is not one text.

    Such a file results from appending a line in another encoding, as `>>` does in Windows PowerShell. That line would match
    nothing, and the file that it names would be sent.
    """
    document = decode(content, source, lenient=True)
    lines = re.split(r"\r\n?|\n", document.text)
    if not document.encoding.startswith("utf-8") and ENDS_IN_ASCII.search(content[-4:]):
        lines[-1] += "\0"
    rules = []
    for number, line in enumerate(lines, 1):
        written = line.strip()
        if "\0" in line or (not line.startswith("#") and UNDECODED.search(line)):
            problem = "this line is not in the encoding of the rest of the file, or not in UTF-8"
            raise InventoryError([Mistake(source, number, "", problem, "Type it again, and save the file as UTF-8")])
        if line.startswith("#") or not written:
            continue
        try:
            rules.append((PathPattern(written.removeprefix("!").strip()), not written.startswith("!")))
        except ValueError as error:
            fix = "Correct it, with / between folders"
            raise InventoryError([Mistake(source, number, "", f"this is not a valid pattern: {error}", fix)]) from None
    return IgnoreRules(rules)
