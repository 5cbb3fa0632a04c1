"""Prints the files that services open while they start (man 7 fanotify).

    python3 -IS start_recorder.py

Each line of input names a slice whose start begins. When that start is over, the output gets a line `SLICE LENGTH`, and
then so many bytes of paths, each followed by a zero byte. The program ends with its input. It sees every file that the node
opens, so one process records all starts.

It watches the root file system, and those of containers that have just been created. A container's file is printed as its
path in the image's layer, which is the same on every node. It imports little, since it has to be ready before the service.
"""

# ruff: noqa: PTH115, PTH123  pathlib is slow to import
from __future__ import annotations

import ctypes
import os
import select
import struct
import sys
import threading
import time

QUIET_S = 10.0
"""A start is over when the service has opened no new file for this long."""
LONGEST_S = 300.0
"""A start is recorded for this long at most."""
MOST_FILES = 30_000
FAN_CLOEXEC = 0x1
FAN_NONBLOCK = 0x2
FAN_MARK_ADD = 0x1
FAN_MARK_FILESYSTEM = 0x100
FAN_OPEN = 0x20
AT_FDCWD = -100
EVENT = struct.Struct("=16xii")
"""struct fanotify_event_metadata: a descriptor of the file, and the process."""
EVENTS_PER_READ = 200
"""Each event that is read takes a descriptor."""
GATHER_S = 0.02
_PRINTING = threading.Lock()
Identity = tuple[int, int]
"""Size and time of change, which a file has in its layer too."""


class Start:
    """The start of one slice."""

    def __init__(self) -> None:
        self.files: dict[tuple[str, Identity], None] = {}
        """The opened files, in the order of their first opening."""
        self._began_s = time.monotonic()
        self._last_new_file_s = self._began_s

    def add(self, file: tuple[str, Identity], *, is_own: bool) -> None:
        """A file that another service may have opened does not prolong the start, or none would end on a busy node."""
        if is_own and file not in self.files:
            self._last_new_file_s = time.monotonic()
        self.files[file] = None

    def is_over(self) -> bool:
        end_s = min(self._last_new_file_s + QUIET_S, self._began_s + LONGEST_S)
        return time.monotonic() >= end_s or len(self.files) >= MOST_FILES


class OpenedFiles:
    """The files that the processes of starting slices open."""

    def __init__(self) -> None:
        """Open a fanotify descriptor that watches nothing yet. Raises OSError."""
        self.starts: dict[str, Start] = {}
        """The starts that are being recorded, by the name of their slice."""
        self.layers: dict[str, None] = {}
        self._slices_by_pid: dict[int, str] = {}
        self._searched_layers: dict[tuple[str, Identity], int] = {}
        """How many of the layers lack a file. Every start opens the same files of the node."""
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._libc.fanotify_mark.argtypes = (ctypes.c_int, ctypes.c_uint, ctypes.c_uint64, ctypes.c_int, ctypes.c_char_p)
        self.events: int = self._libc.fanotify_init(FAN_CLOEXEC | FAN_NONBLOCK, os.O_RDONLY | os.O_NONBLOCK | os.O_LARGEFILE)
        if self.events < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def watch(self, path: str) -> None:
        """Have the kernel report every file that is opened on the file system at this path."""
        self._libc.fanotify_mark(self.events, FAN_MARK_ADD | FAN_MARK_FILESYSTEM, FAN_OPEN, AT_FDCWD, os.fsencode(path))

    def watch_container(self, merged: str) -> None:
        """Watch a container's root file system, which is mounted at `merged`, and remember its image layers. Podman lists
        them beside the mount, as links in its store."""
        self.watch(merged)
        container_folder = merged.removesuffix("/merged")
        try:
            with open(f"{container_folder}/lower", encoding="utf-8") as lower:
                links = lower.read().split(":")
        except OSError:
            return
        self.layers |= dict.fromkeys(os.path.realpath(f"{container_folder}/../{link}") for link in links)

    def read(self) -> None:
        """Read all pending events, and add each file to the start that has opened it."""
        while True:
            try:
                events = os.read(self.events, EVENTS_PER_READ * EVENT.size)
            except OSError:  # none is left, or its file cannot be opened
                return
            opened = [(descriptor, pid) for descriptor, pid in EVENT.iter_unpack(events) if descriptor >= 0]
            starts_by_pid = {pid: self._find_starts(pid) for pid in {pid for _, pid in opened}}
            for descriptor, pid in opened:
                if starts_by_pid[pid] and (status := os.fstat(descriptor)).st_size:
                    file = (os.readlink(f"/proc/self/fd/{descriptor}"), (status.st_size, status.st_mtime_ns))
                    for start in starts_by_pid[pid]:
                        start.add(file, is_own=pid in self._slices_by_pid)
                os.close(descriptor)

    def list_paths(self, start: Start) -> list[str]:
        """Return the paths that a start's files have outside the running container: on the node, or in an image layer. A
        library of the same package is alike in both places, and then both count. This may run in another thread."""
        host_paths = []
        all_layers = list(self.layers)
        own_layers: list[str] = []
        for file in start.files:
            path, identity = file
            if _read_identity(path) == identity:
                host_paths.append(path)
            layers = own_layers + all_layers[self._searched_layers.get(file, 0) :]
            if (layer := next((layer for layer in layers if _read_identity(layer + path) == identity), None)) is None:
                self._searched_layers[file] = len(all_layers)
            else:
                host_paths.append(layer + path)
                own_layers = list(dict.fromkeys((layer, *own_layers)))
        return host_paths

    def _find_starts(self, pid: int) -> list[Start]:
        """Return the start to which a process belongs, if any. An unknown one that has ended counts for all starts, since a
        file too many does no harm. The PID 0 is a process of another namespace."""
        if pid not in self._slices_by_pid:
            try:
                with open(f"/proc/{pid}/cgroup", "rb", buffering=0) as groups:
                    names = os.fsdecode(groups.read()).replace("\n", "/").split("/")
            except OSError:
                return list(self.starts.values()) if pid else []
            if (name := next((name for name in names if name in self.starts), None)) is None:
                return []  # it may still be moved into a slice
            self._slices_by_pid[pid] = name
        start = self.starts.get(self._slices_by_pid[pid])
        return [start] if start else []


