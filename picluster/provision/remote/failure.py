"""Failures on a node, as messages that tell what to do. They end the request."""

from __future__ import annotations

import errno

NO_SPACE_ADVICE = "there is no space left; free up some (picluster doctor shows how), then run this again"
ADVICE_BY_ERRNO = {
    errno.ENOSPC: NO_SPACE_ADVICE,
    errno.EDQUOT: NO_SPACE_ADVICE,
    errno.EROFS: "the file system is read-only; check for an overlay, or a write-protected or failing card (see dmesg)",
    errno.EIO: "input/output error; the card may be failing (check dmesg)",
}


class Failure(Exception):  # noqa: N818  a step fails: a result, not a bug
    """A step failed. It left the old state unchanged."""


class Busy(Exception):  # noqa: N818  not an error of this node
    """Another run holds the lock: `who`, `since` when, in seconds since 1970."""

    def __init__(self, who: str, since: float) -> None:
        super().__init__(who)
        self.who = who
        self.since = since


def build_write_failure(path: str, error: OSError) -> Failure:
    """Return the Failure that says why a path cannot be written, with advice for a full, read-only or failing card."""
    return Failure(f"{path} cannot be written: {ADVICE_BY_ERRNO.get(error.errno or 0) or error.strerror or error}")
