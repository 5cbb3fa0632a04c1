"""The shell lines by which a node takes an app's existing data into its open volume.

All folders are unpacked beside the present data first, so a copy that fails changes nothing. What they replace is kept.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

INCOMING = ".incoming"


def _in_volume(path: str, *lines: str) -> str:
    """A volume that was closed meanwhile must not be filled on the card below it."""
    return "\n".join(["set -e", f"cd {shlex.quote(path)}", "mountpoint --quiet .", *lines])


def discarding(path: str) -> str:
    return _in_volume(path, f"rm -rf {INCOMING}")


def free_space(path: str) -> str:
    """Prints the bytes."""
    return _in_volume(path, f"rm -rf {INCOMING}", "df --output=avail --block-size=1 . | tail -n 1")


def unpacking(path: str, number: int) -> str:
    """Reads a tar file from its input."""
    return _in_volume(
        path, f"mkdir -p {INCOMING}/{number}", f"tar -x --numeric-owner --same-owner -p -f - -C {INCOMING}/{number}"
    )


def swapping(path: str, folders: Sequence[str], aside: str) -> str:
    """Puts the unpacked folders in place, and those that were there into the folder `aside`."""
    places = [shlex.quote(f"./{folder}") for folder in folders]
    lines = [f'test "$(realpath -m {place})" = "$(realpath -ms {place})"' for place in places]  # a container can make links
    lines.append("sync -f .")
    for number, place in enumerate(places):
        kept = f"{shlex.quote(aside)}/{place}"
        lines += [
            f'mkdir -p "$(dirname {place})" "$(dirname {kept})"',
            f"[ ! -e {place} ] || mv -T {place} {kept}",
            f"mv -T {INCOMING}/{number} {place}",
        ]
    return _in_volume(path, *lines, f"rmdir {INCOMING}", "sync -f .")
