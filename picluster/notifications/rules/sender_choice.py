"""Which node sends what to a receiver, and when it tries again.

For each receiver the nodes form a queue, and only the first sends. After a failure it goes to the end, so a node without
internet does not hold a message up. A message counts as delivered when the receiver has confirmed it: if its sender dies
before the others learn that, it is sent twice.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence

from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.events import Severity
from picluster.notifications.rules.alert import shorten_to_one_line
from picluster.notifications.rules.ledger import MOST_MESSAGES, Message
from picluster.notifications.rules.reports import Turn
from picluster.notifications.settings import Kind, Receiver

FIRST_RETRY_S = 5.0
LAST_RETRY_S = 60.0
PING_S = 50.0
"""The time from the end of one ping to the next. It is less than a minute, since Uptime Kuma has no grace period."""
REJOIN_S = 4.0
"""A node without a majority waits so long after it has reached the receiver. If its cable was just plugged in again, it
learns meanwhile that the others have told the owner."""
MOST_SINGLE = 5
"""If more messages than this are waiting, they are sent as one."""
LINE_BYTES = 75
"""`MOST_MESSAGES` lines with their times stay below the 4,096 bytes of a message of ntfy."""


class Action(enum.Enum):
    SEND = "send"
    CONNECT = "connect"
    """A connection without a request, which shows whether the receiver can be reached."""
    PING = "ping"


@frozen_dataclass
class Attempt:
    receiver: Receiver
    action: Action
    messages: tuple[Message, ...] = ()
    ids: tuple[str, ...] = ()
    """The messages of the ledger that these stand for."""


class Outbox:
    """This node's attempts for one receiver."""

    def __init__(self, receiver: Receiver) -> None:
        self.receiver = receiver
        self.turn = Turn(receiver.id)
        self.error = ""
        """Why the last attempt failed."""
        self.attempts = 0
        """The number of attempts that have ended."""
        self.under_way: tuple[Message, ...] = ()
        self._retry_s = FIRST_RETRY_S
        self._next_s = 0.0
        self._reached = False
        self._forced = False

    def is_first(self, own_node: str, others: Mapping[str, Turn]) -> bool:
        """Return whether this node is first in the queue of senders, and no other node is sending. `own_node` is this node's
        name; of equal turns, the lower name goes first.

        `others` are the turns of the nodes that are heard.
        """
        return all(not turn.busy and (self.turn.number, own_node) < (turn.number, node) for node, turn in others.items())

    def hurry(self) -> None:
        """End the pause after a failure, and allow a ping out of turn, so that a test goes out at once."""
        self._next_s = 0.0
        self._forced = self.receiver.kind is Kind.PING

    def begin(self, waiting: Sequence[Message], now_s: float, *, is_first: bool, has_majority: bool) -> Attempt | None:
        """Return the next attempt (ping, connect or send) and mark it as under way, or None if this node has none to make
        now. A ping needs `has_majority` (this node is part of the majority), unless `hurry` has forced it, which lasts for
        one attempt.

        `is_first` says whether this node heads the queue of senders; if not, it makes only a forced attempt. Without a
        majority it tests the connection before it sends. Messages go one at a time, or all together if more than
        `MOST_SINGLE` wait.
        """
        if self.turn.busy or now_s < self._next_s or not (is_first or self._forced):
            return None
        if self.receiver.kind is Kind.PING and (has_majority or self._forced):
            attempt = Attempt(self.receiver, Action.PING)
        elif not waiting:
            return None
        elif not has_majority and not self._reached:
            attempt = Attempt(self.receiver, Action.CONNECT)
        else:
            attempt = Attempt(self.receiver, Action.SEND, tuple(waiting if len(waiting) > MOST_SINGLE else waiting[:1]))
        self.turn = replace(self.turn, busy=True)
        self.under_way = attempt.messages
        self._forced = False
        return attempt

    def finish(self, attempt: Attempt, error: str, others: Mapping[str, Turn], now_s: float) -> None:
        """Record the end of an attempt, and schedule the next. `error` is empty after a success, and `others` are the other
        nodes' places in the queue. Nothing is under way afterwards. A successful connection test only allows sending after
        `REJOIN_S`; any other result is counted and replaces the stored error.

        After an error, this node goes to the end of the queue of senders, and doubles its pause.
        """
        self.turn = replace(self.turn, busy=False)
        self._reached = attempt.action is Action.CONNECT and not error
        self.under_way = ()
        if self._reached:
            self._next_s = now_s + REJOIN_S
            return
        self.error = error
        self.attempts += 1
        if error:
            self.turn = replace(self.turn, number=max(turn.number for turn in (self.turn, *others.values())) + 1)
            self._next_s = now_s + self._retry_s
            self._retry_s = min(2 * self._retry_s, LAST_RETRY_S)
        else:
            self._next_s = now_s + PING_S * (attempt.action is Action.PING)
            self._retry_s = FIRST_RETRY_S


def combine_messages(messages: Sequence[Message], times: Sequence[str]) -> Message:
    """Combine many messages into one, with a line for each title. `times` are their times as text."""
    lines = [
        f"{time_text}  {shorten_to_one_line(message.title, LINE_BYTES)}"
        for time_text, message in zip(times, messages, strict=True)
    ]
    dropped = ["Earlier ones may have been dropped."] if len(messages) >= MOST_MESSAGES else []
    severity = max((message.severity for message in messages), key=list(Severity).index)
    about = tuple(dict.fromkeys(key for message in messages for key in message.about))
    text = "\n".join([*dropped, *lines, "For the current state: picluster status"])
    return Message(messages[-1].id, f"{len(messages)} delayed messages", text, severity, messages[-1].at_s, about)
