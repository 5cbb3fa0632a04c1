"""What the owner has been told, and which messages still wait. Every notifier has a copy, and stores it.

Copies are merged in any order with the same result (a state-based CRDT), so no majority is needed.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property

from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.events import Severity

MOST_MESSAGES = 40
"""The number of messages that the ledger keeps. Older ones are dropped, delivered or not."""


@frozen_dataclass
class Entry:
    """What was said last about one condition. Times are seconds since 1970."""

    key: str
    version: int = 0
    """A number that grows with each change; the highest wins a merge."""
    severity: Severity = Severity.INFO
    """INFO: the problem has ended."""
    group: str = ""
    """Problems that were told in one message share the key of the first, and end in one message."""
    since_s: float = 0.0
    begins_s: tuple[float, ...] = ()
    """The last few times at which the problem was announced."""
    flapping: bool = False
    lasting: bool = False
    """Whether the owner was told that a flapping problem does not go away any more."""

    @property
    def is_open(self) -> bool:
        """Whether the problem was announced and has not ended."""
        return self.severity is not Severity.INFO


@frozen_dataclass
class Message:
    id: str
    """Notifiers that say the same independently choose the same ID, so only one message is left after a merge."""
    title: str
    text: str
    severity: Severity
    at_s: float
    about: tuple[str, ...] = ()
    """The keys of its conditions."""
    resolved: bool = False
    minority: bool = False
    """Whether its author had no majority. Such a message is withdrawn if the other nodes had one."""
    number: int = 0
    """The message's place in the order. Clocks cannot give that: a Pi boots with the time of its last shutdown."""
    waiting: tuple[str, ...] = ()
    """The IDs of the receivers that do not have it yet."""


@dataclass(frozen=True)
class Ledger:
    entries: tuple[Entry, ...] = ()
    messages: tuple[Message, ...] = ()
    """The latest messages, the oldest first."""

    @cached_property
    def digest(self) -> int:
        """A checksum of the ledger, which is equal for copies that a merge would not change."""
        entries = [(entry.key, *_rank_entry(entry)) for entry in self.entries]
        return zlib.crc32(
            repr((entries, [(message.id, message.number, message.waiting) for message in self.messages])).encode()
        )

    def entry(self, key: str) -> Entry:
        """Return the entry with this key, or a blank one if there is none."""
        return self._entries_by_key.get(key) or Entry(key)

    @cached_property
    def _entries_by_key(self) -> dict[str, Entry]:
        return {entry.key: entry for entry in self.entries}

    def with_entries(self, changed: Iterable[Entry]) -> Ledger:
        """Return a copy of the ledger with these entries added or replaced, each with its next version."""
        return self.merge(Ledger(tuple(replace(entry, version=self.entry(entry.key).version + 1) for entry in changed)))

    def with_message(self, message: Message, receivers: Iterable[str]) -> Ledger:
        """Return a copy of the ledger with the message appended, waiting for these receivers."""
        number = self.messages[-1].number + 1 if self.messages else 1
        return self.merge(Ledger(messages=(replace(message, number=number, waiting=tuple(sorted(receivers))),)))

    def mark_delivered(self, ids: Collection[str], receivers: Collection[str]) -> Ledger:
        """Return a copy of the ledger in which the messages with these IDs no longer wait for these receivers."""
        updated_messages = (
            replace(message, waiting=tuple(receiver for receiver in message.waiting if receiver not in receivers))
            for message in self.messages
            if message.id in ids
        )
        return self.merge(Ledger(messages=tuple(updated_messages)))

    def waiting_for(self, receiver: str) -> tuple[Message, ...]:
        """Return the messages that the receiver with this ID does not have yet, the oldest first."""
        return tuple(message for message in self.messages if receiver in message.waiting)

    def merge(self, other: Ledger) -> Ledger:
        """Return the union of both ledgers: the newest version of each entry, and the latest messages."""
        if not other.entries and not other.messages:
            return self
        entries = {entry.key: entry for entry in sorted((*self.entries, *other.entries), key=_rank_entry)}
        messages = {message.id: message for message in self.messages}
        for message in other.messages:
            messages[message.id] = _merge_message(messages.get(message.id, message), message)
        in_order = sorted(messages.values(), key=lambda message: (message.number, message.id))
        return Ledger(tuple(entries[key] for key in sorted(entries)), tuple(in_order[-MOST_MESSAGES:]))


def _rank_entry(entry: Entry) -> tuple[int, bool, float, str]:
    """Return the sort key that decides which copy of an entry wins a merge, chiefly the higher version."""
    return entry.version, entry.is_open, entry.since_s, repr(entry)


def _merge_message(first: Message, second: Message) -> Message:
    """Merge two copies of a message, so that it waits only for the receivers for which both copies wait.

    A message that all receivers have loses its text, which keeps datagrams short.
    """
    newer = max(first, second, key=lambda message: (message.number, message.at_s, message.title))
    waiting = tuple(receiver for receiver in first.waiting if receiver in second.waiting)
    return replace(newer, waiting=waiting, text=newer.text if waiting else "")
