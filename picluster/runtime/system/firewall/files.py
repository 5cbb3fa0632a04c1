"""Reads and writes the firewall's files, which may hold any bytes after damage."""

from __future__ import annotations

import os

from picluster.core.system.small_files import read_small


def read_text(path: str) -> str:
    """Return "" for a file that does not exist. Raises OSError."""
    try:
        return read_small(path).decode(errors="surrogateescape")
    except FileNotFoundError:
        return ""


def read_note(path: str) -> str:
    """Return the text without its last line break, or "" if it cannot be read."""
    try:
        return read_text(path).rstrip("\n")
    except OSError:
        return ""


def write_text(path: str, text: str) -> None:
    with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o644)) as file:
        file.write(text.encode(errors="surrogateescape"))


def list_folder(path: str) -> list[str]:
    """Return the sorted names, and none for a folder that does not exist."""
    try:
        return sorted(os.listdir(path))
    except FileNotFoundError:
        return []
