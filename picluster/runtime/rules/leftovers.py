"""Which exits are failed starts, and which regular files may then name a dead process."""

from __future__ import annotations

import re

PID_FILE = re.compile(r"pid|pidfile|.*\.pid", re.DOTALL)
LOCK_FILE = re.compile(r"lock|lockfile|.*[.-]lock|.*\.lck|LCK\.\..+", re.DOTALL)
"""X servers write `.X0-lock`, and programs on serial ports `LCK..ttyUSB0` (Filesystem Hierarchy Standard 3.0, 5.9)."""
LOCK_FOLDERS = ("/run/", "/tmp/", "/var/lock/")  # noqa: S108  these are the container's
"""Elsewhere, a lock file may record that something is installed, or guard half-written data."""
PROCESS_NUMBER = re.compile(rb"\s*([1-9][0-9]{0,6})\s*")
LARGEST_PID = 4_194_304
"""PID_MAX_LIMIT (man 5 proc)."""
MOST_BYTES = 32
GOOD_RUN_S = 10
"""Docker counts a start as successful after this time (docs.docker.com/engine/containers/start-containers-automatically)."""


def is_failed_start(code: int, run_s: float, answer_s: int | None) -> bool:
    """Judge the exit of a container that has not answered. `answer_s` is the time that it had for an answer, or None if it
    has neither a port nor a check. Such a container may simply have done its work."""
    if answer_s is None:
        return code != 0 and run_s < GOOD_RUN_S
    return run_s < max(GOOD_RUN_S, answer_s)


def may_name_process(path: str) -> bool:
    """`path` is the one in the container."""
    name = path.rpartition("/")[2]
    return bool(PID_FILE.fullmatch(name) or (path.startswith(LOCK_FOLDERS) and LOCK_FILE.fullmatch(name)))


def is_process_number(content: bytes) -> bool:
    number = PROCESS_NUMBER.fullmatch(content) if len(content) <= MOST_BYTES else None
    return number is not None and int(number[1]) <= LARGEST_PID
