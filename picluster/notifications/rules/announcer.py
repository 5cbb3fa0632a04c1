"""Turns alerts into messages: one when a problem has lasted, one for its end. Only the leading notifier does this.

Problems with one cause share a message and its end: a node with the services that it took down, or the backups of one night.
A problem that keeps coming back is told once more as flapping, and then not until it has been gone for `STABLE_S`.

A lost majority often cannot be told until it is back, as when the switch was off. The owner then gets one message.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.events import Severity
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.notifications.rules.alert import Alert, Topic, join_sentences, shorten_to_one_line, subject_of, topic_of
from picluster.notifications.rules.alert_timers import BOOT_S, FLAPPING_WITHIN_S, AlertTimers, TimedAlert
from picluster.notifications.rules.ledger import Entry, Ledger, Message

MAJORITY = Topic.MAJORITY.key()
PAST_TITLE = "The cluster had no majority for a while"
PAST_TEXT = "Some or all Pis could not reach each other, and no message could be sent until now"
FLAPPING_TIMES = 4
STABLE_S = 1_800.0
LASTING_S = 300.0
"""A flapping problem that stays for so long is told once more."""
RECOVERY_S = 120.0
"""How long the end of a problem waits for the rest: other problems of its message, or services that lack a successor."""
TITLE_BYTES = 150
TEXT_BYTES = 1_000
OUTAGES = (Topic.MAJORITY, Topic.NODE)
CONSEQUENCES = (*OUTAGES, Topic.SERVICE, Topic.ADDRESS, Topic.FAILOVER)
TOPICS = list(Topic)


@frozen_dataclass
class Moment:
    """The time and the circumstances in which the announcer decides."""

    now_s: float
    """The time by a monotonic clock."""
    wall_s: float
    receivers: tuple[str, ...]
    has_majority: bool
    protection: str
    """A sentence on what runs and has a successor."""


class Announcer:
    """Makes the decisions of one moment. `ledger` has the result."""

    def __init__(self, ledger: Ledger, timers: AlertTimers, moment: Moment) -> None:
        self.ledger = ledger
        self._timers = timers
        self._moment = moment

    def announce(self) -> None:
        """Add messages to the ledger for the problems that have ended, begun or become worse."""
        for group in dict.fromkeys(entry.group for entry in self.ledger.entries if entry.is_open):
            self._announce_resolution([entry for entry in self.ledger.entries if entry.is_open and entry.group == group])
        for timed in sorted(self._timers.due_problems(), key=_rank_by_topic):
            entry = self.ledger.entry(timed.alert.key)
            if entry.is_open:
                self._follow_up(timed, entry)
            elif not self._is_covered_by_outage(entry.key):
                self._announce_problem(timed, entry)

    def announce_once(self, alert: Alert, occasion: str) -> None:
        """Add a message about something that has happened, and has no end, unless this occasion was the last one told."""
        if self.ledger.entry(alert.key).group != occasion:
            text = join_sentences(alert.text, alert.advice)
            wall_s = self._moment.wall_s
            self._queue_message(alert.key, Message(alert.key, alert.title, text, alert.severity, wall_s, (alert.key,)))
            self.ledger = self.ledger.with_entries([Entry(alert.key, group=occasion, since_s=wall_s)])

    def forget(self, keys: Sequence[str]) -> None:
        """Close these problems with one message, since the inventory no longer has what they are about."""
        if keys:
            names = join_with_and(dict.fromkeys(subject_of(key) or key for key in keys))
            title = f"The problem with {names} is no longer monitored"
            text = "The inventory has changed."
            self._queue_message(
                keys[0], Message(keys[0], title, text, Severity.INFO, self._moment.wall_s, tuple(keys), resolved=True)
            )
            self.ledger = self.ledger.with_entries(map(Entry, keys))

    def announce_power_cut(self, title: str, text: str, running_s: float) -> None:
        """Add one message about a power cut to the ledger, as soon as everything runs again. `running_s` is the time since
        the start; a call that comes too early does nothing. Problems that the message names are opened in the ledger.

        After `BOOT_S` the message waits no longer, and names what is still missing.
        """
        remaining_problems = self._list_unannounced_consequences()
        if remaining_problems and running_s < BOOT_S:
            return
        key = Topic.POWER.key()
        moment = self._moment
        text = join_sentences(text, _describe_ongoing(remaining_problems) or moment.protection)
        # A node that booted alone may withdraw its message, which must not cancel that of the others.
        message_id = key if moment.has_majority else f"{key}-minority"
        self._queue_message(
            key,
            Message(
                message_id, title, text, Severity.BAD if remaining_problems else Severity.WARNING, moment.wall_s, (key,)
            ),
        )
        self.ledger = self.ledger.with_entries([Entry(key), *self._make_open_entries(remaining_problems)])

    def _announce_problem(self, timed: TimedAlert, entry: Entry) -> None:
        """Add one message for a new problem and the related ones, and open their entries in the ledger. `entry` is the
        problem's closed entry, which says when it began before.

        A problem that has recurred too often is marked as flapping.
        """
        first = timed.alert
        wall_s = self._moment.wall_s
        siblings = [other for other in self._list_unannounced() if _can_share_message(first, other.alert)]
        explained = [other for other in self._list_unannounced() if other.alert.key in first.explains]
        alerts = [first, *(other.alert for other in siblings)]
        begins_s = (*(time_s for time_s in entry.begins_s if 0 <= wall_s - time_s < FLAPPING_WITHIN_S), wall_s)
        times = (
            len(begins_s)
            if len(begins_s) >= FLAPPING_TIMES
            else self._timers.count_frequent_dropouts(first.key, self._moment.now_s)
        )
        title = f"{first.title}, and {len(siblings)} more" if siblings else first.title
        details = [f"{alert.title}. {alert.text}" if siblings else alert.text for alert in alerts]
        if times:
            title = f"{title} (repeatedly)"
            details.insert(
                0,
                f"{times} times within an hour. The next message follows after it is stable for {format_duration(STABLE_S)}",
            )
        new_entries = self._make_open_entries([timed, *siblings, *explained])
        new_entries[0] = replace(new_entries[0], begins_s=begins_s[-FLAPPING_TIMES:], flapping=bool(times))
        about = tuple(entry.key for entry in new_entries)
        room_bytes = max(
            TEXT_BYTES // 4, TEXT_BYTES - len(first.advice.encode()) - len(". .")
        )  # the advice must not be cut off
        text = join_sentences(shorten_to_one_line(join_sentences(*details), room_bytes), first.advice)
        self._queue_message(first.key, Message(first.key, title, text, first.severity, wall_s, about))
        self.ledger = self.ledger.with_entries(new_entries)

    def _follow_up(self, timed: TimedAlert, entry: Entry) -> None:
        """Add a second message about an open problem if it has turned from a warning into a fault, or has stopped flapping
        and stays."""
        alert = timed.alert
        if entry.severity is Severity.WARNING and alert.severity is Severity.BAD:
            title = alert.title
            changed = replace(entry, severity=Severity.BAD)
        elif entry.flapping and not entry.lasting and timed.lasted_s >= LASTING_S:
            title = f"{alert.title}, now for {format_duration(timed.lasted_s)}"
            changed = replace(entry, lasting=True)
        else:
            return
        text = join_sentences(alert.text, alert.advice)
        self._queue_message(entry.key, Message(entry.key, title, text, alert.severity, self._moment.wall_s, (entry.key,)))
        self.ledger = self.ledger.with_entries([changed])

    def _announce_resolution(self, entries: Sequence[Entry]) -> None:
        """Add one message for the problems of this group that have ended, and close their entries.

        The message waits up to `RECOVERY_S` for the group's other problems and their consequences to end too.
        """
        ended = sorted((timed for entry in entries if (timed := self._find_resolution(entry))), key=_rank_by_topic)
        if not ended:
            return
        first = ended[0]
        keys = tuple(timed.alert.key for timed in ended)
        is_outage = topic_of(first.alert.key) in OUTAGES
        remaining_problems = self._list_problems_after_outage(first.alert.key) if is_outage else []
        if (remaining_problems or len(ended) < len(entries)) and max(timed.lasted_s for timed in ended) < RECOVERY_S:
            return
        entry = self.ledger.entry(keys[0])
        wall_s = self._moment.wall_s
        lasted_s = wall_s - first.lasted_s - entry.since_s
        ongoing_problems = [timed for other in entries if (timed := self._find_problem(other.key))]
        text = join_sentences(
            *(timed.alert.title for timed in ended[1:] if not is_outage),
            _describe_ongoing([*ongoing_problems, *remaining_problems]) or (self._moment.protection if is_outage else ""),
            f"It has been stable for {format_duration(first.lasted_s)}" if entry.flapping else "",
            f"The fault lasted {format_duration(lasted_s)}" if lasted_s > 0 and not entry.flapping else "",
        )
        self._queue_message(
            entry.key, Message(entry.key, first.alert.title, text, Severity.INFO, wall_s, keys, resolved=True)
        )
        closed = [Entry(key, begins_s=self.ledger.entry(key).begins_s) for key in keys]
        others = [other for other in entries if other.key not in keys]
        if entries[0].group in keys:  # the key may begin another group
            closed += [replace(other, group=others[0].key) for other in others]
        self.ledger = self.ledger.with_entries([*closed, *self._make_open_entries(remaining_problems)])

    def _find_resolution(self, entry: Entry) -> TimedAlert | None:
        """Return the alert that says that the entry's problem is over, or None if it has not been over for long enough."""
        timed = self._timers.present.get(entry.key)
        if timed is None or timed.alert.is_problem or not timed.is_due:
            return None
        return None if entry.flapping and timed.lasted_s < STABLE_S else timed

    def _list_problems_after_outage(self, key: str) -> list[TimedAlert]:
        """Return the unannounced problems that remain after the outage `key`, to be named in the message about its end.

        Another node that has failed meanwhile gets its own message.
        """
        consequences = self._list_unannounced_consequences()
        if topic_of(key) is Topic.NODE:
            return [] if any(topic_of(timed.alert.key) in OUTAGES for timed in consequences) else consequences
        return consequences

    def _is_covered_by_outage(self, key: str) -> bool:
        """Return whether this problem needs no message yet, since the message at the end of an open outage will name it. A
        lost majority covers all `CONSEQUENCES`, and a node that is down covers missing failover."""
        topic = topic_of(key)
        outages = [entry.key for entry in self.ledger.entries if entry.is_open and not entry.flapping]
        if Topic.MAJORITY.key() in outages:
            return topic in CONSEQUENCES
        return topic is Topic.FAILOVER and any(topic_of(outage) is Topic.NODE for outage in outages)

    def _find_problem(self, key: str) -> TimedAlert | None:
        timed = self._timers.present.get(key)
        return timed if timed and timed.alert.is_problem else None

    def _list_unannounced(self) -> list[TimedAlert]:
        """Return the current problems that the owner has yet to be told of, the most important first."""
        problems = (self._find_problem(key) for key in self._timers.present if not self.ledger.entry(key).is_open)
        return sorted((timed for timed in problems if timed and timed.due_s < math.inf), key=_rank_by_topic)

    def _list_unannounced_consequences(self) -> list[TimedAlert]:
        """Return the unannounced problems that an outage can cause: those of majority, nodes, services, addresses and
        failover."""
        return [timed for timed in self._list_unannounced() if topic_of(timed.alert.key) in CONSEQUENCES]

    def _make_open_entries(self, alerts: Sequence[TimedAlert]) -> list[Entry]:
        """Return ledger entries that mark these problems as announced, as one group named after the first."""
        return [
            replace(
                self.ledger.entry(timed.alert.key),
                severity=timed.alert.severity,
                group=alerts[0].alert.key,
                since_s=self._moment.wall_s - (self._moment.now_s - timed.since_s) - timed.alert.unseen_s,
            )
            for timed in alerts
        ]

    def _queue_message(self, key: str, message: Message) -> None:
        """Add the message to the ledger for all receivers, with a unique ID and its texts cut to length.

        Call this before the entry of `key` changes, since its next version makes the ID unique.
        """
        message = replace(
            message,
            id=f"{message.id}#{self.ledger.entry(key).version + 1}",
            title=shorten_to_one_line(message.title, TITLE_BYTES),
            text=shorten_to_one_line(message.text, TEXT_BYTES),
            minority=not self._moment.has_majority,
        )
        self.ledger = self.ledger.with_message(message, self._moment.receivers)


