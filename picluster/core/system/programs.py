"""Runs the programs for disks and file systems. Other work names the kind of its errors."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import disk_label
from picluster.core.model.volume_space import Space
from picluster.core.portable.processes import capture
from picluster.core.system.mounts import mount_at
from picluster.errors import DiskMissingError, PiclusterError, VolumeError

COMMAND_S = 60.0
UNMOUNT_TRIES = 20
OPENED = ("cwd", "root", "exe")


def run(*words: str, most_s: float = COMMAND_S, kind: type[PiclusterError] = VolumeError, called: str = "") -> str:
    """Returns its standard output. Raises an error of this kind with what it said. A command of the owner may have a
    password, so it is `called` something else there."""
    try:
        done = capture(words, most_s)
    except OSError as error:
        raise kind(f"{called or ' '.join(words)} failed: {error}") from error
    if done.code != 0:
        raise kind(f"{called or ' '.join(words)} failed: {done.reason}")
    return done.output


def find_disk(serial: str) -> str:
    """The device of a disk that `up` has formatted for volumes. Raises DiskMissingError."""
    try:
        return run("findfs", f"LABEL={disk_label(serial)}").strip()
    except VolumeError as error:
        raise DiskMissingError(f"its disk {serial} is not connected, or not formatted yet: picluster up") from error


def device_of(place: Path) -> Path:
    """The device that is mounted there."""
    mount = mount_at(place)
    return mount.source if mount else Path("/")


def space_of(place: Path) -> Space:
    """Of the file system that is mounted there. Raises VolumeError."""
    try:
        status = os.statvfs(place)
    except OSError as error:
        raise VolumeError(f"{place} cannot be looked at: {error.strerror}") from error
    return Space((status.f_blocks - status.f_bfree) * status.f_frsize, status.f_bavail * status.f_frsize)


def unmount(place: Path, *, lazily: bool = True) -> None:
    """The last processes that use it may still be ending. Raises VolumeError."""
    for _ in range(UNMOUNT_TRIES):
        if not place.is_mount():
            return
        with suppress(VolumeError):
            run("umount", str(place))
            return
        time.sleep(0.1)
    run("umount", *(["--lazy"] if lazily else []), str(place))


def end_users(place: Path) -> None:
    """Kill the processes that have files of the file system open that is mounted there, such as a user's shell. Raises
    VolumeError."""
    try:
        device = place.stat().st_dev
    except OSError as error:
        raise VolumeError(f"{place} cannot be looked at: {error.strerror}") from error
    for process in Path("/proc").glob("[0-9]*"):
        if device in _devices(process, place):
            with suppress(ProcessLookupError):
                os.kill(int(process.name), signal.SIGKILL)


def _devices(process: Path, place: Path) -> Iterator[int]:
    """Of its open files whose paths are below the place. In a container that may be another file system. Other files are not
    looked at, since one of a silent file server would never answer."""
    with suppress(OSError):
        for name in (*OPENED, *(f"fd/{number.name}" for number in (process / "fd").iterdir())):
            with suppress(OSError):
                if (process / name).readlink().is_relative_to(place):
                    yield (process / name).stat().st_dev
