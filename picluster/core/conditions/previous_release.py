"""The sentences that nodes with 0.9.0 send in place of codes, as in heartbeats, and by which their agents decide.

They are a format, so they stay as they are when a message is reworded. This is the only place where sentences are read.
"""

from __future__ import annotations

import re
from functools import lru_cache

from picluster.core.conditions.reasons import Code, Reason

_SEPARATOR = "; "
_FORMATS = {
    Code.CANNOT_HOLD: "cannot hold {}: {}",
    Code.LINK_LOSSY: "its link loses about {} % of its packets",
    Code.NO_BROADCASTS: "{} at {} does not answer broadcasts",
    Code.ADDRESS_OUTSIDE: "{} lies outside its network {}",
    Code.ON_WIFI: "is on Wi-Fi ({}) instead of Ethernet ({})",
    Code.OTHER: "{}",
}
_PATTERNS = {
    Code.CANNOT_HOLD: r"cannot hold ([^:]*)(?:: ?(.*))?",
    Code.LINK_LOSSY: r"its link loses\D*(\d+)?.*",
    Code.NO_BROADCASTS: r"(.+?) at (.+?) does not answer broadcasts",
    Code.ADDRESS_OUTSIDE: r"(.+?) lies outside its network (.+)",
    Code.ON_WIFI: r"is on Wi-Fi[^(]*\(?([^)]+)?[^(]*\(?([^)]+)?\)?",
    Code.NO_GATE: r"If this agent hangs or is killed(?:.*?:  )?(.*)",
    Code.DATAGRAMS_DROPPED: r"(\d+) datagrams came that are (.+)",
}
"""The end of a heartbeat's note may have been cut off."""
_WITH_FREE_TEXT = (Code.CANNOT_HOLD, Code.OTHER)
"""The last value of these is only shown."""


@lru_cache(maxsize=4)
def format_node_note(reasons: tuple[Reason, ...], room: int) -> str:
    """Return the note of a heartbeat. Free text is cut so that the sentences that decide something fit into `room` bytes.

    That the node is on Wi-Fi has to come last, and is left out unless it fits as a whole.
    """
    faults = [reason for reason in reasons if reason.code is not Code.ON_WIFI]
    room -= len(_SEPARATOR.join(_format_sentence(reason, 0) for reason in faults).encode())
    sentences = []
    for reason in faults:
        sentences.append(_format_sentence(reason, max(room, 0)))
        room -= len(sentences[-1].encode()) - len(_format_sentence(reason, 0).encode())
    remarks = (_format_sentence(reason, 0) for reason in reasons if reason.code is Code.ON_WIFI)
    sentences += [remark for remark in remarks if len((_SEPARATOR + remark).encode()) <= room]
    return _SEPARATOR.join(filter(None, sentences))


def _format_sentence(reason: Reason, free_bytes: int) -> str:
    if reason.code not in _FORMATS:
        reason = Reason(Code.OTHER, (str(reason),))
    values = list(reason.values)
    if reason.code in _WITH_FREE_TEXT:
        values[-1] = values[-1].encode(errors="replace")[:free_bytes].decode(errors="ignore")
    return _FORMATS[reason.code].format(*values)


@lru_cache(maxsize=64)
def parse_node_note(note: str) -> tuple[Reason, ...]:
    return tuple(parse_sentence(sentence) for sentence in note.split(_SEPARATOR) if sentence)


def parse_sentence(sentence: str) -> Reason:
    """Return the reason that a sentence stands for. An unknown sentence gets the code `OTHER`."""
    matches = ((code, re.fullmatch(pattern, sentence, re.DOTALL)) for code, pattern in _PATTERNS.items())
    return next((Reason(code, match.groups("?")) for code, match in matches if match), Reason(Code.OTHER, (sentence,)))
