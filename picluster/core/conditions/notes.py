"""Reasons as text between programs, and the only place where sentences are read.

Daemons up to 0.3.0 report only a sentence, their note. The note of a heartbeat is still one, since all releases have to
understand a heartbeat.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cache, lru_cache

from picluster.core.conditions.reasons import SENTENCES, Code, HasReasons, Reason, describe_reasons

_UNABLE_PREFIX = "cannot hold "
_PATTERNS = {
    Code.NO_GATE: r"If this agent hangs or is killed(?:.*?:  )?(.*)",
    Code.LINK_LOSSY: r"its link loses\D*(\d*).*",
    Code.DATA_ELSEWHERE: r"(?:its newest data|the newest data of \S+) is on (.+)",
    Code.NO_DEVICE: r"no (/dev/.*)",
    Code.DATA_WAITS: r"its data (waits.*)",
    Code.READING: r"(?!)",
}
"""Patterns for the codes whose sentence alone would match too much, or too little."""


class ReportWithNote(HasReasons):
    """A base for reports, which have their reasons twice: as codes, and as the note for people and for earlier releases."""

    __slots__ = ()
    note: str

    def __post_init__(self) -> None:
        """Derive the note from the reasons, or the reasons from the note if there are none."""
        if self.reasons:
            object.__setattr__(self, "note", describe_reasons(self.reasons))
        elif self.note:
            object.__setattr__(self, "reasons", parse_reasons(self.note))


def encode_reasons(*reasons: Reason | None) -> str:
    """Encode the reasons as JSON for a file that `parse_reasons` parses. Return "" if there are none."""
    entries = [[reason.code.value, *reason.values] for reason in reasons if reason is not None]
    return json.dumps(entries) if entries else ""


@lru_cache(maxsize=256)
def parse_reasons(note: str) -> tuple[Reason, ...]:
    """Parse the reasons in a note, which is JSON from `encode_reasons` or sentences. An unknown sentence gets the code
    `OTHER`."""
    if note.startswith('[["'):
        with suppress(ValueError, TypeError):
            return tuple(Reason(Code(code), tuple(map(str, values))) for code, *values in json.loads(note))
    if note == SENTENCES[Code.NO_IMAGE]:  # the only sentence with the separator
        return (Reason(Code.NO_IMAGE),)
    return tuple(_parse_sentence(sentence) for sentence in note.split("; ") if sentence)


def filter_notices(code: Code, notices: Iterable[str]) -> list[str]:
    """Return those notices of a snapshot whose sentence stands for this reason code."""
    return [notice for notice in notices if _parse_sentence(notice).code is code]


def format_unable_note(reasons_by_address: Mapping[str, str]) -> str:
    """Return the heartbeat note which says that a node cannot hold these addresses, and why."""
    return f"{_UNABLE_PREFIX}{', '.join(reasons_by_address)}: {'; '.join(dict.fromkeys(reasons_by_address.values()))}"


def parse_unable_addresses(note: str) -> frozenset[str]:
    """Return the addresses that a node cannot hold according to its heartbeat note, even if the note's end was cut off."""
    return frozenset(
        note.removeprefix(_UNABLE_PREFIX).partition(": ")[0].split(", ") if note.startswith(_UNABLE_PREFIX) else ()
    )


def is_lossy(note: str) -> bool:
    """Tell whether a heartbeat note says that the node's link loses packets, even if the note's end was cut off."""
    return "its link loses" in note


@lru_cache(maxsize=16)
def split_wifi_note(note: str) -> tuple[str, str]:
    """Return a heartbeat note without the sentence that the node is on Wi-Fi, and that sentence. It is no fault, and comes
    last."""
    faults, _, last = note.rpartition("; ")
    return (faults, last) if last.startswith(SENTENCES[Code.ON_WIFI].partition(" (")[0]) else (note, "")


def _parse_sentence(sentence: str) -> Reason:
    """Return the reason that a sentence stands for. An unknown sentence gets the code `OTHER`."""
    matches = ((code, pattern.fullmatch(sentence)) for code, pattern in _compile_patterns())
    return next((Reason(code, match.groups()) for code, match in matches if match), Reason(Code.OTHER, (sentence,)))


@cache
def _compile_patterns() -> list[tuple[Code, re.Pattern[str]]]:
    """Return each reason code with a regular expression that matches its sentence and captures the values."""

    def build_pattern(sentence: str) -> str:
        """Turn a sentence into a regular expression with a group for each `{}`."""
        return "(.+?)".join(map(re.escape, sentence.split("{}")))

    return [
        (code, re.compile(_PATTERNS.get(code) or build_pattern(sentence), re.DOTALL)) for code, sentence in SENTENCES.items()
    ]
