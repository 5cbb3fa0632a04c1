"""Looks a host up in the user's own known_hosts files, with hashed names, patterns and markers.

The format is that of man 8 sshd, "SSH_KNOWN_HOSTS FILE FORMAT". Lines of certificate authorities are ignored, since
certificates are not supported. So are lines that cannot be parsed.
"""

from __future__ import annotations

import base64
import enum
import hashlib
import hmac
import re
from collections.abc import Iterator, Sequence
from fnmatch import translate

from picluster.provision.trust.host_key import HostKey

REVOKED = "@revoked"


class KeyMatch(enum.Enum):
    """What the files contain about a key that a host offers."""

    KNOWN = "known"
    UNKNOWN = "unknown"
    CHANGED = "changed"
    """The host is known with another key."""
    REVOKED = "revoked"


def standing_of(text: str, name: str, offered: HostKey) -> KeyMatch:
    """`name` is the host's, or `[HOST]:PORT`."""
    lines = list(_about(text, name))
    if any(marker and key == offered for marker, key in lines):
        return KeyMatch.REVOKED
    own = [key for marker, key in lines if not marker]
    return KeyMatch.KNOWN if offered in own else KeyMatch.CHANGED if own else KeyMatch.UNKNOWN


def kinds_known(text: str, name: str) -> tuple[str, ...]:
    """The kinds of the host's known keys: the client has to ask for one of these."""
    return tuple(dict.fromkeys(key.kind for marker, key in _about(text, name) if not marker))


def _about(text: str, name: str) -> Iterator[tuple[str, HostKey]]:
    """The marker and the key of each line that matches this host."""
    for line in text.splitlines():
        words = line.split(None, 3)
        marker = words.pop(0) if words and words[0].startswith("@") else ""
        if len(words) < 2 or words[0].startswith("#") or marker not in {"", REVOKED} or not _means(words[0], name):
            continue
        try:
            yield marker, HostKey.parse(" ".join(words[1:]))
        except ValueError:
            continue


def _means(names: str, name: str) -> bool:
    if names.startswith("|1|"):
        return _is_hash_of(names[3:].split("|"), name)
    patterns = names.split(",")
    if any(pattern.startswith("!") and _fits(pattern[1:], name) for pattern in patterns):
        return False
    return any(_fits(pattern, name) for pattern in patterns)


def _is_hash_of(parts: Sequence[str], name: str) -> bool:
    """Whether this is the salted HMAC-SHA1 of the name (`HashKnownHosts` in man 5 ssh_config)."""
    try:
        salt, digest = (base64.b64decode(part, validate=True) for part in parts)
    except ValueError:
        return False
    return hmac.compare_digest(hmac.new(salt, name.encode(), hashlib.sha1).digest(), digest)


def _fits(pattern: str, name: str) -> bool:
    if pattern == name:
        return True
    return ("*" in pattern or "?" in pattern) and re.match(translate(pattern.replace("[", "[[]")), name) is not None
