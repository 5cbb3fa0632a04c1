"""The format of stored files, which they name where it is not the first: `format = 2` in TOML, `"format": 2` in JSON.

All files share one series of numbers. So far only the inventory has format 2. A program leaves a file of a later format as
it is, and says who can read it. docs/reference/compatibility.md lists all stored files.
"""

from __future__ import annotations

from picluster import __version__

FORMAT = 2


def describe_newer_format(content: object) -> str:
    """Say that a stored file's format is too new for this release. Return "" if the file may be used."""
    number = content.get("format") if isinstance(content, dict) else None
    if type(number) is not int or number <= FORMAT:
        return ""
    return f"it uses format {number}, but picluster {__version__} only reads formats up to {FORMAT}"
