"""Reasons as people get them, and back, so that a test can name a reason by its sentence."""

import re

from picluster.core.conditions.reasons import SENTENCES, Code, Reason, describe_reasons, parse_reasons

PATTERNS = {
    code: "(.+?)".join(map(re.escape, sentence.split("{}")))
    for code, sentence in SENTENCES.items()
    if code is not Code.READING
} | {Code.NO_DEVICE: "no (/dev/.*)", Code.DATA_WAITS: "its data (waits.*)"}


def sentences(note: str) -> str:
    return describe_reasons(parse_reasons(note))


def reasons_in(text: str) -> tuple[Reason, ...]:
    """The reasons whose sentences these are. JSON from `encode_reasons` is read too."""
    if text.startswith("["):
        return parse_reasons(text)
    return tuple(_find_reason(sentence) for sentence in re.split("; (?!run picluster up)", text) if sentence)


def _find_reason(sentence: str) -> Reason:
    matches = ((code, re.fullmatch(pattern, sentence)) for code, pattern in PATTERNS.items())
    return next((Reason(code, match.groups()) for code, match in matches if match), Reason(Code.OTHER, (sentence,)))
