"""The common fields of bodies: texts, and the codes for the members of enums.

The readers raise a `WireError` of the kind `malformed` for the faults that they test for. Where the body ends early, a code
is unknown or a text is not UTF-8, they raise IndexError, struct.error, KeyError or UnicodeDecodeError, which `read_body`
turns into that error.
"""

from __future__ import annotations

import re
from functools import lru_cache

from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, RefusalReason
from picluster.errors import WireError
from picluster.failover.wire.decode_errors import WireFault

LONGEST_NAME = 32
"""Bytes of UTF-8 in the name of a node or an address, and in a version."""
LONGEST_NOTE = 100
"""Bytes of UTF-8 in a note; a longer one is cut."""
TEXTS_KEPT = 512
"""Size of the caches for encoding and decoding: datagrams repeat the same names and notes."""

# Texts are printed on terminals, where control characters have effects. `str.isprintable` is not suitable: its result
# depends on Python's version of Unicode, and nodes may have different versions.
_CONTROLS = re.compile("[\x00-\x1f\x7f-\x9f]")

# The codes are part of the format, so they are explicit: they must not change when a member is added to an enum.
ROLE_CODES = {Role.MEMBER: 1, Role.WITNESS: 2, Role.OBSERVER: 3}
CAUSE_CODES = {
    Cause.FIRST: 1,
    Cause.SILENCE: 2,
    Cause.STOPPED: 3,
    Cause.STANDBY: 4,
    Cause.UNFIT: 5,
    Cause.MOVED: 6,
    Cause.FAILBACK: 7,
    Cause.EXPIRED: 8,
}
REASON_CODES = {
    RefusalReason.HELD: 1,
    RefusalReason.RESTARTED: 2,
    RefusalReason.EPOCH: 3,
    RefusalReason.TERM: 4,
}
ROLES = {code: role for role, code in ROLE_CODES.items()}
CAUSES = {code: cause for cause, code in CAUSE_CODES.items()}
REASONS = {code: reason for reason, code in REASON_CODES.items()}
ASKS = {0: False, 1: True}


def make_malformed_error(detail: str) -> WireError:
    """Return the error for a datagram whose seal is valid but whose content is not. `detail` says what is wrong with it."""
    return WireError(WireFault.MALFORMED, detail)


@lru_cache(TEXTS_KEPT)
def write_name(name: str) -> bytes:
    """Encode a name as a length byte and UTF-8. Raises ValueError if it is empty, is too long or has control characters."""
    if not name:
        raise ValueError("a name is missing")
    return write_optional_name(name)


@lru_cache(TEXTS_KEPT)
def write_optional_name(name: str) -> bytes:
    """Encode a name that may be empty as a length byte and UTF-8. Raises ValueError if it is too long or has control
    characters."""
    encoded = name.encode()
    if len(encoded) > LONGEST_NAME or _CONTROLS.search(name):
        raise ValueError(f"invalid name {name!r}: at most {LONGEST_NAME} bytes, and no control characters")
    return bytes((len(encoded),)) + encoded


def write_note(note: str) -> bytes:
    """Encode a note as a length byte and UTF-8, cut to `LONGEST_NOTE` bytes. It may quote any error or file name, so invalid
    characters are replaced."""
    encoded = _CONTROLS.sub(" ", note).encode(errors="replace")
    if len(encoded) > LONGEST_NOTE:
        encoded = encoded[:LONGEST_NOTE].decode(errors="ignore").encode()  # never half a character
    return bytes((len(encoded),)) + encoded


def read_text(body: bytes, offset: int, longest: int = LONGEST_NAME) -> tuple[str, int]:
    """Decode the length-prefixed text at `offset`, which may be empty. Return it and the offset after it. Raises WireError
    if it has more than `longest` bytes, or runs past the end of `body`, the datagram's content."""
    length = body[offset]
    end = offset + 1 + length
    if length > longest or end > len(body):
        raise make_malformed_error(f"a text of {length} bytes at byte {offset}")
    return _decode_text(body[offset + 1 : end]), end


def read_name(body: bytes, offset: int) -> tuple[str, int]:
    """Decode the length-prefixed name at `offset`, which must not be empty. Return it and the offset after it. Raises
    WireError if it is empty, too long, or runs past the end of `body`, the datagram's content."""
    end = offset + 1 + body[offset]
    if not offset + 1 < end <= min(len(body), offset + 1 + LONGEST_NAME):
        raise make_malformed_error(f"a name of {body[offset]} bytes at byte {offset}")
    return _decode_text(body[offset + 1 : end]), end


@lru_cache(TEXTS_KEPT)
def _decode_text(data: bytes) -> str:
    """Decode UTF-8. Raises WireError if the text has a control character."""
    text = data.decode()
    if _CONTROLS.search(text):
        raise make_malformed_error(f"a control character in the text {text!r}")
    return text
