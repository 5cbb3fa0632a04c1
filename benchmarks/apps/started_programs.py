"""Counts the programs that the processes of a control group start (man 2 perf_event_open). Needs root, but not `perf`."""

from __future__ import annotations

import ctypes
import mmap
import os
import platform
import struct
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from picluster.errors import LabError

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
TYPE_SOFTWARE = 1
COUNT_NOTHING = 9
REPORT_NAMES = 1 << 9
FLAG_CGROUP = 1 << 2
FLAG_CLOEXEC = 1 << 3
ATTRIBUTES = struct.Struct("=IIQ24xQ16x")
"""The first version of struct perf_event_attr: type, size, config and flags."""
WRITTEN_BYTES_AT = 1_024
"""The offset of `data_head` in the first page of a buffer."""
HEADER = struct.Struct("=IHH")
RECORD_NAME = 3
BY_EXEC = 1 << 13
NAME_AT = 16
BUFFER_BYTES = 16 << 20
"""For each core. That is room for about 100,000 processes, so it is read only at the end."""


@contextmanager
def count_started_programs(group: Path) -> Iterator[Counter[str]]:
    """Yield a counter that gets, at the end of the block, the number of `execve` calls by program. `group` is a directory in
    the hierarchy of version 2, and the groups below it count too. Raises LabError."""
    programs: Counter[str] = Counter()
    with ExitStack() as stack:
        folder = os.open(group, os.O_RDONLY)
        stack.callback(os.close, folder)
        buffers = [stack.enter_context(_open_buffer(folder, core)) for core in _list_online_cores()]
        yield programs
        for buffer in buffers:
            programs.update(_read_names(buffer))


def _list_online_cores() -> Iterator[int]:
    for span in Path("/sys/devices/system/cpu/online").read_text().split(","):
        yield from range(int(span.split("-")[0]), int(span.split("-")[-1]) + 1)


def _open_buffer(folder: int, core: int) -> mmap.mmap:
    if platform.machine() not in PERF_EVENT_OPEN:
        raise LabError(f"started programs cannot be counted on {platform.machine()}")
    attributes = ctypes.create_string_buffer(ATTRIBUTES.pack(TYPE_SOFTWARE, ATTRIBUTES.size, COUNT_NOTHING, REPORT_NAMES))
    numbers = map(ctypes.c_long, (folder, core, -1, FLAG_CGROUP | FLAG_CLOEXEC))
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(PERF_EVENT_OPEN[platform.machine()], attributes, *numbers)
    if descriptor < 0:
        raise LabError(f"started programs cannot be counted: perf_event_open: {os.strerror(ctypes.get_errno())}")
    try:
        return mmap.mmap(descriptor, mmap.PAGESIZE + BUFFER_BYTES)
    finally:
        os.close(descriptor)


def _read_names(buffer: mmap.mmap) -> Iterator[str]:
    (written_bytes,) = struct.unpack_from("=Q", buffer, WRITTEN_BYTES_AT)
    if written_bytes > BUFFER_BYTES - mmap.PAGESIZE:
        raise LabError("too many programs were started to count them")
    offset = mmap.PAGESIZE
    while offset < mmap.PAGESIZE + written_bytes:
        kind, flags, size = HEADER.unpack_from(buffer, offset)
        if kind == RECORD_NAME and flags & BY_EXEC:
            yield os.fsdecode(buffer[offset + NAME_AT : offset + size].partition(b"\0")[0])
        offset += size