def _rank_by_topic(timed: TimedAlert) -> int:
    """Return a sort key that puts the alerts of the most important topics first."""
    topic = topic_of(timed.alert.key)
    return TOPICS.index(topic) if topic else len(TOPICS)


def _can_share_message(first: Alert, other: Alert) -> bool:
    """Return whether `other` belongs in the message about `first`, since problems of one kind usually have one cause.

    Each node that is down has its own message.
    """
    topic = topic_of(first.key)
    alike = topic_of(other.key) is topic and other.delay_s <= first.delay_s
    return alike and other.key != first.key and topic is not Topic.NODE


def _describe_ongoing(alerts: Sequence[TimedAlert]) -> str:
    titles = [timed.alert.title for timed in alerts]
    return f"Still unresolved: {join_with_and(titles)}" if titles else ""


def list_sendable_messages(ledger: Ledger, receiver: str, *, has_majority: bool) -> dict[Message, tuple[str, ...]]:
    """Return the messages to send to the receiver, each with the IDs of the ledger's messages that it stands for.

    A message that there is no majority waits for its end once that is no longer true, and the two become one.
    """
    waiting = ledger.waiting_for(receiver)
    entry = ledger.entry(MAJORITY)
    is_end_near = has_majority and entry.is_open and not entry.flapping
    sendable: dict[Message, tuple[str, ...]] = {}
    losses: list[str] = []
    for position, message in enumerate(waiting):
        if message.about == (MAJORITY,) and not message.resolved and (is_end_near or _has_end(waiting[position:])):
            losses.append(message.id)
        elif losses and _has_end([message]):
            past = replace(message, title=PAST_TITLE, text=join_sentences(PAST_TEXT, message.text))
            sendable[past] = (*losses, message.id)
            losses = []
        else:
            sendable[message] = (message.id,)
    return sendable


def _has_end(messages: Sequence[Message]) -> bool:
    return any(message.resolved and MAJORITY in message.about for message in messages)
