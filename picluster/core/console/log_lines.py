"""Lines of a program's log as plain text.

Without `--all`, journalctl shows a line with a carriage return as `[65B blob data]`. With it, all control characters arrive.
"""

from __future__ import annotations

import re

TERMINAL_CODES = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")
RETURNS = re.compile(r" *\r[\r ]*")
CONTROLS = re.compile(r"[\x00-\x08\x0a-\x1f\x7f-\x9f]")


def plain_line(line: str) -> str:
    """Without colours. What a terminal would overwrite stays, since the line begins with the journal's time."""
    text = RETURNS.sub(" ", TERMINAL_CODES.sub("", line).rstrip("\r"))
    return CONTROLS.sub(lambda found: f"\\x{ord(found[0]):02x}", text)
