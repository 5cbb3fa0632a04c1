"""What a running notifier tells `picluster notify` of itself."""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.notifications.rules.notifier import Notifier
from picluster.notifications.settings import Kind


@frozen_dataclass
class ReceiverStatus:
    id: str
    is_ping: bool
    waiting: tuple[str, ...]
    """The IDs of the messages that it does not have yet."""
    attempts: int
    error: str
    """The error of this node's last attempt; empty after a success."""

    def has_result(self, attempts_before: Mapping[str, int]) -> bool:
        """Return whether the test of this receiver is over: all messages or the ping have arrived, or this node's attempt
        has failed. `attempts_before` has the number of attempts before the test, by receiver ID; only later ones count.

        Messages behind the test count too, since `picluster notify` reports any waiting message as a failure.
        """
        tried = self.attempts > attempts_before.get(self.id, 0)
        return tried if self.is_ping else not self.waiting or (tried and bool(self.error))


@frozen_dataclass
class Status:
    leading: bool
    hears: tuple[str, ...]
    """The names of the nodes whose notifiers this one hears."""
    receivers: tuple[ReceiverStatus, ...]
    problems: tuple[str, ...]
    """The keys of the problems that were announced and have not ended."""
    messages: tuple[str, ...]
    """The IDs of the latest messages."""


def build_notifier_status(notifier: Notifier, now_s: float) -> Status:
    """Return the notifier's status for `picluster notify`: its role, peers, receivers, open problems and messages."""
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
        tuple(sorted(notifier.peers.recent_reports(now_s))),
        tuple(receivers),
        tuple(entry.key for entry in ledger.entries if entry.is_open),
        tuple(message.id for message in ledger.messages),
    )
