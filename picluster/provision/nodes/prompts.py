"""The queue between worker threads and the terminal, for messages and questions.

Only the main thread, which gets Ctrl-C, uses the terminal. So lines never mix, the display stands still while a password is
typed, and the terminal's echo is always restored.
"""

from __future__ import annotations

import queue
import threading
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Protocol

from picluster.errors import AccessError
from picluster.provision.nodes.progress import Progress


class Watcher(Protocol):
    """Shows progress and asks questions, at a terminal or in a log. Called by one thread only."""

    def hear(self, progress: Progress) -> None: ...

    def answer(self, question: str, *, secret: bool) -> str:
        """The typed answer, without echo if it is secret. Raises AccessError without a terminal."""
        ...

    def tick(self) -> None:
        """Called several times a second, to update animations."""
        ...


@dataclass(frozen=True, slots=True)
class Asked:
    """A question for the thread that has the terminal."""

    question: str
    secret: bool
    reply: Future[str] = field(default_factory=Future)


class Prompts:
    """A queue that the thread that created it serves."""

    def __init__(self, watcher: Watcher) -> None:
        self.watcher = watcher
        self._arrivals: queue.SimpleQueue[object] = queue.SimpleQueue()
        self._server = threading.get_ident()
        self._closed = False

    def emit(self, progress: Progress) -> None:
        self.put(progress)

    def put(self, arrival: object) -> None:
        """Queue anything for the serving thread."""
        self._arrivals.put(arrival)

    def ask(self, question: str, *, secret: bool = True) -> str:
        """The person's answer; from any thread. Raises AccessError if there is none."""
        if threading.get_ident() == self._server:
            return self.watcher.answer(question, secret=secret)
        asked = Asked(question, secret)
        self.put(asked)
        if self._closed:
            self.close()
        return asked.reply.result()

    def next(self, most_s: float) -> object:
        """The next item; None if none arrives in so many seconds."""
        try:
            return self._arrivals.get(timeout=most_s)
        except queue.Empty:
            return None

    def answer(self, asked: Asked) -> None:
        """Ask the person, and always set the reply, so that the asking thread never waits for ever."""
        try:
            asked.reply.set_result(self.watcher.answer(asked.question, secret=asked.secret))
        except BaseException as error:
            refusal = error if isinstance(error, AccessError) else AccessError("nobody answered")
            asked.reply.set_exception(refusal)
            if refusal is not error:
                raise

    def reopen(self) -> None:
        self._closed = False

    def close(self) -> None:
        """Refuse present and later questions, since no thread serves them any more; other items stay for `next`."""
        self._closed = True
        kept = []
        while (arrival := self.next(0)) is not None:
            if isinstance(arrival, Asked):
                arrival.reply.set_exception(AccessError("nobody answered"))
            else:
                kept.append(arrival)
        for arrival in kept:
            self.put(arrival)
