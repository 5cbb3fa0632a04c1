"""The frame of every daemon beside the agent. Its main thread sleeps until a signal, a descriptor, a request, another thread
or a timer has something for it; whatever may block gets a thread for that time.

    daemon = Daemon()
    daemon.serve(socket, KINDS, handle)
    daemon.call_every(2.0, daemon.create_job(poll))
    order = daemon.run()
"""

from __future__ import annotations

import os
import select
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Protocol

from picluster.core.signal_orders import Order
from picluster.core.system.sd_notify import Supervisor
from picluster.core.system.signals import Signals

if TYPE_CHECKING:
    from picluster.core.interfaces import Callers
    from picluster.core.requests import Answer, Request


Step = Callable[[], object]
INTERNAL_ERROR = b'{"ok": false, "error": "an internal error ended the request; the journal of the daemon has it"}'


class Source(Protocol):
    def fileno(self) -> int:
        """Return the descriptor to wait on, or a negative number while there is none."""
        ...


@dataclass(slots=True)
class _Timer:
    step: Step
    due_s: float
    period_s: float = 0.0


class Job:
    """Work that may block. A call starts it in a thread, unless it still runs. Only one thread at a time may call it."""

    def __init__(self, work: Step) -> None:
        self._work = work
        self._thread: threading.Thread | None = None

    def __call__(self) -> None:
        """Start the work in a new thread, unless its previous run is still going."""
        if self._thread is None or not self._thread.is_alive():
            thread = threading.Thread(target=self._work, daemon=True)
            thread.start()
            self._thread = thread  # only a thread that has started can be joined

    def join(self, timeout_s: float) -> None:
        if self._thread is not None:
            self._thread.join(timeout_s)


class Daemon:
    """The event loop of a daemon.

    Only the main thread may create and use it, except for `call_soon`, `fail` and `stop`. Sources, sockets and timers are
    forgotten when `run` returns, so a daemon that reads its files again sets them up again.
    """

    def __init__(self) -> None:
        self.supervisor = Supervisor()
        self._signals = Signals()
        self._sources: list[tuple[Source, Step | None]] = []
        self._request_sockets: list[tuple[Callers, Callable[[int, bytes], None]]] = []
        self._timers: list[_Timer] = []
        self._steps: deque[Step] = deque()
        self._orders: list[Order] = []
        self._wake_reader, self._wake_writer = os.pipe()
        os.set_blocking(self._wake_writer, False)

    def watch(self, source: Source, step: Step | None = None) -> None:
        """Wake the loop whenever the source is readable, and then call `step`."""
        self._sources.append((source, step))

    def serve(self, callers: Callers, kinds: Collection[type[Request]], handle: Callable[[Request], Answer | None]) -> None:
        """Register the socket, so that `run` answers its requests, each in a thread
        (`picluster.core.requests.answer_request_line`). Return at once.

        `handle` is called in that thread with each request of one of the `kinds`, and returns its answer. An unexpected
        exception is logged, and answered as an internal error.
        """
        from picluster.core.requests import answer_request_line  # noqa: PLC0415  the executor stays small

        def answer(caller: int, line: bytes) -> None:
            try:
                reply = answer_request_line(line, kinds, handle)
            except Exception as error:
                sys.excepthook(type(error), error, error.__traceback__)
                reply = INTERNAL_ERROR
            self.call_soon(partial(callers.queue_reply, caller, reply))

        self._request_sockets.append((callers, lambda caller, line: Job(partial(answer, caller, line))()))

    def call_every(self, period_s: float, step: Step) -> None:
        """Have `run` call `step` at once, and then at multiples of the period. So timers share their wake-ups, also with
        other daemons."""
        self._timers.append(_Timer(step, 0.0, period_s))

    def call_later(self, delay_s: float, step: Step) -> None:
        """Have `run` call `step` once after the delay. If it is scheduled already, postpone it. A periodic timer of the same
        step stays as it is."""
        self._timers = [timer for timer in self._timers if timer.period_s or timer.step != step]
        self._timers.append(_Timer(step, time.monotonic() + delay_s))

    def call_soon(self, step: Step = lambda: None) -> None:
        """Wake the main thread, and have it call `step`. Any thread may use this."""
        self._steps.append(step)
        with suppress(BlockingIOError):  # then it wakes anyway
            os.write(self._wake_writer, b".")

    def create_job(self, work: Step) -> Job:
        """Return a callable that runs the work in a thread. An error of the work ends the daemon, which systemd starts
        again."""

        def run_and_forward_error() -> None:
            try:
                work()
            except Exception as error:
                self.fail(error)

        return Job(run_and_forward_error)

    def fail(self, error: Exception) -> None:
        """Have `run` raise this error of another thread."""
        self.call_soon(partial(_raise, error))

    def stop(self, order: Order = Order.STOP) -> None:
        """Let `run` return, as a signal does."""
        self.call_soon(partial(self._orders.append, order))

    def run(self, turn: Callable[[], float | None] = lambda: None) -> Order:
        """Report readiness to systemd, run the loop until there is an order to stop or reload, and return that order. Stop
        wins over reload. All timers, sources and request sockets are forgotten at the end.

        `turn` is called after every wake-up, and may return after how many seconds it is due again. Raises what a step or a
        job raises.
        """
        self.supervisor.notify_ready()
        try:
            while not self._orders:
                self._run_timers()
                self._wait_and_dispatch(turn())
        finally:
            self._sources = []
            self._request_sockets = []
            self._timers = []
        orders = self._orders
        self._orders = []
        return Order.STOP if Order.STOP in orders else Order.RELOAD

    def close(self) -> None:
        """Restore the signal handlers, and close the socket to systemd. The wake-up pipe stays, since threads may still
        write to it."""
        self._signals.close()
        self.supervisor.close()

    def _run_timers(self) -> None:
        """Call the steps of all timers that are due, and schedule the periodic ones again.

        Missed periods are not made up for.
        """
        now_s = time.monotonic()
        for timer in [timer for timer in self._timers if timer.due_s <= now_s]:
            if timer.period_s:
                timer.due_s = (now_s // timer.period_s + 1) * timer.period_s
            else:
                self._timers = [other for other in self._timers if other is not timer]
            timer.step()

    def _wait_and_dispatch(self, pause_s: float | None) -> None:
        waits_s = [timer.due_s - time.monotonic() for timer in self._timers] + ([] if pause_s is None else [pause_s])
        steps = {descriptor: step for source, step in self._sources if (descriptor := source.fileno()) >= 0}
        read_descriptors = [self._signals.fileno(), self._wake_reader, *steps]
        write_descriptors = []
        for callers, _ in self._request_sockets:
            read_descriptors += callers.filenos()
            write_descriptors += callers.filenos_to_write()
        readable = select.select(read_descriptors, write_descriptors, (), max(0.0, min(waits_s)) if waits_s else None)[0]
        if self._signals.fileno() in readable:
            self._orders += self._signals.take_orders()
        if self._wake_reader in readable:
            os.read(self._wake_reader, 4_096)
        while self._steps:
            self._steps.popleft()()
        for descriptor in readable:
            if step := steps.get(descriptor):
                step()
        for callers, answer in self._request_sockets:
            for caller, line in callers.requests(readable):
                answer(caller, line)
                self._run_timers()  # on a busy board each new thread takes long, and the watchdog must not wait for all
            callers.flush()


def log(text: str) -> None:
    """Write a line to the journal."""
    print(text, file=sys.stderr, flush=True)


def _raise(error: Exception) -> None:
    raise error
