"""Tells at each start whether a seed is new. Only then is `seeds` loaded, which is slow to import."""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from itertools import count, takewhile
from pathlib import Path

MARK = "user.picluster.seed"
"""The extended attribute of a seeded folder or file. It is copied with the data."""


def read_archive(first_piece: str) -> bytes:
    """The archive has further pieces in `first_piece`.1 and so on."""
    pieces = (Path(f"{first_piece}.{number}" if number else first_piece) for number in count())
    return b"".join(piece.read_bytes() for piece in takewhile(Path.exists, pieces))


def read_seed_mark(path: str | os.PathLike[str]) -> tuple[str, str]:
    """Return the digest of the last archive and the name of its listing from the path's attribute, or two empty strings."""
    with suppress(OSError):
        archive_digest, _, listing = os.getxattr(path, MARK, follow_symlinks=False).decode(errors="replace").partition(" ")
        return archive_digest, listing
    return "", ""


def is_seed_new(path: str, first_piece: str) -> bool:
    return os.path.exists(first_piece) and read_seed_mark(path)[0] != hashlib.sha256(read_archive(first_piece)).hexdigest()
