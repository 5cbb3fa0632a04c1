"""How a container's log is continued and shortened. An entry is `TIME STREAM F|P TEXT`; P is a partial line."""

from __future__ import annotations

BLOCK_BYTES = 65_536


def complete_log(end: bytes) -> bytes:
    """Return what has to follow a log's `end`. The last run may have ended within an entry or a line."""
    time, *fields = end.removesuffix(b"\n").rpartition(b"\n")[2].split(b" ", 3)
    is_partial = len(fields) == 3 and fields[0] in (b"stdout", b"stderr") and fields[1] == b"P"
    return (b"" if end.endswith(b"\n") else b"\n") + (b"%s %s F \n" % (time, fields[0]) if is_partial else b"")


def count_excess_bytes(size_bytes: int, used_bytes: int, allowance_bytes: int) -> int:
    """Return how much to drop at the log's beginning: whole blocks, and only once it is an eighth over its allowance."""
    if used_bytes <= allowance_bytes + allowance_bytes // 8:
        return 0
    return max(0, size_bytes - allowance_bytes) // BLOCK_BYTES * BLOCK_BYTES
