"""Gives a rehearsal's copy a folder of the node in which it can write without changing anything."""

from __future__ import annotations

import ctypes
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from picluster.errors import BackupError

MS_NODEV = 4
MS_NOEXEC = 8
PR_SET_SECUREBITS = 28
SECBIT_NO_SETUID_FIXUP = 4
"""With this bit a thread keeps its capabilities when it changes its user (man 7 capabilities)."""


def mount_overlay(folder: str, place: Path) -> None:
    """Make `place` look like the folder, and keep what is written there beside it. Raises BackupError or OSError.

    An overlay reads the folder as the user who has mounted it. A server with root_squash may not let root in, so the
    folder's owner mounts it then.
    """
    status = Path(folder).stat()
    layers = {"lowerdir": Path(folder), "upperdir": place.with_suffix(".upper"), "workdir": place.with_suffix(".work")}
    for path in (place, layers["upperdir"], layers["workdir"]):
        path.mkdir()
        os.chown(path, status.st_uid, status.st_gid)
    layers["upperdir"].chmod(status.st_mode)
    options = ",".join(f"{name}={_escape_path(path)}" for name, path in layers.items())
    is_root_admitted = os.access(folder, os.R_OK | os.W_OK | os.X_OK)
    user, group = (0, 0) if is_root_admitted else (status.st_uid, status.st_gid)
    flags = MS_NODEV | (MS_NOEXEC if os.statvfs(folder).f_flag & os.ST_NOEXEC else 0)
    with ThreadPoolExecutor(1) as thread:
        error = thread.submit(_mount_as, user, group, place, options, flags).result()
    if error:
        raise BackupError(f"no overlay can be mounted over {folder}: {os.strerror(error)}")


def _escape_path(path: Path) -> str:
    return re.sub(r"[,:\\]", r"\\\g<0>", str(path))


def _mount_as(user: int, group: int, place: Path, options: str, flags: int) -> int:
    """Return the number of the error, or 0. The calling thread keeps that user (man 2 setfsuid), so it has to end."""
    library = ctypes.CDLL(None, use_errno=True)
    if user and library.prctl(PR_SET_SECUREBITS, ctypes.c_ulong(SECBIT_NO_SETUID_FIXUP), None, None, None):
        return ctypes.get_errno()
    library.setfsgid(group)
    library.setfsuid(user)
    if library.mount(b"overlay", bytes(place), b"overlay", ctypes.c_ulong(flags), os.fsencode(options)):
        return ctypes.get_errno()
    return 0
