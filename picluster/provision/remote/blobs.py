"""Stores the files that the controller uploads, such as wheels and layers, under their digests."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.atomic import open_replacement
from picluster.provision.remote.failure import Failure, build_write_failure

MOST_CHECKED_BYTES = 50_000_000
"""A smaller blob is deleted before it reaches the card, as a rule. So it is not synced, but checked when found again."""


def has_blob(directory: Path, digest: str) -> bool:
    """Return whether an earlier run has left this blob whole. A power cut may have cut it short."""
    with suppress(FileNotFoundError):
        blob = directory / digest
        return blob.stat().st_size > MOST_CHECKED_BYTES or hashlib.sha256(blob.read_bytes()).hexdigest() == digest
    return False


def store_blob(directory: Path, digest: str, chunks: Iterator[bytes]) -> None:
    """Store a blob under its digest. Raises Failure where the digest differs, or the disk is full.

    `chunks` yields the content, and `digest` is its expected SHA-256. No partial file is left in `directory`.
    """
    hasher = hashlib.sha256()
    try:
        with open_replacement(directory / digest, draft=directory / f"{digest[:64]}.part") as file:
            for chunk in chunks:
                hasher.update(chunk)
                file.write(chunk)
            if file.tell() > MOST_CHECKED_BYTES:
                file.flush()
                os.fsync(file.fileno())
            if hasher.hexdigest() != digest:
                raise Failure(f"the data sent as {digest[:12]} has the wrong digest; run this again")
    except OSError as error:
        raise build_write_failure(str(directory), error) from error
