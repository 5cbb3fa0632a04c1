"""What a running notifier tells `picluster notify` of itself."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from picluster.notifications.rules.notifier import Notifier
from picluster.notifications.settings import Kind


@dataclass(frozen=True, slots=True)
class ReceiverStatus:
    id: str
    is_ping: bool
    waiting: tuple[str, ...]
    """The IDs of the messages that it does not have yet."""
    attempts: int
    error: str
    """Of this node's last attempt."""

    def has_result(self, message: str, attempts_before: Mapping[str, int]) -> bool:
        """Whether a test has arrived, or this node has tried in vain."""
        tried = self.attempts > attempts_before.get(self.id, 0)
        return tried if self.is_ping else message not in self.waiting or (tried and bool(self.error))


@dataclass(frozen=True, slots=True)
class Status:
    leading: bool
    hears: tuple[str, ...]
    receivers: tuple[ReceiverStatus, ...]
    problems: tuple[str, ...]
    """The keys of those that were told and have not ended."""
    messages: tuple[str, ...]
    """The IDs of the latest."""


def status_of(notifier: Notifier, now_s: float) -> Status:
    ledger = notifier.ledger
    receivers = (
        ReceiverStatus(
            receiver,
            outbox.receiver.kind is Kind.PING,
            tuple(message.id for message in ledger.waiting_for(receiver)),
            outbox.attempts,
            outbox.error,
        )
        for receiver, outbox in notifier.outboxes.items()
    )
    return Status(
        notifier.leading,
        tuple(sorted(notifier.peers.heard(now_s))),
        tuple(receivers),
        tuple(entry.key for entry in ledger.entries if entry.is_open),
        tuple(message.id for message in ledger.messages),
    )
