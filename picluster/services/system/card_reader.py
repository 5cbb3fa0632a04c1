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
"""For all questions of one turn together."""
KEPT_S = 10.0
"""An answer is forgotten if nobody has asked for so long."""


@dataclass(slots=True)
class _Question(Generic[Value]):
    look: Callable[[], Value]
    answer: Value
    asked_s: float = 0.0
    error: Exception | None = None
    under_way: threading.Lock = field(default_factory=threading.Lock)


class CardReader:
    """For one calling thread."""

    def __init__(self, patience_s: float = PATIENCE_S, now_s: Callable[[], float] = time.monotonic) -> None:
        self._patience_s = patience_s
        self._left_s = patience_s
        self._now_s = now_s
        self._questions: dict[object, _Question[Any]] = {}
        self._waiting: SimpleQueue[_Question[Any] | None] = SimpleQueue()
        self._last: _Question[Any] | None = None
        threading.Thread(target=self._work, name="card", daemon=True).start()

    def begin_turn(self) -> None:
        """A card that still owes an answer gets no more time."""
        is_behind = self._last is not None and self._last.under_way.locked()
        self._left_s = 0.0 if is_behind else self._patience_s

    def ask(self, look: Callable[..., Value], *names: str, unknown: Value) -> Value:
        """`look(*names)`; while the card is slow its last result, or else `unknown`. Raises what `look` has raised."""
        if (look, names) not in self._questions:
            self._questions[look, names] = _Question(partial(look, *names), unknown)
        question: _Question[Value] = self._questions[look, names]
        now_s = self._now_s()
        if now_s > question.asked_s + KEPT_S:
            question.answer = unknown
        question.asked_s = now_s
        if question.under_way.acquire(blocking=False):
            self._last = question
            self._waiting.put(question)
        if self._left_s > 0 and question.under_way.acquire(timeout=self._left_s):
            question.under_way.release()
        self._left_s -= self._now_s() - now_s
        if question.error is not None:
            raise question.error
        return question.answer

    def close(self) -> None:
        self._waiting.put(None)

    def _work(self) -> None:
        while (question := self._waiting.get()) is not None:
            try:
                question.answer = question.look()
                question.error = None
            except Exception as error:
                question.error = error
            question.under_way.release()
