"""Makes one folder equal to another on a second machine, in passes: both list their files, and tar carries the difference.

Neither machine has to reach the other, and a pass that was interrupted is not lost. The scripts take their paths as
arguments, and need GNU's find and tar.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.errors import PiclusterError
from picluster.services.volume_data.incoming_data import TAR

EXPORT_PREFIX = ".picluster-export-"
"""An export keeps folders with such names within a mount point. They are no part of the data."""
FIND_DATA = f"-name '{EXPORT_PREFIX}*' -prune -o ! -type s"
LIST = rf"""{{ [ ! -e "$1" ] ||
    find -H "$1" -ignore_readdir_race {FIND_DATA} -printf '%y %s %b %T@ %Cs %D:%i %U %G %m\0%P\0%l\0'
printf %s $?; }} 2>/dev/null | gzip -1 | base64 -w 4000"""
PACK = f"""[ -d "$1" ] || exec {TAR} -c --format=posix --sparse -h $2 -f - -C "$(dirname "$1")" --no-unquote "./${{1##*/}}"
cd "$1" && exec {TAR} -c --format=posix --sparse --no-recursion $2 -f - --null -T -"""
"""Prints the file or folder `$1` as a tar archive. It reads the names of a folder's files from its input. `$2` has further
options."""
UNPACK = f"""unpack() {{ {TAR} -x --same-owner -p --delay-directory-restore --warning=no-timestamp -f - "$@"; }}
said=$(exec 2>&1; if [ "$2" = d ]; then mkdir -p "$1" && cd "$1" && unpack
    else cd "$(dirname "$1")" && unpack --transform="s,.*,$(basename "$1"),S"; fi) && [ -z "$said" ] && exit
printf '%s\\n' "$said" | head -n 3 >&2; exit 1"""
"""Unpacks its input at `$1`. `$2` is the kind of the source. A warning is a failure, since tar only warns of an attribute
that it cannot set."""
CLOCK = 'date +%s; for path; do [ ! -e "$path" ] || sync -f "$path" || exit; done'
"""Prints the time, and syncs the file systems of its arguments. After that, the next write to a mapped file changes its
times again."""
BLOCK_BYTES = 512
COARSEST_TIME_S = 2
"""FAT stores times in such steps."""


@frozen_dataclass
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
    """Parse the output of the script `LIST` into entries by path, leaving out the inner paths `without`.

    Raises PiclusterError if the output is damaged, or if `is_strict` and some files could not be read.
    """
    try:
        *fields, exit_code = zlib.decompress(base64.b64decode("".join(lines)), zlib.MAX_WBITS | 16).split(b"\0")
    except (ValueError, zlib.error):
        raise PiclusterError(f"{path} cannot be listed: {' '.join(lines)[-200:]}") from None
    if exit_code != b"0" and is_strict:
        raise PiclusterError(f"some files in {path} cannot be read. Log in as root, or as a user with sudo access")
    skipped_prefixes = tuple(f"{inner}/".encode(errors="surrogateescape") for inner in without)
    first_names: dict[bytes, bytes] = {}
    listing = {}
    for name, attributes, target in sorted(zip(fields[1::3], fields[::3], fields[2::3], strict=True)):
        if (name + b"/").startswith(skipped_prefixes):
            continue
        kind, length, blocks, modified, changed, identity, *owner_and_mode = attributes.split()
        size = int(length) if kind == b"f" else 0
        link = first_names.setdefault(identity, name) if kind == b"f" else target
        stored_bytes = min(size, int(blocks) * BLOCK_BYTES)
        inode = int(identity.partition(b":")[2])
        listing[name] = Entry(kind, tuple(owner_and_mode), size, link, modified, int(changed), stored_bytes, inode)
    return listing


def count_stored_bytes(entries: Iterable[Entry]) -> int:
    """Return the bytes that these files occupy. Holes do not count, and a file with several hard links counts once."""
    return sum({entry.link: entry.stored_bytes for entry in entries if entry.stored_bytes}.values())


def identify_folders(source: Listing) -> dict[bytes, bytes]:
    """Return an identity for each folder, by path. It consists of inode and path.

    The identity changes when another folder takes the name, which no time of its files would tell.
    """
    return {name: b"%d %b" % (entry.inode, name) for name, entry in source.items() if entry.is_folder or not name}


def choose_outdated(source: Listing, copy: Listing, copied_folders: Collection[bytes]) -> set[bytes]:
    """Return the paths to delete from the copy: those that are gone, have changed their kind, or lie in a replaced folder.

    `copied_folders` are the identities that `identify_folders` gave in the previous pass.
    """
    replaced_folders = {name for name, identity in identify_folders(source).items() if identity not in copied_folders}
    outdated = set()
    for name, entry in copy.items():  # a folder comes before its files
        if (
            name not in source
            or source[name].kind != entry.kind
            or name in replaced_folders
            or _get_parent_path(name) in outdated
        ):
            outdated.add(name)
    return outdated


def choose_to_send(source: Listing, copy: Listing, outdated: Collection[bytes], since_s: int | None) -> list[bytes]:
    """Return the paths to send: those that differ from the copy, are outdated, or have changed since `since_s`.

    A changed file may have kept its size and its modification time. Hard links are sent together, so that they stay one
    file. Parent folders are sent again to keep their times.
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
    next_level = {*names, *outdated}
    while next_level := set(map(_get_parent_path, next_level)) - names:
        names |= next_level
    return sorted(names & source.keys())


def _get_parent_path(name: bytes) -> bytes:
    return name.rpartition(b"/")[0]


def encode_path_list(names: Iterable[bytes]) -> bytes:
    """Return the paths as input for tar or xargs: each begins with `./`, and ends with a NUL byte."""
    return b"".join(b"./" + name + b"\0" for name in names)


def check_copy(path: str, source: Listing, copy: Listing, *, tolerance_s: int = 0) -> None:
    """Raise PiclusterError unless the listings of source and copy are equal. File times may differ by `tolerance_s`."""
    for name, entry in {**copy, **source}.items():
        is_equal = source.get(name) == copy.get(name)
        if not is_equal or (entry.kind == b"f" and abs(float(entry.modified) - float(copy[name].modified)) > tolerance_s):
            problem = f"the copy of {path} differs in {name.decode(errors='replace') or '.'}"
            raise PiclusterError(f"{problem}. If another program writes there, stop it")
