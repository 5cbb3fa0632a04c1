"""The system calls for mounts (man 2 mount). All raise OSError."""

from __future__ import annotations

import errno
import os

from picluster.core.system.network.namespaces import (
    MNT_DETACH,
    MS_BIND,
    MS_NODEV,
    MS_NOEXEC,
    MS_NOSUID,
    MS_PRIVATE,
    MS_RDONLY,
    MS_REC,
    MS_REMOUNT,
    call_libc,
)

MS_NOSYMFOLLOW = 0x100


def bind(source: str, target: str, *, with_inner_mounts: bool = False) -> None:
    call_libc("mount", os.fsencode(source), os.fsencode(target), None, MS_BIND | MS_REC * with_inner_mounts, None)


def forbid_links(point: str) -> None:
    """Make the kernel follow no symbolic link on this bind mount. Its other restrictions stay."""
    kept = os.statvfs(point).f_flag & (MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC)  # statvfs has the same bits for these
    call_libc("mount", None, os.fsencode(point), None, MS_REMOUNT | MS_BIND | MS_NOSYMFOLLOW | kept, None)


def mount_overlay(target: str, options: str, flags: int = 0) -> None:
    call_libc("mount", b"overlay", os.fsencode(target), b"overlay", flags, os.fsencode(options))


def detach(point: str) -> None:
    """Unmount the path, if it is a mount point. It becomes private first, or the disks that are mounted inside a folder
    would be unmounted there too."""
    try:
        call_libc("mount", None, os.fsencode(point), None, MS_REC | MS_PRIVATE, None)
    except OSError as error:
        if error.errno == errno.EINVAL or (error.errno == errno.EPERM and os.geteuid()):
            return
        raise
    call_libc("umount2", os.fsencode(point), MNT_DETACH)
