"""Makes signals readable: the handler stores the order, and Python's wakeup descriptor ends the loop's wait
(https://docs.python.org/3/library/signal.html#signal.set_wakeup_fd).
"""

from __future__ import annotations

import signal
import socket
from contextlib import suppress
from types import FrameType

from picluster.core.signal_orders import Order

ORDERS_BY_SIGNAL = {signal.SIGTERM: Order.STOP, signal.SIGINT: Order.STOP, signal.SIGHUP: Order.RELOAD}


class Signals:
    """The port `Orders`, by signals. Only the main thread may create it, and only one at a time."""

    def __init__(self) -> None:
        """Install handlers for SIGTERM, SIGINT and SIGHUP, and a socket by which they wake the loop."""
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._wake_reader.setblocking(False)
        self._wake_writer.setblocking(False)
        self._pending_orders: list[Order] = []
        self._previous_wakeup_fd = signal.set_wakeup_fd(self._wake_writer.fileno(), warn_on_full_buffer=False)
        self._previous_handlers = {number: signal.signal(number, self._record_order) for number in ORDERS_BY_SIGNAL}

    def fileno(self) -> int:
        return self._wake_reader.fileno()

    def take_orders(self) -> list[Order]:
        """Return the orders to stop or reload that signals have given since the last call."""
        with suppress(BlockingIOError):
            while self._wake_reader.recv(4_096):
                pass
        orders = self._pending_orders
        self._pending_orders = []
        return orders

    def close(self) -> None:
        """Restore the previous handlers."""
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        signal.set_wakeup_fd(self._previous_wakeup_fd)
        self._wake_reader.close()
        self._wake_writer.close()

    def _record_order(self, number: int, _frame: FrameType | None) -> None:
        self._pending_orders.append(ORDERS_BY_SIGNAL[signal.Signals(number)])
