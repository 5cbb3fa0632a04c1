"""Prints the files that a service opens while it starts, each path followed by a zero byte (man 7 fanotify).

    python3 -IS start_recorder.py SLICE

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
Identity = tuple[int, int]
"""Size and time of change, which a file has in its layer too."""


class OpenedFiles:
    """The files that the processes of one slice open."""

    def __init__(self, slice_name: str) -> None:
        """Open a fanotify descriptor that watches nothing yet. Raises OSError."""
        self.files: dict[tuple[str, Identity], None] = {}
        """The opened files, in the order of their first opening."""
        self.layers: list[str] = []
        self._slice = f"/{slice_name}/".encode()
        self._slice_pids: set[int] = set()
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
                self.layers += [os.path.realpath(f"{container_folder}/../{link}") for link in lower.read().split(":")]
        except OSError:
            return

    def read(self) -> None:
        """Read all pending events, and remember the files that processes of the slice have opened."""
        while True:
            try:
                events = os.read(self.events, EVENTS_PER_READ * EVENT.size)
            except OSError:  # none is left, or its file cannot be opened
                return
            opened = [(descriptor, pid) for descriptor, pid in EVENT.iter_unpack(events) if descriptor >= 0]
            self._slice_pids.update(filter(self._is_in_slice, {pid for _, pid in opened} - self._slice_pids))
            for descriptor, pid in opened:
                if pid in self._slice_pids and (status := os.fstat(descriptor)).st_size:
                    self.files[os.readlink(f"/proc/self/fd/{descriptor}"), (status.st_size, status.st_mtime_ns)] = None
                os.close(descriptor)

    def paths(self) -> list[str]:
        """Return the paths that the opened files have outside the running container: on the node, or in an image layer. A
        library of the same package is alike in both places, and then both count."""
        host_paths = []
        layers = list(self.layers)
        for path, identity in self.files:
            if _read_identity(path) == identity:
                host_paths.append(path)
            if (layer := next((layer for layer in layers if _read_identity(layer + path) == identity), None)) is not None:
                host_paths.append(layer + path)
                layers.insert(0, layers.pop(layers.index(layer)))
        return host_paths

    def _is_in_slice(self, pid: int) -> bool:
        """Return whether a process belongs to the watched slice. One that has ended already counts, since a file too many
        does no harm. The PID 0 is a process of another namespace."""
        try:
            with open(f"/proc/{pid}/cgroup", "rb") as groups:
                return self._slice in groups.read().replace(b"\n", b"/")
        except OSError:
            return pid != 0


def record(slice_name: str, quiet_s: float = QUIET_S) -> list[str]:
    """Return the paths of the files that a slice's processes open, once they have opened no new one for `quiet_s`. Raises
    OSError.

    `slice_name` names the systemd slice. The recording also ends after `LONGEST_S`, or at `MOST_FILES` files.
    """
    opened_files = OpenedFiles(slice_name)
    mount_poll = select.poll()
    opened_files.watch("/")
    with open("/proc/self/mounts", "rb", buffering=0) as mounts:
        container_mounts = _parse_container_mounts(mounts.read())
        for merged in filter(is_just_created, container_mounts):
            opened_files.watch_container(merged)
        mount_poll.register(mounts, select.POLLPRI)
        began_s = time.monotonic()
        last_new_file_s = began_s
        while (
            time.monotonic() < min(last_new_file_s + quiet_s, began_s + LONGEST_S) and len(opened_files.files) < MOST_FILES
        ):
            if mount_poll.poll(GATHER_S * 1_000):
                mounts.seek(0)
                for merged in _parse_container_mounts(mounts.read()) - container_mounts:
                    container_mounts.add(merged)
                    opened_files.watch_container(merged)
            count = len(opened_files.files)
            opened_files.read()
            if len(opened_files.files) > count:
                last_new_file_s = time.monotonic()
    os.close(opened_files.events)
    return opened_files.paths()


def is_just_created(merged: str) -> bool:
    """Return whether the container that is mounted at `merged` is so new that it may be the starting one. On a busy node,
    Podman mounts it before this program is ready. The overlay with an app's layer is visible only during its start."""
    if merged.startswith("/run/picluster-mounts/"):
        return True
    identity = _read_identity(f"{merged.removesuffix('/merged')}/lower")
    return identity is not None and time.time() - identity[1] / 1e9 < QUIET_S


def _parse_container_mounts(mounts: bytes) -> set[str]:
    """Return the mount points of the containers' root file systems, from the text of /proc/self/mounts."""
    lines = (line.split() for line in os.fsdecode(mounts).splitlines())
    return {fields[1] for fields in lines if fields[2:3] == ["overlay"] and fields[1].endswith("/merged")}


def _read_identity(path: str) -> Identity | None:
    """Return a file's size and modification time, or None if they cannot be read."""
    try:
        status = os.lstat(path)
    except OSError:
        return None
    return status.st_size, status.st_mtime_ns


if __name__ == "__main__":
    sys.stdout.buffer.write(b"".join(os.fsencode(path) + b"\0" for path in record(sys.argv[1])))
