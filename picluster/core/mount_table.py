"""Parses the kernel's table of mounts (man 5 proc_pid_mountinfo)."""

from __future__ import annotations

import re
from typing import NamedTuple

OWN_MOUNTS = "/proc/self/mountinfo"


class MountEntry(NamedTuple):
    device: str
    """The device number, as `major:minor`."""
    root: str
    """The directory of the file system that it shows."""
    point: str
    kind: str
    source: str
    options: list[str]
    """Those of the file system. A single mount of it may be read-only although these have `rw`."""


def parse_mounts(table: str, point: str | None = None) -> list[MountEntry]:
    """Return all mounts, or only those at `point`. A later one covers an earlier one at the same point."""
    lines = (line for line in table.split("\n") if line)
    return [parse_mount(line) for line in lines if point is None or unescape_path(line.split(" ", 5)[4]) == point]


def parse_mount(line: str) -> MountEntry:
    mount, _, file_system = line.partition(" - ")
    device, root, point = mount.split(" ")[2:5]
    kind, source, options = file_system.split(" ", 2)
    return MountEntry(device, unescape_path(root), unescape_path(point), kind, unescape_path(source), options.split(","))


def unescape_path(field: str) -> str:
    """Decode the octal escapes by which the kernel's tables and fstab write spaces and other characters in a path."""
    return re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field) if "\\" in field else field
