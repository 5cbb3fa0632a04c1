"""Looks at the card for the executor, in a thread: a card can pause for ten seconds, and even `stat` may need it.

The kernel usually answers from memory. So the caller gives the thread a moment, and gets a fresh answer: an update that has
just installed an image must not hear that there is none. Only while the card is slow, the last answer stands in.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from queue import SimpleQueue
from typing import Any, Generic, TypeVar

Value = TypeVar("Value")

PATIENCE_S = 0.02
"""How long the caller waits for all questions of one turn together."""
REST_S = 1.0
"""After so long without a question, the next one brings all those of the turn before, in one exchange with the thread."""
KEPT_S = 10.0
"""An answer is forgotten if nobody has asked for it for this long."""


@dataclass(slots=True)
class _CardQuery(Generic[Value]):
    look: Callable[[], Value]
    answer: Value
    asked_s: float = 0.0
    turn: int = -1
    """The turn in which it was last queued."""
    error: Exception | None = None
    under_way: threading.Lock = field(default_factory=threading.Lock)


class CardReader:
    """Runs reads of the card in a background thread. Only one thread may call it."""

    def __init__(self, patience_s: float = PATIENCE_S, now_s: Callable[[], float] = time.monotonic) -> None:
        """Start the background thread. `patience_s` is the time that all reads of one turn may take."""
        self._patience_s = patience_s
        self._remaining_s = patience_s
        self._now_s = now_s
        self._turn = 0
        self._asked_s = 0.0
        self._asked: dict[object, _CardQuery[Any]] = {}
        """The questions since the last rest."""
        self._questions: dict[object, _CardQuery[Any]] = {}
        self._waiting: SimpleQueue[_CardQuery[Any] | None] = SimpleQueue()
        self._last_question: _CardQuery[Any] | None = None
        threading.Thread(target=self._run_queued_reads, name="card", daemon=True).start()

    def begin_turn(self) -> None:
        """Renew the time that reads may take in this turn. A card that still owes an answer gets none."""
        self._turn += 1
        is_behind = self._last_question is not None and self._last_question.under_way.locked()
        self._remaining_s = 0.0 if is_behind else self._patience_s

    def ask(self, read: Callable[..., Value], *names: str, unknown: Value) -> Value:
        """Run `read(*names)` in the background thread, and return its result or raise its error.

        While the card is slow, the last result is returned, or else `unknown`. The wait uses up a time budget that all reads
        share. A read is queued once in a turn at most, and not while it is under way. A result is dropped if nobody has
        asked for it for `KEPT_S`.
        """
        if (read, names) not in self._questions:
            self._questions[read, names] = _CardQuery(partial(read, *names), unknown)
        question: _CardQuery[Value] = self._questions[read, names]
        now_s = self._now_s()
        if now_s > question.asked_s + KEPT_S:
            question.answer = unknown
        question.asked_s = now_s
        awaited: _CardQuery[Any] = question
        self._queue(question)
        if now_s > self._asked_s + REST_S:
            earlier, self._asked = self._asked, {}
            for other in earlier.values():
                self._queue(other)
            awaited = self._last_question or question
        self._asked_s = now_s
        self._asked[read, names] = question
        if self._remaining_s > 0 and awaited.under_way.acquire(timeout=self._remaining_s):
            awaited.under_way.release()
        self._remaining_s -= self._now_s() - now_s
        if question.error is not None:
            raise question.error
        return question.answer

    def _queue(self, question: _CardQuery[Any]) -> None:
        if question.turn != self._turn and question.under_way.acquire(blocking=False):
            question.turn = self._turn
            self._last_question = question
            self._waiting.put(question)

    def close(self) -> None:
        """Tell the background thread to end."""
        self._waiting.put(None)

    def _run_queued_reads(self) -> None:
        while (question := self._waiting.get()) is not None:
            try:
                question.answer = question.look()
                question.error = None
            except Exception as error:
                question.error = error
            question.under_way.release()
