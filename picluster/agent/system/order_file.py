"""Keeps the orders for services on the card. A thread writes, since a card can pause for longer than a lease lasts.

The file has the cluster's name, then the lines of `picluster.failover.system.boot_state.format_service_orders` and of
`AppMark`.
"""

from __future__ import annotations

import fcntl
import json
import logging
import os
import threading
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.app_marks import MARK_LINE, AppMark, parse_marks
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.services import ServiceOrder
from picluster.core.portable.atomic import write_atomically
from picluster.core.stop_owners import LOCKS_FOLDER_NAME, name_command_lock, name_work_lock
from picluster.failover.system.boot_state import format_service_orders, parse_service_orders

RETRY_S = 5.0
CLOSING_S = 1.0
_LOG = logging.getLogger(__name__)


class OrderFile:
    """A `picluster.core.interfaces.OrderCard`. The threads share only attributes that are replaced as a whole."""

    def __init__(self, path: Path, cluster: str, retry_s: float = RETRY_S) -> None:
        """Read the stored orders, and start the thread that writes changes."""
        self._path = path
        self._cluster = cluster
        self._retry_s = retry_s
        self.stored = self._read_entries()
        self.problem = ""
        self._entries_to_store = self.stored
        self._is_closed = False
        self._changed = threading.Event()
        self._thread = threading.Thread(target=self._keep_writing, name="orders", daemon=True)
        self._thread.start()

    def store(self, orders: Iterable[ServiceOrder | AppMark]) -> None:
        """Have the writing thread replace the stored orders and marks with these. Returns at once.

        The last write error in `problem` is cleared.
        """
        self._entries_to_store = frozenset(orders)
        self.problem = ""  # the card may have been repaired since the last attempt
        self._changed.set()

    def close(self) -> None:
        """Stop the writing thread after a last write.

        Waits only briefly: the next agent finds the orders in the run directory, and stores them.
        """
        self._is_closed = True
        self._changed.set()
        self._thread.join(CLOSING_S)

    def _read_entries(self) -> frozenset[ServiceOrder | AppMark]:
        """Return the orders and marks in the file; none if it is missing, unreadable, or belongs to another cluster."""
        try:
            cluster, *lines = self._path.read_text(encoding="utf-8").splitlines()
            orders = parse_service_orders(line for line in lines if not MARK_LINE.fullmatch(line))
        except FileNotFoundError:
            return frozenset()
        except (OSError, ValueError) as error:
            _LOG.warning("%s cannot be read, so only other nodes know which services were stopped: %s", self._path, error)
            return frozenset()
        return frozenset((*orders, *parse_marks(lines))) if cluster == self._cluster else frozenset()

    def _keep_writing(self) -> None:
        """Write the orders whenever they change, until the file is closed. An error is kept in `problem`, and retried.

        A success updates `stored` and clears `problem`. Closing causes one last attempt.
        """
        is_last = False
        while not is_last:
            self._changed.wait(self._retry_s if self.problem else None)
            self._changed.clear()
            is_last = self._is_closed
            entries = self._entries_to_store
            try:
                if entries != self.stored:
                    self._write_entries(entries)
            except OSError as error:
                if not self.problem:
                    _LOG.warning("stop and start requests cannot be saved in %s: %s", self._path, error.strerror)
                self.problem = error.strerror or str(error)
            else:
                self.stored = entries
                self.problem = ""

    def _write_entries(self, entries: frozenset[ServiceOrder | AppMark]) -> None:
        """Replace the file with these entries. Raises OSError."""
        lines = format_service_orders(entry for entry in entries if isinstance(entry, ServiceOrder))
        lines += [entry.line for entry in entries if isinstance(entry, AppMark)]
        write_atomically(self._path, "\n".join([self._cluster, *sorted(lines), ""]).encode(), 0o600, durable=True)


class StopLockFiles:
    """The lock files by which the processes of a command show that they still run (`picluster.core.stop_owners`).

    The kernel releases a lock when its last process ends, however that happens (man 2 flock). The files are in the
    run directory, so they outlast a restart of the agent, and no boot.

    This is a `picluster.core.interfaces.StopLocks`. Only those who may command the agent can open the files.
    """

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
