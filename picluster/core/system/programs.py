"""Runs the programs for disks and file systems. Callers with other work pass their own class of error to `run`."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import disk_label
from picluster.core.model.volume_space import Space
from picluster.core.portable import processes
from picluster.core.system.mounts import mount_at
from picluster.errors import DiskMissingError, PiclusterError, VolumeError

COMMAND_S = 60.0
UNMOUNT_TRIES = 20
PROCESS_LINKS = ("cwd", "root", "exe")


def run(
    *command: str,
    text: str | None = None,
    most_s: float = COMMAND_S,
    kind: type[PiclusterError] = VolumeError,
    called: str = "",
) -> str:
    """`processes.run` with the defaults for disks. Errors quote the whole command, unless it is `called`."""
    return processes.run(*command, text=text, most_s=most_s, kind=kind, called=called or " ".join(command))


def find_disk(serial: str) -> str:
    """Return the device path of a disk that `up` has formatted for volumes. Raises DiskMissingError."""
    try:
        return run("findfs", f"LABEL={disk_label(serial)}").strip()
    except VolumeError as error:
        raise DiskMissingError(f"its disk {serial} is not connected, or not formatted yet: picluster up") from error


def device_of(mount_point: Path) -> Path:
    """Return the device that is mounted at the path, or `/` if nothing is."""
    mount = mount_at(mount_point)
    return mount.source if mount else Path("/")


def space_of(mount_point: Path) -> Space:
    """Return the used and free space of the file system at the path. Raises VolumeError."""
    try:
        status = os.statvfs(mount_point)
    except OSError as error:
        raise VolumeError(f"{mount_point} cannot be accessed: {error.strerror}") from error
    return Space((status.f_blocks - status.f_bfree) * status.f_frsize, status.f_bavail * status.f_frsize)


def unmount(mount_point: Path, *, lazily: bool = True) -> None:
    """Unmount the path if it is mounted. Retry for a while, since the last processes that use it may still be ending.

    With `lazily`, the last attempt detaches it even if it is busy. Raises VolumeError.
    """
    for _ in range(UNMOUNT_TRIES):
        if not mount_point.is_mount():
            return
        with suppress(VolumeError):
            run("umount", str(mount_point))
            return
        time.sleep(0.1)
    run("umount", *(["--lazy"] if lazily else []), str(mount_point))


def kill_mount_users(mount_point: Path) -> None:
    """Kill the processes that have files open in the file system at the path, such as a user's shell. Raises
    VolumeError."""
    try:
        device = mount_point.stat().st_dev
    except OSError as error:
        raise VolumeError(f"{mount_point} cannot be accessed: {error.strerror}") from error
    for process in Path("/proc").glob("[0-9]*"):
        if device in _list_open_file_devices(process, mount_point):
            with suppress(ProcessLookupError):
                os.kill(int(process.name), signal.SIGKILL)


def _list_open_file_devices(process: Path, mount_point: Path) -> Iterator[int]:
    """Yield the device number of each file that a process has open below the mount point.

    In a container that path may be another file system. Other files are not looked at, since one of a silent file server
    would never answer.
    """
    with suppress(OSError):
        for name in (*PROCESS_LINKS, *(f"fd/{number.name}" for number in (process / "fd").iterdir())):
            with suppress(OSError):
                if (process / name).readlink().is_relative_to(mount_point):
                    yield (process / name).stat().st_dev
