"""Reasons in the files by which the programs of a node tell each other about a service or a volume."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import lru_cache

from picluster.core.conditions.reasons import Code, HasReasons, Reason, describe_reasons


class ReportWithNote(HasReasons):
    """A base for reports, which have their reasons twice: as codes, and as the note for people."""

    __slots__ = ()
    note: str

    def __post_init__(self) -> None:
        """Derive the note from the reasons. A note without reasons gets the code `OTHER`."""
        if self.reasons:
            object.__setattr__(self, "note", describe_reasons(self.reasons))
        elif self.note:
            object.__setattr__(self, "reasons", (Reason(Code.OTHER, (self.note,)),))


def encode_reasons(*reasons: Reason | None) -> str:
    """Encode the reasons as JSON for a file that `parse_reasons` parses. Return "" if there are none."""
    entries = [[reason.code.value, *reason.values] for reason in reasons if reason is not None]
    return json.dumps(entries) if entries else ""


@lru_cache(maxsize=256)
def parse_reasons(note: str) -> tuple[Reason, ...]:
    """Parse JSON from `encode_reasons`. Any other text gets the code `OTHER`."""
    if note.startswith('[["'):
        with suppress(ValueError, TypeError):
            return tuple(Reason(Code(code), tuple(map(str, values))) for code, *values in json.loads(note))
    return (Reason(Code.OTHER, (note,)),) if note else ()