def record_starts() -> None:
    """Record the start of each slice that the input names, until that ends. Raises OSError."""
    opened_files = OpenedFiles()
    opened_files.watch("/")
    with open("/proc/self/mounts", "rb", buffering=0) as mounts:
        container_mounts = _parse_container_mounts(mounts.read())
        for merged in filter(is_just_created, container_mounts):
            opened_files.watch_container(merged)
        poll = select.poll()
        poll.register(mounts, select.POLLPRI)
        poll.register(sys.stdin, select.POLLIN)
        while True:
            ready = dict(poll.poll(GATHER_S * 1_000))
            if sys.stdin.fileno() in ready:
                if not (names := os.read(sys.stdin.fileno(), 1 << 16)):  # all that a pipe holds, so no line is cut
                    return
                opened_files.starts |= {name: Start() for name in names.decode().split()}
            if mounts.fileno() in ready:
                mounts.seek(0)
                earlier_mounts = container_mounts
                container_mounts = _parse_container_mounts(mounts.read())
                for merged in container_mounts - earlier_mounts:
                    opened_files.watch_container(merged)
            opened_files.read()
            for name in [name for name, start in opened_files.starts.items() if start.is_over()]:
                # Another container's overlay may come and go while the paths are looked up.
                arguments = (opened_files, name, opened_files.starts.pop(name))
                threading.Thread(target=_print_start, args=arguments, daemon=True).start()


def _print_start(opened_files: OpenedFiles, slice_name: str, start: Start) -> None:
    with _PRINTING:
        content = b"".join(os.fsencode(path) + b"\0" for path in opened_files.list_paths(start))
        sys.stdout.buffer.write(f"{slice_name} {len(content)}\n".encode() + content)
        sys.stdout.buffer.flush()


def is_just_created(merged: str) -> bool:
    """Return whether the container that is mounted at `merged` is so new that it may be the starting one. On a busy node,
    Podman mounts it before this program is ready. The overlay with an app's layer is visible only during its start."""
    if merged.startswith("/run/picluster-mounts/"):
        return True
    identity = _read_identity(f"{merged.removesuffix('/merged')}/lower")
    return identity is not None and time.time() - identity[1] / 1e9 < QUIET_S


def _parse_container_mounts(mounts: bytes) -> set[str]:
    """Return the mount points of the containers' root file systems, from the text of /proc/self/mounts."""
    return {os.fsdecode(line.split()[1]) for line in mounts.splitlines() if b"/merged overlay " in line}


def _read_identity(path: str) -> Identity | None:
    """Return a file's size and modification time, or None if they cannot be read."""
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns


if __name__ == "__main__":
    record_starts()
