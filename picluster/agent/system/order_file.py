"""Keeps the orders for services on the card. A thread writes, since a card can pause for longer than a lease lasts.

The file has the cluster's name, then the lines of `picluster.failover.system.boot_state.format_service_orders` and of
`AppMark`.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable
from pathlib import Path

from picluster.core.app_marks import MARK_LINE, AppMark, parse_marks
from picluster.core.model.services import ServiceOrder
from picluster.core.portable.atomic import write_atomically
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
