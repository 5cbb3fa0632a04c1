"""Reads the files of secrets that users write, all by the same rules. No error quotes a file.

Encodings, line ends and empty lines never matter. A file with one password has nothing else, since a password may contain
any character. Files with several values may also have comments, and quotes around a value.
"""

from __future__ import annotations

import re

from picluster.core.model.text_encoding import decode
from picluster.errors import PiclusterError

LINE_END = re.compile(r"\r\n?|\n")
QUOTED = re.compile(r"""(?:"(.*?)"|'(.*?)'|[\u201c\u201e](.*?)[\u201c\u201d])(?:\s+#.*)?""")
"""Word processors, and TextEdit, turn quotes into typographic ones."""
COMMENT = re.compile(r"\s+#(?:\s.*)?$|\s\s+#.*")
"""A comment after a value. The end of a password such as `room #12` is none."""
VARIABLE = re.compile(r"(?:export\s+)?([A-Za-z_]\w*)\s*=([^\0]*)", re.ASCII)


def decode_password_file(content: bytes, source: str) -> str:
    """Return the password in a file's content, without line ends around it. Raises InventoryError for an unknown encoding.

    `source` names the file in errors.
    """
    return decode(content, source).text.strip("\r\n")


def list_significant_lines(text: str) -> list[tuple[int, str]]:
    """Return the number and stripped text of each line that is neither empty nor a comment."""
    lines = enumerate(map(str.strip, LINE_END.split(text)), 1)
    return [(number, line) for number, line in lines if line and not line.startswith("#")]


def unquote_secret_value(raw_value: str) -> str:
    """Remove the blanks and quotes around a value, and a comment after it."""
    if match := QUOTED.fullmatch(raw_value.strip()):
        return "".join(filter(None, match.groups()))
    return COMMENT.sub("", raw_value).strip()


def parse_secret_variables(content: bytes, source: str, example: str) -> dict[str, str]:
    """Parse a file's lines of `NAME=value`. Raises PiclusterError, which shows `example`, for a malformed line.

    `source` names the file in errors.
    """
    variables = {}
    for number, line in list_significant_lines(decode(content, source).text):
        if not (match := VARIABLE.fullmatch(line)):
            raise PiclusterError(f"line {number} of {source} is not NAME=value. Example: {example}")
        variables[match[1]] = unquote_secret_value(match[2])
    return variables
