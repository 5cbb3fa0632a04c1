"""Decides which files in the layer of a running container are data, and how they are reported."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import NamedTuple

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.readable_sizes import format_size
from picluster.services.layers.file_kinds import START_S, is_database, is_dispensable

LONGEST_START_S = 600.0
MOST_FOLDERS_SHOWN = 2
LONGEST_FOLDER = 40
LEAST_PAUSE_S = 100.0
"""The timer comes a little less often."""
PAUSE_FACTOR = 500
"""A layer with very many files is looked at less often, so that it takes 0.2 % of a core at most."""


class Start(NamedTuple):
    """When a container's start began and ended, in seconds since 1970."""

    began_s: float
    ended_s: float


def estimate_start(now_s: float, age_s: float, answering_s: float | None) -> Start | None:
    """Return the start of a container that is `age_s` old, or None if that is still going on.

    It has answered for `answering_s`, which is None if it does not, or if nobody tells. A slow Pi needs minutes for that.
    """
    began_s = now_s - age_s
    latest_s = began_s + LONGEST_START_S
    if answering_s is None:
        return Start(began_s, latest_s) if now_s > latest_s else None
    return Start(began_s, min(latest_s, max(began_s, now_s - answering_s) + START_S))


def is_data(path: str, modified_s: float, changed_s: float, start: Start) -> bool:
    """Return whether a file that is not empty would be missed after a takeover.

    `modified_s` is its time of modification, which a copy may keep, and `changed_s` that of its inode.
    """
    if is_dispensable(path):
        return False
    # A start writes a database too, but an empty one. An older one is the image's, and has only got another owner.
    return changed_s > start.ended_s or (is_database(path) and modified_s >= start.began_s - 1.0)


def build_reason(code: Code, sizes: Mapping[str, int]) -> Reason | None:
    """Return the reason that names the total and the largest folders of files, or None if there are none.

    Everybody on the network can read it, so it names no file.
    """
    groups: dict[str, list[str]] = {}
    for path in sizes:
        groups.setdefault("/".join(posixpath.dirname(path).split("/")[:3]), []).append(path)
    ordered = sorted(groups.values(), key=lambda paths: -sum(sizes[path] for path in paths))
    folders = [_make_printable(posixpath.commonpath(list(map(posixpath.dirname, paths)))) for paths in ordered]
    if rest := folders[MOST_FOLDERS_SHOWN:]:
        folders[MOST_FOLDERS_SHOWN:] = [f"{len(rest)} more"]
    return make_reason(code, format_size(sum(sizes.values())), ", ".join(folders)) if sizes else None


def _make_printable(folder: str) -> str:
    """Return the folder, or the nearest one above it whose path is short. A container chooses these names."""
    while len(folder) > LONGEST_FOLDER and folder.count("/") > 1:
        folder = posixpath.dirname(folder)
    return "".join(letter if letter.isprintable() else "?" for letter in folder[:LONGEST_FOLDER])
