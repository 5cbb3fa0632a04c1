"""Parses TOML, and describes a syntax error with its line and a helpful sentence.

Two sections of one name are a syntax error in TOML. That happens when a node is copied and not renamed, so it has its own
message.

Python 3.15 reads TOML 1.1. Nodes get the same text and read it with their own Python, so only TOML 1.0 is accepted.
"""

from __future__ import annotations

import re
import tomllib
import unicodedata
from typing import Any

from picluster.core.model.file_format import describe_newer_format
from picluster.errors import InventoryError, Mistake
from picluster.inventory.toml.positions import KeyLines, Statement

BYTE_ORDER_MARK = "\ufeff"
ERROR_POSITION = re.compile(r" \(at (?:line (\d+), column (\d+)|end of document)\)$")
"""The end of `tomllib`'s messages, since Python 3.11."""
TYPOGRAPHIC_QUOTES = re.compile("[\u2018-\u201f\u2032\u2033\u00ab\u00bb]")
"""Characters that word processors, phones and web pages put in place of " and '."""
TOKEN = re.compile(
    r"""(?P<escaping>"{3}(?:\\.?|[^\\])*?(?:"{3,5}|\Z)|"(?:\\.?|[^\\"\n])*"?)"""
    r"|'{3}.*?(?:'{3,5}|\Z)|'[^'\n]*'?|#[^\n]*|,[ \t]*}|[][{}\n]",
    re.DOTALL,
)
"""Strings, comments, brackets and line ends. A string that is never closed matches too, so that the text is read once."""
ESCAPE = re.compile(r"\\.", re.DOTALL)
MOST_KEY_PARTS = 100
NEWER_HELP = "Use the picluster version that wrote it, or newer; on nodes, `picluster upgrade` installs it"
SYNTAX_HELP = (
    'Put text in double quotes and lists in [ ]. Start a section with a line such as [nodes.pi1], and a comment with "#"'
)


def normalize_toml_text(text: str) -> str:
    return text.removeprefix(BYTE_ORDER_MARK).replace("\r\n", "\n")


def parse_toml(text: str, source: str) -> dict[str, Any]:
    """Parse a normalized TOML text, and return its tables without the number of its format.

    Raises InventoryError if the text is not valid TOML 1.0, or has a later format than this program knows.
    """
    if long_key := _find_long_key(text, source):
        raise InventoryError([long_key])
    try:
        tables = tomllib.loads(text)
    except RecursionError:
        mistake = Mistake(
            source, None, "", "lists or tables are nested too deeply", "An inventory needs no more than three levels"
        )
    except ValueError as error:
        mistake = _explain_syntax_error(str(error), text, source)
    else:
        if format_problem := describe_newer_format(tables):
            mistake = Mistake(source, None, "", format_problem, NEWER_HELP)
        elif newer_syntax := _find_toml_1_1_syntax(text, source):
            mistake = newer_syntax
        else:
            return {key: value for key, value in tables.items() if key != "format" or type(value) is not int}
    raise InventoryError([mistake])


def _find_long_key(text: str, source: str) -> Mistake | None:
    """`tomllib` needs time and memory that grow with the square of a dotted key's length."""
    if all(line.count(".") < MOST_KEY_PARTS for line in text.split("\n")):
        return None
    bare_text = TOKEN.sub(lambda token: "," * (token[0][0] in ",[]{}") + "\n" * token[0].count("\n"), text)
    for number, line in enumerate(bare_text.split("\n"), 1):
        if any(piece.count(".") >= MOST_KEY_PARTS for piece in re.split("[=,]", line)):
            return Mistake(source, number, "", f"this key has more than {MOST_KEY_PARTS} parts", "Delete or correct it")
    return None


def _explain_syntax_error(message: str, text: str, source: str) -> Mistake:
    """Turn an error message of `tomllib` into a mistake with its line, its likely cause and a fix."""
    position = ERROR_POSITION.search(message)
    if position is None:  # the only error without a place: int() refuses numbers with thousands of digits
        return Mistake(source, None, "", "not valid TOML: a number has thousands of digits", "Look for a repeated digit")
    line = int(position[1]) if position[1] else text.rstrip("\n").count("\n") + 1
    repetition = KeyLines(text).find_duplicate_key(line)
    if repetition:
        return _explain_duplicate(*repetition, source)
    line_text = text.split("\n")[line - 1]
    if lookalike := _find_lookalike_character(line_text, int(position[2]) if position[2] else 0):
        return Mistake(source, line, "", *lookalike)
    if (newer_syntax := _find_toml_1_1_syntax(text, source)) and (newer_syntax.line or 0) <= line:
        return newer_syntax
    reason = message[: position.start()]
    return Mistake(source, line, "", f"not valid TOML: {reason[:1].lower()}{reason[1:]}", SYNTAX_HELP)


def _find_lookalike_character(line: str, column: int) -> tuple[str, str] | None:
    """Return (problem, fix) if the line has a curly quote, or an unusual blank at the column; otherwise None."""
    if quote := TYPOGRAPHIC_QUOTES.search(line):
        return (
            f'a curly quote, {quote[0]}, is used where TOML needs a straight one, "',
            "Retype the quotes in a plain text editor",
        )
    character = line[column - 1 : column] if column else ""
    if character and not character.isascii() and (character.isspace() or unicodedata.category(character) == "Cf"):
        name = unicodedata.name(character, "unknown character").lower()
        return (
            f"column {column} has a {name}, which is not a plain space",
            "Replace it with a plain space",
        )
    return None


def _find_toml_1_1_syntax(text: str, source: str) -> Mistake | None:
    """Return a mistake for the first construct that only TOML 1.1 allows, or None.

    Times without seconds need no check, since no key takes a time.
    """
    open_brackets: list[str] = []
    for token in TOKEN.finditer(text):
        problem = ""
        fix = ""
        if token[0] in ("[", "{"):
            open_brackets.append(token[0])
        elif token[0] in ("]", "}"):
            del open_brackets[-1:]
        elif token[0] == "\n" and open_brackets[-1:] == ["{"]:
            problem = "an inline table { } must be on one line"
            fix = "Put it on one line, or use a section [{}] with a line for each key"
        elif token[0].startswith(","):
            problem = "an inline table { } must not end with a comma"
            fix = "Delete the last comma"
        elif escapes := [escape for escape in ESCAPE.findall(token["escaping"] or "") if escape[1] in "ex"]:
            problem = f"{escapes[0]} is not allowed in double quotes"
            fix = r"Use \\ for a backslash, or \u001b for that character"
        if problem:
            preceding = [statement for statement in KeyLines(text).statements if statement.begin <= token.start()]
            key = ".".join(preceding[-1].path) if preceding else ""
            return Mistake(source, preceding[-1].line if preceding else 1, key, problem, fix.format(key))
    return None


def _explain_duplicate(first: Statement, duplicate: Statement, source: str) -> Mistake:
    """Return the mistake for a key or section that is defined a second time. `source` names the file in error messages."""
    key = ".".join(duplicate.path)
    problem = f"is already defined on line {first.line}"
    is_named_section = duplicate.path[:1] in (("nodes",), ("addresses",)) and len(duplicate.path) == 2
    fix = "Names must be unique: rename one of the two, or delete it" if is_named_section else "Merge the two definitions"
    return Mistake(source, duplicate.line, key, problem, fix)
