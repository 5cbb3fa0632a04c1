"""Withdraws what a node wrote without a majority while the others had one: it was only cut off, and they have told that."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.notifications.rules.alert import Topic
from picluster.notifications.rules.ledger import Entry, Ledger, Message


class Withdrawals:
    def __init__(self, node: str, receivers: Collection[str], stored: Ledger) -> None:
        self._node, self._receivers = node, receivers
        self._written_s: dict[str, float] = {}
        """When this run wrote its messages without a majority, by a monotonic clock."""
        self._stored_s = {message.id: message.at_s for message in stored.messages if message.minority and message.waiting}
        """Those of earlier runs, in seconds since 1970."""

    def written_alone(self, ids: Iterable[str], now_s: float) -> None:
        self._written_s |= dict.fromkeys(ids, now_s)

    def awaits_peers(self, ledger: Ledger) -> bool:
        """Whether a message of an earlier run still waits, which only the ledger of another node can refute."""
        return any(message.waiting and message.id in self._stored_s for message in ledger.messages)

    def apply(self, ledger: Ledger, majority_since_s: float, under_way: Collection[str]) -> Ledger:
        """Another node has had a majority since then. That time cannot be compared with those before a boot; but only a
        node with a majority notes in the ledger since when this one is down."""
        down = ledger.entry(Topic.NODE.key(self._node))
        refuted = {name for name, at_s in self._written_s.items() if majority_since_s < at_s}
        refuted |= {name for name, at_s in self._stored_s.items() if down.is_open and down.since_s < at_s}
        for message in ledger.messages:
            if message.id in refuted and message.id not in under_way and self._is_untold(message, ledger):
                ledger = ledger.delivered((message.id,), self._receivers).with_entries([Entry(Topic.MAJORITY.key())])
        return ledger

    def _is_untold(self, message: Message, ledger: Ledger) -> bool:
        """The owner gets a message and its end, or neither."""
        ends = (later for later in ledger.messages if later.resolved and later.number > message.number)
        is_ended = any(message.about[0] in end.about for end in ends)
        return not is_ended and bool(message.waiting) and set(message.waiting) == set(self._receivers)
