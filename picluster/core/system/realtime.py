"""Sets real-time priority and locks memory: an agent that waits for a processor, or for a page from a card, may lose its
lease.

Neither needs a capability if the agent's limits are raised before its start (man 2 getrlimit): RLIMIT_RTPRIO to `PRIORITY`,
RLIMIT_MEMLOCK to infinity. CAP_SYS_NICE and CAP_IPC_LOCK work as well. The agent also runs without them.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterator
from pathlib import Path

PRIORITY = 10
"""The priority for SCHED_RR (man 7 sched): above all normal processes, and below the kernel's interrupt threads, which have
50."""
# linux/mman.h, asm-generic/mman.h
MCL_CURRENT = 1
MCL_FUTURE = 2
MCL_ONFAULT = 4


def enable_realtime() -> Iterator[str]:
    """Take real-time priority and lock this process's memory. Yield a warning for each of the two that is refused.

    The priority applies to this thread and those that it starts later. All of them need it, since they share Python's global
    lock: one that has the lock while it waits for a processor blocks the others. Memory is locked page by page when it is
    used (man 2 mlockall, MCL_ONFAULT), so unused stacks and heaps cost nothing. Code is loaded at once.
    """
    if refusal := take_priority():
        yield f"renewals may be late on a busy machine because real-time priority was denied ({refusal})"
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) != 0 or not _lock_code_in_memory(libc):
        reason = os.strerror(ctypes.get_errno())
        yield f"renewals may be late when memory is low because memory locking was denied ({reason})"


def _lock_code_in_memory(libc: ctypes.CDLL) -> bool:
    """Lock all of Python and its libraries into memory, and tell whether that succeeded. Code that first runs at a takeover
    would otherwise be read from the card then. All daemons share these pages."""
    lines = (line.split(maxsplit=5) for line in Path("/proc/self/maps").read_bytes().splitlines())
    mappings = [(fields[0], fields[1], fields[-1]) for fields in lines if fields[-1].startswith(b"/")]
    programs = {file for _, rights, file in mappings if b"x" in rights}
    for span, rights, file in mappings:
        if file in programs and b"r" in rights:
            start, end = (int(address, 16) for address in span.split(b"-"))
            if libc.mlock(ctypes.c_void_p(start), ctypes.c_size_t(end - start)) != 0:
                return False
    return True


def take_priority() -> str:
    """Set real-time priority for this thread and those that it starts later. Return why that was refused, or "" on
    success."""
    if not hasattr(os, "sched_setscheduler"):
        return "not supported on this system"
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(PRIORITY))
    except OSError as error:
        return os.strerror(error.errno or 0)
    return ""
