"""The limits of a seed's archive, and the folders that are no seeds."""

from __future__ import annotations

import stat
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.measures import MEGABYTE

# A folder above these limits is streamed. Each version of an app has its seeds, also in the record of its update.
MOST_FILES = 2_000
MOST_BYTES = 8 * MEGABYTE
MOST_PACKED_BYTES = 2 * MEGABYTE
NOT_BROUGHT = "NOT-BROUGHT-TO-THE-PIS.txt"
"""A folder with this file has only a part of what the app has there, so it is no seed."""
NOT_BROUGHT_TEXT = b"""\
This folder has only a part of the app's files, so picluster up does not bring it to the Pis.
Files that the Compose file mounts by themselves are still brought. To change another one, use picluster edit.
If you delete this file, this folder replaces that of the Pis. Make it complete first.
"""
OUTSIDE_FOLDER = ".outside"
"""The subfolder in which a project from another machine keeps the files that were outside its folder there."""


def has_seed_files(source: Path) -> bool:
    """Tell whether this is a file, or a folder that is neither empty nor marked. What cannot be read may have files."""
    try:
        return not is_marked_as_data(source) and (stat.S_ISREG(source.stat().st_mode) or any(source.iterdir()))
    except (FileNotFoundError, NotADirectoryError):
        return False
    except OSError:
        return True


def is_marked_as_data(folder: Path) -> bool:
    with suppress(OSError):
        return (folder / NOT_BROUGHT).exists()
    return False


def has_other_files(folder: Path, known_files: Collection[Path]) -> bool:
    """What cannot be read counts as such a file. A missing folder has none."""
    try:
        return folder.exists() and any(not file.is_dir() and file not in known_files for file in _walk_tree(folder))
    except OSError:
        return True


def _walk_tree(path: Path) -> Iterator[Path]:
    """Yield the path and all below it in sorted order, without following links."""
    yield path
    for child in sorted(path.iterdir()) if path.is_dir() and not path.is_symlink() else ():
        yield from _walk_tree(child)
