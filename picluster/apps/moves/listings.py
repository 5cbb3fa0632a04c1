"""Makes one folder equal to another on a second machine, in passes: both list their files, and tar carries the difference.

Neither machine has to reach the other, and a pass that was interrupted is not lost. The scripts take their paths as
arguments, and need GNU's find and tar.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from picluster.errors import PiclusterError

LIST = r"""{ [ ! -e "$1" ] || find -H "$1" -ignore_readdir_race ! -type s -printf '%y %s %Ts %U %G %m %Cs\0%P\0%l\0'
printf %s $?; } 2>/dev/null | gzip -1 | base64 -w 4000"""
TAR = "tar --numeric-owner --xattrs"
PACK = f"""[ -d "$1" ] || {{ cd "$(dirname "$1")" && exec {TAR} -c -h --sparse $2 -f - -- "$(basename "$1")"; exit; }}
cd "$1" && exec {TAR} -c --format=posix --sparse --no-recursion $2 -f - --null -T -"""
"""Reads the names. `$2` are further options."""
UNPACK = f"""[ "$2" = d ] || exec {TAR} -x --same-owner -p -f - -C "$(dirname "$1")" --transform="s,.*,$(basename "$1"),S"
mkdir -p "$1" && exec {TAR} -x --same-owner -p -f - -C "$1" """
"""`$2` is the kind of the source."""
DELETE = """[ -d "$1" ] && [ "$2" = d ] || exec rm -rf "$1"; cd "$1" && xargs -0 -r rm -rf --"""
"""Reads the names."""
CLOCK = "date +%s; sync"
"""After `sync`, the next write to a mapped file changes its times again."""


@dataclass(frozen=True, slots=True)
class Entry:
    kind: bytes
    owner_and_mode: tuple[bytes, ...]
    content: bytes
    """A file's time, or a link's target."""
    size: int
    changed_s: int = field(compare=False)


Listing = Mapping[bytes, Entry]
"""By path; the folder itself has an empty one. It is empty if there is no such folder."""


def read_listing(lines: Sequence[str], path: str, *, is_strict: bool = True) -> Listing:
    """From the output of `LIST`. Unless it `is_strict`, what cannot be read is left out. Raises PiclusterError."""
    try:
        *fields, code = zlib.decompress(base64.b64decode("".join(lines)), zlib.MAX_WBITS | 16).split(b"\0")
    except (ValueError, zlib.error):
        raise PiclusterError(f"{path} cannot be listed: {' '.join(lines)[-200:]}") from None
    if code != b"0" and is_strict:
        raise PiclusterError(f"not all of {path} can be read. Log in as root, or as a user who may use sudo")
    listing = {}
    for about, name, link in zip(fields[::3], fields[1::3], fields[2::3], strict=True):
        kind, size, modified, *owner_and_mode, changed = about.split()
        is_file = kind == b"f"
        listing[name] = Entry(kind, tuple(owner_and_mode), modified if is_file else link, int(size) * is_file, int(changed))
    return listing


def to_send(source: Listing, target: Listing, since_s: int | None = None) -> list[bytes]:
    """Also all that has changed since the first pass began, since size and time may have stayed. Folders come again, to
    keep their times."""
    names = [
        name
        for name, entry in source.items()
        if entry != target.get(name) or (since_s is not None and entry.changed_s >= since_s - 1)
    ]
    return sorted({*names, *(name.rpartition(b"/")[0] for name in names)} & source.keys())


def to_delete(source: Listing, target: Listing) -> list[bytes]:
    return [name for name, entry in target.items() if name and (name not in source or source[name].kind != entry.kind)]


def as_input(names: Sequence[bytes]) -> bytes:
    return b"".join(b"./" + name + b"\0" for name in names)


def first_difference(source: Listing, target: Listing) -> str | None:
    names = (name for name in {**source, **target} if source.get(name) != target.get(name))
    return next((name.decode(errors="replace") or "." for name in names), None)
