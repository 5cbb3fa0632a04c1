"""Detects quotes, labels and blanks that do not belong to a Wi-Fi passphrase in its file.

They may still be part of the passphrase, so the user is asked before they are removed. No text here contains it.
"""

from __future__ import annotations

import re

from picluster.core.frozen import frozen_dataclass

LABEL = re.compile(
    r"\s*(?P<label>(?:wifi-sec\.|wpa[-_])?(?:psk|passphrase|password|key))\s*[=:]\s*(?P<rest>\S.*)", re.IGNORECASE
)
"""Keys before the passphrase in wpa_supplicant.conf, nmcli and hostapd.conf."""
QUOTES = ('""', "''", "``", "“”", "„“", "„”", "‘’", "«»", "””")


@frozen_dataclass
class StrayCharacters:
    """Characters that probably do not belong to the passphrase."""

    what: str
    """A description for messages, such as `quotes around it`."""
    without: str
    """The passphrase without these characters."""


def find_stray_characters(secret: str) -> StrayCharacters | None:
    """Detect a label, blanks or quotes around the Wi-Fi passphrase in a file's line. Return None if nothing looks wrong, or
    if no passphrase would be left."""
    descriptions = []
    rest = secret
    if label := LABEL.fullmatch(rest):
        descriptions.append(f"{label['label']}= in front of it")
        rest = label["rest"]
    if rest != rest.strip():
        descriptions.append("a leading or trailing space")
        rest = rest.strip()
    if len(rest) > 2 and rest[0] + rest[-1] in QUOTES:
        descriptions.append("quotes around it")
        rest = rest[1:-1]
    return StrayCharacters(" and ".join(descriptions), rest) if descriptions and rest else None
