"""Makes one folder equal to another on a second machine, in passes: both list their files, and tar carries the difference.

Neither machine has to reach the other, and a pass that was interrupted is not lost. The scripts take their paths as
arguments, and need GNU's find and tar.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from picluster.errors import PiclusterError
from picluster.services.incoming_data import TAR

EXPORT_PREFIX = ".picluster-export-"
"""An export keeps folders with such names within a mount point. They are no part of the data."""
FIND_DATA = f"-name '{EXPORT_PREFIX}*' -prune -o ! -type s"
LIST = rf"""{{ [ ! -e "$1" ] ||
    find -H "$1" -ignore_readdir_race {FIND_DATA} -printf '%y %s %b %T@ %Cs %D:%i %U %G %m\0%P\0%l\0'
printf %s $?; }} 2>/dev/null | gzip -1 | base64 -w 4000"""
PACK = f"""[ -d "$1" ] || exec {TAR} -c --format=posix --sparse -h $2 -f - -C "$(dirname "$1")" --no-unquote "./${{1##*/}}"
cd "$1" && exec {TAR} -c --format=posix --sparse --no-recursion $2 -f - --null -T -"""
"""This reads the names of a folder's files from its input. `$2` has further options."""
UNPACK = f"""unpack() {{ {TAR} -x --same-owner -p --delay-directory-restore --warning=no-timestamp -f - "$@"; }}
said=$(exec 2>&1; if [ "$2" = d ]; then mkdir -p "$1" && cd "$1" && unpack
    else cd "$(dirname "$1")" && unpack --transform="s,.*,$(basename "$1"),S"; fi) && [ -z "$said" ] && exit
printf '%s\\n' "$said" | head -n 3 >&2; exit 1"""
"""`$2` is the kind of the source. A warning is a failure, since tar only warns of an attribute that it cannot set."""
CLOCK = 'date +%s; for path; do [ ! -e "$path" ] || sync -f "$path" || exit; done'
"""After a file system was synced, the next write to a mapped file changes its times again."""
BLOCK_BYTES = 512
COARSEST_TIME_S = 2
"""FAT stores times in such steps."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A file, folder or link. Two are equal if one can be the copy of the other."""

    kind: bytes
    owner_and_mode: tuple[bytes, ...]
    size: int
    link: bytes
    """The target of a symbolic link, or the first name of a file, which its hard links have in common."""
    modified: bytes = field(compare=False)
    changed_s: int = field(compare=False)
    stored_bytes: int = field(compare=False)
    """The size without holes."""
    inode: int = field(compare=False)

    @property
    def is_folder(self) -> bool:
        return self.kind == b"d"


Listing = Mapping[bytes, Entry]
"""The entries by their paths; the folder itself has an empty one. There are none if the folder is missing."""


def read_listing(lines: Sequence[str], path: str, without: Collection[str] = (), *, is_strict: bool = True) -> Listing:
    """Read the output of `LIST`, but for the inner paths `without`. Raises PiclusterError.

    Unless it `is_strict`, what cannot be read is left out.
    """
    try:
        *fields, code = zlib.decompress(base64.b64decode("".join(lines)), zlib.MAX_WBITS | 16).split(b"\0")
    except (ValueError, zlib.error):
        raise PiclusterError(f"{path} cannot be listed: {' '.join(lines)[-200:]}") from None
    if code != b"0" and is_strict:
        raise PiclusterError(f"not all of {path} can be read. Log in as root, or as a user who may use sudo")
    skipped = tuple(f"{inner}/".encode(errors="surrogateescape") for inner in without)
    first_names: dict[bytes, bytes] = {}
    listing = {}
    for name, about, target in sorted(zip(fields[1::3], fields[::3], fields[2::3], strict=True)):
        if (name + b"/").startswith(skipped):
            continue
        kind, length, blocks, modified, changed, identity, *owner_and_mode = about.split()
        size = int(length) if kind == b"f" else 0
        link = first_names.setdefault(identity, name) if kind == b"f" else target
        stored_bytes = min(size, int(blocks) * BLOCK_BYTES)
        inode = int(identity.partition(b":")[2])
        listing[name] = Entry(kind, tuple(owner_and_mode), size, link, modified, int(changed), stored_bytes, inode)
    return listing


def count_stored_bytes(entries: Iterable[Entry]) -> int:
    """Count neither holes nor the further names of a file."""
    return sum({entry.link: entry.stored_bytes for entry in entries if entry.stored_bytes}.values())


def identify_folders(source: Listing) -> dict[bytes, bytes]:
    """Return a word for each folder that changes when another folder takes its name. No time of its files tells that."""
    return {name: b"%d %b" % (entry.inode, name) for name, entry in source.items() if entry.is_folder or not name}


def choose_outdated(source: Listing, copy: Listing, copied_folders: Collection[bytes]) -> set[bytes]:
    """Name what the copy has to lose. `copied_folders` are the words of `identify_folders` from the pass before."""
    replaced = {name for name, word in identify_folders(source).items() if word not in copied_folders}
    outdated = set()
    for name, entry in copy.items():  # a folder comes before its files
        if name not in source or source[name].kind != entry.kind or name in replaced or _parent(name) in outdated:
            outdated.add(name)
    return outdated


def choose_to_send(source: Listing, copy: Listing, outdated: Collection[bytes], since_s: int | None) -> list[bytes]:
    """Name what differs, and what has changed since that time, since its size and its own time may have stayed.

    Hard links come together, so that they stay one file. Folders come again to keep their times.
    """
    names = {
        name
        for name, entry in source.items()
        if name in outdated
        or entry != copy.get(name)
        or entry.modified != copy[name].modified
        or (since_s is not None and entry.changed_s >= since_s - COARSEST_TIME_S)
    }
    files = {source[name].link for name in names if source[name].kind == b"f"}
    names |= {name for name, entry in source.items() if entry.kind == b"f" and entry.link in files}
    unseen = {*names, *outdated}
    while unseen := set(map(_parent, unseen)) - names:
        names |= unseen
    return sorted(names & source.keys())


def _parent(name: bytes) -> bytes:
    return name.rpartition(b"/")[0]


def as_input(names: Iterable[bytes]) -> bytes:
    return b"".join(b"./" + name + b"\0" for name in names)


def check_copy(path: str, source: Listing, copy: Listing, *, tolerance_s: int = 0) -> None:
    """Raise PiclusterError unless both are equal. The times of files may differ by the tolerance."""
    for name, entry in {**copy, **source}.items():
        is_equal = source.get(name) == copy.get(name)
        if not is_equal or (entry.kind == b"f" and abs(float(entry.modified) - float(copy[name].modified)) > tolerance_s):
            problem = f"the copy of {path} differs in {name.decode(errors='replace') or '.'}"
            raise PiclusterError(f"{problem}. If another program writes there, stop that")
