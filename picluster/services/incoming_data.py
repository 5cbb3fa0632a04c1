"""The shell lines by which a node stages an app's existing data in its open volume.

All folders are unpacked beside the present data first, so a copy that fails changes nothing.
"""

from __future__ import annotations

import shlex

INCOMING = ".incoming"


def in_volume(path: str, *lines: str) -> str:
    """A volume that was closed meanwhile must not be filled on the card below it."""
    return "\n".join(["set -e", f"cd {shlex.quote(path)}", "mountpoint --quiet .", *lines])


def discarding(path: str, *, is_copied: bool = True) -> str:
    return in_volume(path, f"rm -rf {INCOMING}") if is_copied else f"rm -rf {shlex.quote(f'{path}/{INCOMING}')}"


def free_space(path: str) -> str:
    """Prints the bytes."""
    return in_volume(path, f"rm -rf {INCOMING}", "df --output=avail --block-size=1 . | tail -n 1")


def unpacking(path: str, number: int) -> str:
    """Reads a tar file from its input, with a folder or a single file (`picluster.apps.moves.system.old_data.PACK`)."""
    names = f"--transform='s,^[.]/,{number}/,S;s,^[^/]*$,{number},SH'"
    return in_volume(path, f"mkdir -p {INCOMING}", f"tar -x --numeric-owner --same-owner -p -f - {names} -C {INCOMING}")


def without_empty(path: str, aside: str) -> str:
    """Removes that folder if it has no file, and prints its name otherwise."""
    remove = f'[ ! -d {aside} ] || [ -n "$(find {aside} ! -type d -print -quit)" ] || rm -r {aside}'
    return in_volume(path, remove, f"[ ! -d {aside} ] || echo {aside}")
