"""Keeps the files that conmon appends containers' output to. An entry is `TIME STREAM F|P TEXT`; P is a partial line."""

from __future__ import annotations

import os
import time
from contextlib import suppress

from picluster.core.portable.processes import run
from picluster.runtime.places import ALLOWANCES, LOGS, USUAL_ALLOWANCE_MB, log_path
from picluster.runtime.system.notes import complain, read_text, remove_file
from picluster.runtime.system.programs import succeeds

BLOCK_BYTES = 65_536


def complete_log(end: bytes) -> bytes:
    """Return what has to follow a log's `end`. The last run may have ended within an entry or a line."""
    time, *fields = end.removesuffix(b"\n").rpartition(b"\n")[2].split(b" ", 3)
    is_partial = len(fields) == 3 and fields[0] in (b"stdout", b"stderr") and fields[1] == b"P"
    return (b"" if end.endswith(b"\n") else b"\n") + (b"%s %s F \n" % (time, fields[0]) if is_partial else b"")


def _count_excess_bytes(size_bytes: int, used_bytes: int, allowance_bytes: int) -> int:
    """Return how much to drop at the log's beginning: whole blocks, and only once it is an eighth over its allowance."""
    if used_bytes <= allowance_bytes + allowance_bytes // 8:
        return 0
    return max(0, size_bytes - allowance_bytes) // BLOCK_BYTES * BLOCK_BYTES


LONGEST_ENTRY_BYTES = 65_536
KEPT_S = 7 * 86_400
"""How long the log of a removed container stays after its last line."""


def _read_allowance_bytes(name: str) -> int:
    with suppress(OSError, ValueError):
        return int(read_text(f"{ALLOWANCES}/{name}")) * 1_048_576
    return USUAL_ALLOWANCE_MB * 1_048_576


def prepare_log(name: str) -> None:
    """The folder decides who may read a log."""
    path = log_path(name)
    os.makedirs(LOGS, 0o750, exist_ok=True)
    is_kept = _read_allowance_bytes(name) > 0
    if not is_kept or os.path.islink(path):
        remove_file(path)
    if not is_kept:
        os.symlink(os.devnull, path)
        return
    with open(path, "a+b") as log:
        log.seek(max(0, log.tell() - LONGEST_ENTRY_BYTES))
        if end := log.read():
            log.write(complete_log(end))


def trim_logs() -> int:
    """Shorten each log that is over its allowance, and delete old ones of removed containers. Return an exit code."""
    code = 0
    for file in os.listdir(LOGS) if os.path.isdir(LOGS) else ():
        try:
            if file.endswith(".log"):
                _trim_log(file.removesuffix(".log"))
        except OSError as error:
            complain(f"{LOGS}/{file} cannot be shortened: {error}")
            code = 1
    return code


def _trim_log(name: str) -> None:
    """Nothing is copied, and writers go on appending. Only some file systems, such as ext4, can shorten a file at its
    beginning (man 2 fallocate)."""
    path = log_path(name)
    status = os.lstat(path)
    if time.time() - status.st_mtime >= KEPT_S and not os.path.exists(f"/var/lib/picluster/images/{name}"):
        remove_file(path)
    elif excess := _count_excess_bytes(status.st_size, status.st_blocks * 512, _read_allowance_bytes(name)):
        if not succeeds("fallocate", "--collapse-range", f"--length={excess}", path):
            run("fallocate", "--punch-hole", f"--length={excess}", path)
        with open(path, "r+b") as log:
            log.write(b"#")  # this tells the reader that the first line is cut
