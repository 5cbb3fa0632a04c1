"""The paths in the names of sections such as `[sites."notes.home/admin"]`.

A path stands for all that begin with it, and with `$` at its end only for itself. The empty path is the whole site.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

EXACT = "$"
EVERYONE = "everyone"
"""The value of `users` or `allow` that exempts a path from the access rule of the site around it."""
RESERVED = "reserved"
"""The value of `allow` that closes a path until `picluster services add` brings the program for it."""
PATH = re.compile(r"(?:/(?!\.\.?(?:[/$]|$))[A-Za-z0-9._~@+-]+)+/?\$?|/\$|")


def is_site_path(path: str) -> bool:
    """Return whether this is a valid path in the name of a site, such as `/admin`, `/login$` or the empty path."""
    return PATH.fullmatch(path) is not None


def split_site_key(key: str) -> tuple[str, str]:
    """Return the host name and the path in the name of a section. The `key` `a.home/admin` gives `a.home` and `/admin`;
    without a slash the path is empty."""
    name, slash, path = key.partition("/")
    return name, slash + path


def covers_path(outer: str, inner: str) -> bool:
    """Tell whether every request for the inner path is one for the outer path too."""
    return inner.startswith(outer)


def find_outer_key(key: str, keys: Iterable[str]) -> str:
    """Return the key of the nearest site that encloses this one, as `a.home` does `a.home/admin`, or an empty string. `keys`
    are those of all sites, and may include `key` itself."""
    name = split_site_key(key)[0]
    outer_keys = (other for other in keys if other != key and split_site_key(other)[0] == name and key.startswith(other))
    return max(outer_keys, key=len, default="")
