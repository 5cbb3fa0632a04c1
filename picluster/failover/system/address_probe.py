"""Probes an address hundreds of times a second, and records when it answers. Needs no root.

Each probe starts a TCP connection. The kernel itself refuses it if no program listens (RFC 9293 section 3.10.7.1), so this
measures when the address answers, and not when a service is ready. Linux does not limit refusals, while it sends only one
ICMP answer to UDP per second (man 7 icmp, icmp_ratelimit). An accepted connection is reset at once, which leaves no state on
either side (man 7 socket, SO_LINGER of zero).

A probe is given up before the kernel would repeat it after a second (RFC 6298 section 2.1), so an answer always belongs to
the time of its probe.
"""

from __future__ import annotations

import errno
import selectors
import socket
import threading
import time
from types import TracebackType
from typing import Self

from picluster.core.model.inventory import IPAddress
from picluster.core.model.probe import Probe
from picluster.core.portable.sockets import allow_fast_probing, open_probe_socket
from picluster.core.system.clock import BootClock

PORT = 9
"""The default TCP port, `discard` (RFC 863), which is rarely in use."""
INTERVAL_NS = 2_000_000
"""500 probes a second."""
PROBE_TIMEOUT_NS = 800_000_000
IN_PROGRESS_ERRNOS = frozenset({errno.EINPROGRESS, errno.EWOULDBLOCK})


class TcpProber:
    """Probes in its own thread while the context lasts."""

    def __init__(
        self, address: IPAddress, port: int = PORT, interval_ns: int = INTERVAL_NS, *, accepted: bool = False
    ) -> None:
        """Prepare to probe the address. With `accepted`, a refused connection does not count as an answer, so that a service
        is measured."""
        self.interval_ns = interval_ns
        self._answer_errnos = {0} if accepted else {0, errno.ECONNREFUSED}
        self._target = (str(address), port)
        self._family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        self._clock = BootClock()
        self._selector = selectors.DefaultSelector()
        self._sent_ns: list[int] = []
        self._answered_ns: dict[int, int] = {}
        """When the answer came, by the probe's number."""
        self._waiting: dict[int, socket.socket] = {}
        """Probes without an answer, by number, the oldest first."""
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._probe_until_stopped, name="prober", daemon=True)

    def now_ns(self) -> int:
        return self._clock.now_ns()

    def probes(self, since_ns: int) -> list[Probe]:
        """Return the probes that were sent since `since_ns`, in order. The latest ones may still be answered."""
        with self._lock:
            first = (
                next((number for number in reversed(range(len(self._sent_ns))) if self._sent_ns[number] < since_ns), -1) + 1
            )
            return [
                Probe(self._sent_ns[number], self._answered_ns.get(number)) for number in range(first, len(self._sent_ns))
            ]

    def __enter__(self) -> Self:
        """Start the probing thread."""
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._stopped.set()
        self._thread.join()
        for number in list(self._waiting):
            self._close_probe(number)
        self._selector.close()

    @allow_fast_probing()
    def _probe_until_stopped(self) -> None:
        """Send a probe at each interval and collect the answers, until the context ends. This is the thread's loop."""
        due_ns = self.now_ns()
        while not self._stopped.is_set():
            now_ns = self.now_ns()
            if now_ns >= due_ns:
                self._send_probe(now_ns)
                due_ns = max(due_ns, now_ns - self.interval_ns) + self.interval_ns  # missed probes are not sent later
            self._wait_for_answers(max(0, due_ns - self.now_ns()))
            self._close_expired_probes(self.now_ns())

    def _send_probe(self, now_ns: int) -> None:
        """Start one TCP connection without waiting for it, and record its sending time. It joins the waiting probes. If no
        socket can be opened, it counts as unanswered."""
        number = len(self._sent_ns)
        with self._lock:
            self._sent_ns.append(now_ns)
        try:
            connection = open_probe_socket(self._family)
        except OSError:
            return  # no descriptor left: counts as a probe without an answer
        outcome = connection.connect_ex(self._target)
        self._waiting[number] = connection
        if outcome in IN_PROGRESS_ERRNOS:
            self._selector.register(connection, selectors.EVENT_WRITE, number)
        else:
            self._handle_outcome(number, outcome)

    def _wait_for_answers(self, timeout_ns: int) -> None:
        if not self._waiting:  # Windows cannot select among no sockets
            time.sleep(timeout_ns / 1e9)
            return
        for key, _ in self._selector.select(timeout_ns / 1e9):
            connection = self._waiting[key.data]
            self._handle_outcome(key.data, connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))

    def _handle_outcome(self, number: int, outcome: int) -> None:
        """Close a probe, and record the time if its `outcome`, an errno or 0, counts as an answer. An error such as a
        missing route does not. `number` is the probe's index in the order of sending."""
        if outcome in self._answer_errnos:
            now_ns = self.now_ns()
            with self._lock:
                self._answered_ns[number] = now_ns
        self._close_probe(number)

    def _close_expired_probes(self, now_ns: int) -> None:
        while self._waiting and now_ns - self._sent_ns[number := next(iter(self._waiting))] > PROBE_TIMEOUT_NS:
            self._close_probe(number)

    def _close_probe(self, number: int) -> None:
        connection = self._waiting.pop(number)
        if connection in self._selector.get_map():
            self._selector.unregister(connection)
        connection.close()


class RequestProber(TcpProber):
    """Sends a request on each connection. Only a reply that begins like one of `replies` counts as an answer."""

    def __init__(self, address: IPAddress, port: int, interval_ns: int, request: bytes, replies: tuple[bytes, ...]) -> None:
        super().__init__(address, port, interval_ns, accepted=True)
        self._request = request
        self._replies = replies

    def _handle_outcome(self, number: int, outcome: int) -> None:
        """Send the request once a probe has connected. When the reply or an error arrives, close the probe and record
        whether it was answered. `number` is the probe's index, and `outcome` the errno of its connection, or 0. A reply with
        an unexpected beginning counts as a refused connection."""
        connection = self._waiting[number]
        key = self._selector.get_map().get(connection)
        try:
            if key and key.events == selectors.EVENT_READ:
                outcome = 0 if connection.recv(64).startswith(self._replies) else errno.ECONNREFUSED
            elif outcome == 0:
                connection.sendall(self._request)
                watch = self._selector.modify if key else self._selector.register
                watch(connection, selectors.EVENT_READ, number)
                return
        except OSError:
            outcome = errno.ECONNREFUSED
        super()._handle_outcome(number, outcome)
