"""The queue between worker threads and the terminal, for messages and questions.

Only the main thread, which gets Ctrl-C, uses the terminal. So lines never mix, the display stands still while a password is
typed, and the terminal's echo is always restored.
"""

from __future__ import annotations

import queue
import threading
from concurrent.futures import Future
from dataclasses import field
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.errors import AccessError
from picluster.provision.nodes.progress import Progress


class Watcher(Protocol):
    """Shows progress and asks questions, at a terminal or in a log. Called by one thread only."""

    def handle_progress(self, progress: Progress) -> None:
        """Show or record a node's progress message."""

    def answer(self, question: str, *, secret: bool) -> str:
        """Ask the user a question, and return the answer, which is not echoed if it is secret. Raises AccessError without a
        terminal."""
        ...

    def tick(self) -> None:
        """Redraw any animation. This is called several times a second."""
        ...


@frozen_dataclass
class PendingQuestion:
    """A question for the thread that has the terminal."""

    question: str
    secret: bool
    reply: Future[str] = field(default_factory=Future)


class Prompts:
    """A queue of messages and questions from worker threads. The thread that has created it reads it."""

    def __init__(self, watcher: Watcher) -> None:
        self.watcher = watcher
        self._queue: queue.SimpleQueue[object] = queue.SimpleQueue()
        self._terminal_thread_id = threading.get_ident()
        self._closed = False

    def emit(self, progress: Progress) -> None:
        self.put(progress)

    def put(self, message: object) -> None:
        self._queue.put(message)

    def ask(self, question: str, *, secret: bool = True) -> str:
        """Ask the user a question from any thread, and wait for the answer. Raises AccessError if nobody answers. With
        `secret`, which is the default, the answer is not echoed."""
        if threading.get_ident() == self._terminal_thread_id:
            return self.watcher.answer(question, secret=secret)
        pending = PendingQuestion(question, secret)
        self.put(pending)
        if self._closed:
            self.close()
        return pending.reply.result()

    def take_next(self, timeout_s: float) -> object:
        """Take the next message from the queue, or return None if none arrives in time."""
        try:
            return self._queue.get(timeout=timeout_s)
        except queue.Empty:
            return None

    def answer(self, pending: PendingQuestion) -> None:
        """Put a queued question to the user, and hand the answer or an error to the asking thread, so that it never waits
        for ever."""
        try:
            pending.reply.set_result(self.watcher.answer(pending.question, secret=pending.secret))
        except BaseException as error:
            refusal = error if isinstance(error, AccessError) else AccessError("nobody answered")
            pending.reply.set_exception(refusal)
            if refusal is not error:
                raise

    def reopen(self) -> None:
        """Accept questions again after `close`."""
        self._closed = False

    def close(self) -> None:
        """Refuse queued and later questions, since no thread answers them any more. Other messages stay in the queue."""
        self._closed = True
        other_messages = []
        while (message := self.take_next(0)) is not None:
            if isinstance(message, PendingQuestion):
                message.reply.set_exception(AccessError("nobody answered"))
            else:
                other_messages.append(message)
        for message in other_messages:
            self.put(message)
