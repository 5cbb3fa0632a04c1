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

from picluster.core.conditions.reasons import SENTENCES, Code, Reason, Reasoned, describe_reasons

_UNABLE = "cannot hold "
_PATTERNS = {
    Code.NO_GATE: r"If this agent hangs or is killed(?:.*?:  )?(.*)",
    Code.LINK_LOSSY: r"its link loses\D*(\d*).*",
    Code.DATA_ELSEWHERE: r"(?:its newest data|the newest data of \S+) is on (.+)",
    Code.NO_DEVICE: r"no (/dev/.*)",
    Code.DATA_WAITS: r"its data (waits.*)",
    Code.READING: r"(?!)",
}
"""Where the sentence alone would match too much, or too little."""


class Noted(Reasoned):
    """A base for reports, which have their reasons twice: as codes, and as the note for people and for earlier releases."""

    __slots__ = ()
    note: str

    def __post_init__(self) -> None:
        if self.reasons:
            object.__setattr__(self, "note", describe_reasons(self.reasons))
        elif self.note:
            object.__setattr__(self, "reasons", reasons_in(self.note))


def note_text(*reasons: Reason | None) -> str:
    """For a file that `reasons_in` reads. Empty without reasons."""
    entries = [[found.code.value, *found.values] for found in reasons if found is not None]
    return json.dumps(entries) if entries else ""


@lru_cache(maxsize=256)
def reasons_in(note: str) -> tuple[Reason, ...]:
    """From `note_text`, or from sentences. An unknown sentence gets the code `OTHER`."""
    if note.startswith('[["'):
        with suppress(ValueError, TypeError):
            return tuple(Reason(Code(code), tuple(map(str, values))) for code, *values in json.loads(note))
    if note == SENTENCES[Code.NO_IMAGE]:  # the only sentence with the separator
        return (Reason(Code.NO_IMAGE),)
    return tuple(_reason_of(sentence) for sentence in note.split("; ") if sentence)


def notices_with(code: Code, notices: Iterable[str]) -> list[str]:
    """Of a snapshot."""
    return [notice for notice in notices if _reason_of(notice).code is code]


def unable_note(reasons: Mapping[str, str]) -> str:
    """The note in the heartbeat of a node that cannot hold these addresses."""
    return f"{_UNABLE}{', '.join(reasons)}: {'; '.join(dict.fromkeys(reasons.values()))}"


def unable_in(note: str) -> frozenset[str]:
    """The addresses of an `unable_note`, even if its end was cut off."""
    return frozenset(note.removeprefix(_UNABLE).partition(": ")[0].split(", ") if note.startswith(_UNABLE) else ())


def is_lossy(note: str) -> bool:
    """Whether a heartbeat's note has `LINK_LOSSY`, even if its end was cut off."""
    return "its link loses" in note


def _reason_of(sentence: str) -> Reason:
    matches = ((code, pattern.fullmatch(sentence)) for code, pattern in _patterns())
    return next((Reason(code, found.groups()) for code, found in matches if found), Reason(Code.OTHER, (sentence,)))


@cache
def _patterns() -> list[tuple[Code, re.Pattern[str]]]:
    def pattern(sentence: str) -> str:
        return "(.+?)".join(map(re.escape, sentence.split("{}")))

    return [(code, re.compile(_PATTERNS.get(code) or pattern(sentence), re.DOTALL)) for code, sentence in SENTENCES.items()]
