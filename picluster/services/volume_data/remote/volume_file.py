"""Reads or replaces one file in a volume.

The service may write there, so no symbolic link is followed: it could lead root to any file of the node.
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import stat
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import open_replacement
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

MOST_BYTES = 512 * 1024
GROUP_ROOTS = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified")


@frozen_dataclass
class FilePlace:
    volume: str
    """The path of the volume."""
    is_copied: bool
    path: str
    """The path relative to the volume's directory."""
    open_command: Sequence[str] = ()
    close_command: Sequence[str] = ()
    """These commands are for a copied volume whose service is stopped."""


@frozen_dataclass
class FileAnswer:
    content: bytes | None
    """The bytes that the file had, or None if there was no such file."""
    is_closed: bool = False
    """The volume is not mounted on that node, so nothing was read or written."""


def read_volume_file(node: Node, place: FilePlace) -> FileAnswer:
    with _open_folder(node, place) as folder:
        if folder is None:
            return FileAnswer(None, is_closed=True)
        return FileAnswer(_read_file(folder, posixpath.basename(place.path))[0])


def replace_volume_file(node: Node, place: FilePlace, content: bytes, old_digest: str | None, slice_name: str) -> FileAnswer:
    """Replace the file if it still has the SHA-256 `old_digest`, and the service's slice is not paused.

    The file keeps its owner and mode; a new one gets the folder's owner and mode 0644.
    """
    if _is_paused(node, slice_name):
        raise Failure("the service is paused here because its lease is late. Try again when picluster ps shows it running")
    name = posixpath.basename(place.path)
    with _open_folder(node, place) as folder:
        if folder is None:
            return FileAnswer(None, is_closed=True)
        old_content, status = _read_file(folder, name)
        if old_digest != (None if old_content is None else hashlib.sha256(old_content).hexdigest()):
            raise Failure(f"{name} was changed on the node in the meantime")
        path = f"/proc/self/fd/{folder}"  # the open folder, wherever its path leads by now
        with open_replacement(f"{path}/{name}", 0o600, durable=True, draft=f"{path}/.picluster-{os.getpid()}") as new_file:
            new_file.write(content)
            os.fchown(new_file.fileno(), status.st_uid, status.st_gid)
            os.fchmod(new_file.fileno(), 0o644 if old_content is None else status.st_mode & 0o777)
        return FileAnswer(old_content)


@contextmanager
def _open_folder(node: Node, place: FilePlace) -> Iterator[int | None]:
    """Provide a descriptor of the file's folder, or None if the volume is closed. An OSError in the block names the file."""
    top = node.locate(place.volume)
    with ExitStack() as stack:
        if place.open_command:
            node.commands.run(*place.open_command)
            stack.callback(node.commands.run, *place.close_command)
        try:
            folder = os.open(top, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, folder)
            if place.is_copied and os.fstat(folder).st_dev == top.parent.stat().st_dev:
                yield None
                return
            for part in place.path.split("/")[:-1]:
                folder = _open_entry(folder, part, os.O_DIRECTORY)
                stack.callback(os.close, folder)
            yield folder
        except OSError as error:
            reason = "its path contains a symbolic link" if "symbolic" in str(error) else error.strerror
            raise Failure(f"{place.volume}/{place.path}: {reason}") from error


def _open_entry(folder: int, name: str, flags: int = 0) -> int:
    return os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | flags, dir_fd=folder)


def _read_file(folder: int, name: str) -> tuple[bytes | None, os.stat_result]:
    """Return the content and status of a file in the open folder. If it is missing, return None and the folder's status."""
    with suppress(FileNotFoundError), open(_open_entry(folder, name), "rb") as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode) or status.st_size > MOST_BYTES:
            raise Failure(f"{name} is not a regular file of at most {MOST_BYTES // 1024} KiB")
        return file.read(), status
    return None, os.fstat(folder)


def _is_paused(node: Node, slice_name: str) -> bool:
    """Return whether the control group of a service's slice is set to be frozen."""
    switches = (node.locate(f"{root}/picluster.slice/{slice_name}/cgroup.freeze") for root in GROUP_ROOTS)
    return any(switch.exists() and switch.read_text().strip() == "1" for switch in switches)
