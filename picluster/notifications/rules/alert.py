"""One thing that the owner may be told of: a condition of the cluster or its end, and how long it has to last."""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity

PLANNED_S = 900.0
"""How long planned work may take, such as a reboot or a move, before its effects count as a fault."""


class Topic(enum.Enum):
    """What an alert is about, in order of importance. The values are part of keys, which webhooks get."""

    POWER = "power"
    MAJORITY = "majority"
    NODE = "node"
    SERVICE = "service"
    ADDRESS = "address"
    FAILOVER = "failover"
    LOST = "lost"
    REHEARSAL = "rehearsal"
    VOLUME = "volume"
    DAMAGE = "damage"
    STORAGE = "storage"
    DATA = "data"
    LAYER = "layer"
    MEMORY = "memory"
    RESTART = "restart"
    CARD = "card"
    FILE_SYSTEM = "file-system"
    VOLTAGE = "voltage"
    HEAT = "heat"
    LINK = "link"
    UPDATE = "update"
    BACKUP = "backup"
    TIMER = "timer"
    NIGHTLY = "nightly"
    CERTIFICATE = "certificate"

    def key(self, subject: str = "") -> str:
        """Return the alert key for this topic and subject, such as `node:pi2`, or the bare topic if there is no subject."""
        return f"{self.value}:{subject}" if subject else self.value


_TOPICS = {topic.value: topic for topic in Topic}


@frozen_dataclass
class Alert:
    """A problem, or its absence. Where nobody can tell, as of the heat of a Pi that is down, there is no alert."""

    key: str
    """The topic and the subject, such as `node:pi2`."""
    title: str
    delay_s: float
    """How long the alert has to last before the owner is told."""
    severity: Severity = Severity.INFO
    """INFO: there is no problem, and the title is that of the message for its end."""
    text: str = ""
    advice: str = ""
    hold_s: float = 0.0
    """How much longer its message may wait, since its text is about to change."""
    explains: tuple[str, ...] = ()
    """The keys of problems that its text names as consequences."""
    unseen_s: float = 0.0
    """How long the problem had lasted at least before it showed in a snapshot."""

    @property
    def is_problem(self) -> bool:
        """Whether the alert reports a problem, and not that all is well."""
        return self.severity is not Severity.INFO


def topic_of(key: str) -> Topic | None:
    """Return the topic of an alert key, or None for a topic that only a later version knows."""
    return _TOPICS.get(key.partition(":")[0])


def subject_of(key: str) -> str:
    """Return the subject of an alert key, such as `pi2` for `node:pi2`, or an empty string if it has none."""
    return key.partition(":")[2]


def join_sentences(*parts: str) -> str:
    """Join the distinct, non-empty parts as sentences. A command at the very end gets no full stop, since people copy
    it."""
    distinct = [part for part in dict.fromkeys(parts) if part]
    ended = [part if part.endswith(".") else f"{part}." for part in distinct]
    if distinct and ": picluster " in distinct[-1]:
        ended[-1] = distinct[-1]
    return " ".join(ended)


def shorten_to_one_line(text: str, max_bytes: int) -> str:
    """Return the text as one line without control characters, cut to `max_bytes` of UTF-8."""
    encoded = " ".join("".join(letter if letter.isprintable() else " " for letter in text).split()).encode()
    return encoded.decode() if len(encoded) <= max_bytes else encoded[: max_bytes - 3].decode(errors="ignore") + "…"
