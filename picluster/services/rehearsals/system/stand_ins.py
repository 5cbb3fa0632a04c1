"""What a copy gets for a path of the node: a plain file read-only, a folder under an overlay, and nothing else.

A socket, a pipe or a device also works through a read-only mount. Under an overlay it is there, and leads nowhere.
"""

from __future__ import annotations

import ctypes
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import Mount, is_within
from picluster.core.mount_table import OWN_MOUNTS, parse_mounts
from picluster.errors import BackupError

MS_NODEV = 4
MS_NOEXEC = 8
PR_SET_SECUREBITS = 28
SECBIT_NO_SETUID_FIXUP = 4
"""This bit lets a thread keep its capabilities when it changes its user (man 7 capabilities)."""


def mount_overlay(folder: str, place: Path) -> None:
    """Mount an overlay of the folder at `place`. Writes go to a folder beside `place`. Raises BackupError or OSError.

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
    user = 0 if is_root_admitted else status.st_uid
    group = 0 if is_root_admitted else status.st_gid
    flags = MS_NODEV | (MS_NOEXEC if os.statvfs(folder).f_flag & os.ST_NOEXEC else 0)
    with ThreadPoolExecutor(1) as thread:
        error = thread.submit(_mount_overlay_as_user, user, group, place, options, flags).result()
    if error:
        raise BackupError(f"no overlay can be mounted over {folder}: {os.strerror(error)}")


def _escape_path(path: Path) -> str:
    return re.sub(r"[,:\\]", r"\\\g<0>", str(path))


def _mount_overlay_as_user(user: int, group: int, place: Path, options: str, flags: int) -> int:
    """Mount an overlay at `place` as this user and group, and return the errno, or 0 after success.

    The calling thread keeps that user (man 2 setfsuid), so it has to end. `flags` are the `MS_` bits for the system call
    `mount`, and `options` is its data.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    if user and libc.prctl(PR_SET_SECUREBITS, ctypes.c_ulong(SECBIT_NO_SETUID_FIXUP), None, None, None):
        return ctypes.get_errno()
    libc.setfsgid(group)
    libc.setfsuid(user)
    if libc.mount(b"overlay", bytes(place), b"overlay", ctypes.c_ulong(flags), os.fsencode(options)):
        return ctypes.get_errno()
    return 0


HARMLESS_DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
PLAIN_FILE_SYSTEMS = ("vfat", "exfat", "cifs", "smb3", "nfs", "nfs4", "sysfs")
"""These have no sockets or pipes of the node's programs, so reading them is harmless without an overlay."""


class StandIns:
    """The harmless substitutes that copies get for paths of the node. Overlays are mounted below `scratch`, and end with
    it."""

    def __init__(self, scratch: Path) -> None:
        self._scratch = scratch
        self._overlay_count = 0
        self.mounts: dict[str, Mount] = {}
        """The mount that the copy gets for each path of the node."""
        self.gaps: list[str] = []
        """What the copy lacks, and no check has made up for."""

    @property
    def has_writable_overlay(self) -> bool:
        return any(not mount.read_only for mount in self.mounts.values())

    def add(self, source: str, *, is_written: bool) -> None:
        """Add a harmless substitute for this path of the node to `mounts`, or note in `gaps` why the copy lacks it.

        A file is mounted read-only, and a folder usually under an overlay. A socket is only checked. Raises OSError.
        `source` is the path. `is_written` says that a container mounts it for writing, so that a folder needs a writable
        overlay.
        """
        path = Path(source).resolve()
        if path.is_file() or str(path) in HARMLESS_DEVICES:
            self.mounts[source] = Mount(source, source, read_only=True)
        elif path.is_socket():
            if not _is_socket_bound(path):
                self.gaps.append(f"no program is known to listen at {source}")
        elif path.is_dir() and not _is_kernel_folder(str(path)):
            self._add_folder(source, str(path), is_written=is_written)
        else:
            self.gaps.append(f"a copy may not use {source}")

    def _add_folder(self, source: str, folder: str, *, is_written: bool) -> None:
        """Add the stand-in for a folder: an overlay, or a read-only mount where that is harmless. Note what it lacks in
        `gaps`.

        The stand-in goes into `mounts` under `source`, the path as the service names it; `folder` is that path with links
        resolved. `is_written` asks for a writable overlay, unless the file system is read-only.
        """
        space = os.statvfs(folder)  # this mounts a share that is mounted on demand
        file_systems = _list_file_systems()
        kind, is_writable = file_systems[max((point for point in file_systems if is_within(folder, point)), key=len)]
        has_inner_mounts = any(point != folder and is_within(point, folder) for point in file_systems)
        is_plain = kind in PLAIN_FILE_SYSTEMS and not has_inner_mounts
        is_written = is_written and is_writable
        if has_inner_mounts:
            self.gaps.append(f"a copy does not see what is mounted inside {source}")
        if is_written and space.f_blocks and not space.f_bavail:
            self.gaps.append(f"{source} is full")
        if (is_written or not is_plain) and (overlay := self._try_mount_overlay(folder)):
            self.mounts[source] = Mount(overlay, source, read_only=not is_written)
        elif is_plain:
            self.mounts[source] = Mount(source, source, read_only=True)
        else:
            self.gaps.append(f"no overlay can be mounted over {source}")

    def _try_mount_overlay(self, folder: str) -> str:
        """Mount a new overlay of the folder and return its path, or an empty string if that file system allows none."""
        self._overlay_count += 1
        place = self._scratch / f"folder-{self._overlay_count}"
        try:
            mount_overlay(folder, place)
        except BackupError:
            return ""
        return str(place)


def _is_kernel_folder(folder: str) -> bool:
    return is_within(folder, "/proc") or (is_within(folder, "/dev") and not is_within(folder, "/dev/shm"))  # noqa: S108


def _list_file_systems() -> dict[str, tuple[str, bool]]:
    """Return for each mount point the type of its file system, and whether that is writable.

    The flag of the mount itself does not count, since Podman's bind mount drops it.
    """
    mounts = parse_mounts(os.fsdecode(Path(OWN_MOUNTS).read_bytes()))
    return {"/": ("", True), **{mount.point: (mount.kind, "rw" in mount.options) for mount in mounts}}


def _is_socket_bound(socket: Path) -> bool:
    """Return whether a program has bound this Unix socket.

    The kernel is asked, since a connection could already start a daemon (man 5 proc, /proc/net/unix).
    """
    for line in Path("/proc/self/net/unix").read_bytes().splitlines():
        if name := line.partition(b" /")[2]:
            with suppress(OSError):  # its file was deleted
                if socket.samefile(os.fsdecode(b"/" + name)):
                    return True
    return False
