"""The lock files by which the processes of a command show that they still run (`picluster.core.stop_owners`).

The kernel releases a lock when its last process ends, however that happens (man 2 flock). The files are in the run
directory, so they outlast a restart of the agent, and no boot.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.services import ServiceOrder
from picluster.core.portable.atomic import write_atomically
from picluster.core.stop_owners import LOCKS_FOLDER_NAME, name_command_lock, name_work_lock


class StopLockFiles:
    """A `picluster.core.interfaces.StopLocks`. Only those who may command the agent can open the files."""

    def __init__(self, run_dir: Path) -> None:
        self._folder = run_dir / LOCKS_FOLDER_NAME
        self._orders_file = self._folder / "orders.json"

    def read_orders(self) -> tuple[ServiceOrder, ...]:
        """An unreadable file is ignored, since the other nodes know the orders as well."""
        try:
            return tuple(from_plain(ServiceOrder, order) for order in json.loads(self._orders_file.read_bytes()))
        except (OSError, TypeError, ValueError):
            return ()

    def store_orders(self, orders: Collection[ServiceOrder]) -> None:
        self._folder.mkdir(exist_ok=True)
        self._folder.chmod(0o750)
        write_atomically(self._orders_file, json.dumps(to_plain(tuple(orders))).encode())
        for path in (path for order in orders for path in self._locate_locks(order)):
            path.touch()
            path.chmod(0o640)

    def is_in_use(self, order: ServiceOrder) -> bool:
        for path in self._locate_locks(order):
            with _lock_if_unused(path) as is_unused:
                if not is_unused:
                    return True
        return False

    def remove_locks(self, order: ServiceOrder) -> bool:
        command_lock, work_lock = self._locate_locks(order)
        with _lock_if_unused(work_lock) as is_unused:
            if is_unused:  # under the lock, so that a process which has just opened the file finds it gone
                work_lock.unlink(missing_ok=True)
                command_lock.unlink(missing_ok=True)
        return is_unused

    def _locate_locks(self, order: ServiceOrder) -> tuple[Path, Path]:
        assert order.owner is not None
        names = order.owner.identity, order.service
        return self._folder / name_command_lock(*names), self._folder / name_work_lock(*names)


@contextmanager
def _lock_if_unused(path: Path) -> Iterator[bool]:
    """Yield whether no process has the lock. After an error, such as a lack of descriptors, it counts as used."""
    descriptor = None
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        is_unused = True
    except OSError as error:
        is_unused = isinstance(error, FileNotFoundError)
    try:
        yield is_unused
    finally:
        if descriptor is not None:
            with suppress(OSError):
                os.close(descriptor)
