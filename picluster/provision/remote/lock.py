"""A lock, so that one controller at a time changes a node. A second one is told who holds it, and since when. Other locks
keep stopped services from starting while a command works on their data (`picluster.core.stop_owners`).

The kernel releases the lock when the process ends (man 2 flock), so none is left behind. The file's content is only for
messages; it is in /run, which is empty after a boot.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from picluster.provision.remote.card.spare_file import lend_spare_space
from picluster.provision.remote.failure import Busy, Failure, build_write_failure
from picluster.provision.remote.marks import STOP_HAS_ENDED
from picluster.provision.remote.node import Node

LOCK = "/run/picluster-provision.lock"
IMMUTABLE = "/var/lib/picluster-volumes/_immutable"
UNPROTECT = """
import array, fcntl, os, subprocess, sys
parent, path = sys.argv[1:]
subprocess.run(["mount", "--bind", parent, parent], check=True)
folder = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
flags = array.array("l", [0])
fcntl.ioctl(folder, 0x80006601 | flags.itemsize << 16, flags)
flags[0] &= ~0x10
fcntl.ioctl(folder, 0x40006602 | flags.itemsize << 16, flags)
os.fsync(folder)"""
"""`chattr -i`, which a node may lack (man 2 ioctl_iflags). The bind mount shows the folder below an open volume."""
MAX_LOCK_FILE_BYTES = 4_096
TRIES = 80  # 8 s: a controller times out after 12 s


@contextmanager
def lock_node(node: Node, who: str, *, needs_folders: bool = True) -> Iterator[None]:
    """Hold the node's lock during the block, so that no other controller changes it, and lend spare space on a full card.
    `who` is the controller's name, which others are told.

    With `needs_folders`, the folders of closed volumes are made writable, which takes a process for each. Raises Busy or
    Failure.
    """
    import fcntl  # noqa: PLC0415  Windows lacks it

    lock_file = node.locate(LOCK)
    try:
        lock_file.parent.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(lock_file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    except OSError as error:
        raise build_write_failure(LOCK, error) from error
    try:
        _acquire_lock(descriptor, who)
        with suppress(OSError):  # on a full disk only the message is lost
            os.ftruncate(descriptor, 0)
            os.write(descriptor, json.dumps({"who": who or "somebody", "since": time.time()}).encode())
        fcntl.lockf(descriptor, fcntl.LOCK_EX)  # a second kind of lock, with which the replicator makes no controller busy
        if needs_folders:
            _unprotect_folders(node)
        with lend_spare_space(node):
            yield
    finally:
        os.close(descriptor)


def _unprotect_folders(node: Node) -> None:
    """Clear the immutable flag of the volumes' folders in /srv (`picluster.volumes.system.write_guard`). This works
    without the replicator, which may be broken. Raises Failure."""
    parent = node.locate("/srv")
    for note in node.locate(IMMUTABLE).glob("*"):
        folder = parent / note.name
        try:
            if folder.is_dir() and not folder.is_symlink():
                node.commands.run("unshare", "--mount", sys.executable, "-ISc", UNPROTECT, str(parent), str(folder))
            note.unlink(missing_ok=True)
        except (Failure, OSError) as error:
            cause = str(error).splitlines()[-1]
            raise Failure(f"{folder} is still immutable ({cause}). Check dmesg, or delete {note} to continue") from error


def _acquire_lock(descriptor: int, who: str) -> None:
    """Lock the open file, or raise Busy. If the controller `who` itself holds the lock, its earlier run is finishing a step,
    so this waits a few seconds."""
    import fcntl  # noqa: PLC0415  Windows lacks it

    for _ in range(TRIES):
        try:
            return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            busy = _build_busy_error(os.pread(descriptor, MAX_LOCK_FILE_BYTES, 0))
        if busy.who != who:
            break
        time.sleep(0.1)
    raise busy


def _build_busy_error(content: bytes) -> Busy:
    """Return the Busy error for the content of the lock file, with the holder's name and start if they are written
    already."""
    try:
        holder: dict[str, Any] = json.loads(content)
        return Busy(str(holder["who"]), float(holder["since"]))
    except (ValueError, TypeError, LookupError):
        return Busy("somebody", time.time())


@contextmanager
def hold_work_locks(paths: Iterable[Path]) -> Iterator[None]:
    """Raises Failure if the agent has removed one of the files: then the service may be running."""
    import fcntl  # noqa: PLC0415  Windows lacks it

    with ExitStack() as stack:
        for path in paths:
            try:
                lock = stack.enter_context(path.open("rb"))
            except FileNotFoundError:
                raise Failure(STOP_HAS_ENDED) from None
            fcntl.flock(lock, fcntl.LOCK_SH)
            if not os.fstat(lock.fileno()).st_nlink:
                raise Failure(STOP_HAS_ENDED)
        yield
