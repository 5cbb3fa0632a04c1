"""Runs other programs, and looks at processes."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from picluster.core.portable.processes import try_program
from picluster.runtime.system.notes import complain


def succeeds(*command: str | os.PathLike[str]) -> bool:
    return not try_program(*command).code


@contextmanager
def report_failure(consequence: str) -> Iterator[None]:
    """Write an OSError of the block to the journal, and go on."""
    try:
        yield
    except OSError as error:
        complain(f"{consequence}: {error}")


def log_with_tag(tag: str, text: str) -> None:
    """Write to the journal from a hook, whose output Podman drops."""
    succeeds("logger", "--tag", tag, text)


def read_command_line(pid: int | str) -> list[str]:
    """Return the words of a process, or none if it has ended."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return os.fsdecode(file.read()).split("\0")[:-1]
    except OSError:
        return []


def list_children(parent: int) -> Iterator[int]:
    """/proc/PID/task/PID/children would need CONFIG_PROC_CHILDREN, which not every kernel has (man 5 proc)."""
    for pid in filter(str.isdecimal, reversed(os.listdir("/proc"))):
        with suppress(OSError), open(f"/proc/{pid}/stat", "rb") as file:
            if file.read().rpartition(b")")[2].split()[1:2] == [b"%d" % parent]:
                yield int(pid)
