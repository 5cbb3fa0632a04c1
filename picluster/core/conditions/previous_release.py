"""Reads the note that an agent of 0.10.0 sends in place of reasons, in heartbeats to a peer that it does not hear.

Its sentences are a format, so they stay as they are when a message is reworded. This is the only place where sentences are
read.
"""

from __future__ import annotations

import re
from functools import lru_cache

from picluster.core.conditions.reasons import Code, Reason

_SEPARATOR = "; "
_PATTERNS = {
    Code.CANNOT_HOLD: r"cannot hold ([^:]*)(?:: ?(.*))?",
    Code.LINK_LOSSY: r"its link loses\D*(\d+)?.*",
    Code.NO_BROADCASTS: r"(.+?) at (.+?) does not answer broadcasts",
    Code.ADDRESS_OUTSIDE: r"(.+?) lies outside its network (.+)",
    Code.ON_WIFI: r"is on Wi-Fi[^(]*\(?([^)]+)?[^(]*\(?([^)]+)?\)?",
}
"""The end of a heartbeat's note may have been cut off."""


@lru_cache(maxsize=64)
def parse_node_note(note: str) -> tuple[Reason, ...]:
    return tuple(_parse_sentence(sentence) for sentence in note.split(_SEPARATOR) if sentence)


def _parse_sentence(sentence: str) -> Reason:
    """Return the reason that a sentence stands for. An unknown sentence gets the code `OTHER`."""
    matches = ((code, re.fullmatch(pattern, sentence, re.DOTALL)) for code, pattern in _PATTERNS.items())
    return next((Reason(code, match.groups("?")) for code, match in matches if match), Reason(Code.OTHER, (sentence,)))
