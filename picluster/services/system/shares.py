"""What is mounted at a share. This never looks into one: a file server that is off would keep the caller waiting."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path, PurePosixPath

from picluster.core.model.containers import list_mount_units
from picluster.core.system.mounts import MountTable
from picluster.core.unit_steps import UnitStep

HIDDEN = ("/home/", "/root/")
"""The folders that are hidden from the executor, which therefore cannot tell whether a path there is a link."""
UNIT_FOLDERS = ("/run/systemd/generator", "/etc/systemd/system")
MOST_LINKS = 8


def list_shares_in_check(list_pids: Callable[[str], Iterable[int]], service: str) -> tuple[str, ...]:
    """Return the shares that the service's start is looking into at this moment, by the step `check-shares`."""
    for pid in list_pids(service):
        with suppress(OSError):  # it has ended
            words = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[:-1]
            if words[3:5] == ["step", UnitStep.CHECK_SHARES]:  # after Python, its options and the runtime
                return tuple(words[5:])
    return ()


class Shares:
    def __init__(self, table: str = "/proc/1/mountinfo") -> None:
        self._table = MountTable(table)

    def file_system(self, share: str) -> str:
        """Return the type of the file system mounted at or above the share, or an empty string for the card or memory.

        The type is `unknown` for a path that the executor cannot see, and that has no mount unit.
        """
        kind = self._find_mount_type(share, MOST_LINKS)
        if kind or not share.startswith(HIDDEN):
            return kind
        has_mount_unit = any(Path(folder, unit).exists() for folder in UNIT_FOLDERS for unit in list_mount_units([share]))
        return "" if has_mount_unit else "unknown"

    def _find_mount_type(self, share: str, links_to_follow: int) -> str:
        """Return the type of the innermost mount on the way to `share`, following links. It is empty for the card and tmpfs.

        `links_to_follow` limits the number of symbolic links; further ones count as plain folders.
        """
        path = PurePosixPath(share)
        kind = ""
        for folder in (*reversed(path.parents[:-1]), path):
            if mount := self._table.find(str(folder)):
                kind = mount.kind.removeprefix("tmpfs")
            elif not kind and links_to_follow and os.path.islink(folder):  # noqa: PTH114  it raises nothing
                target = folder.parent / Path(folder).readlink() / path.relative_to(folder)
                return self._find_mount_type(os.path.normpath(target), links_to_follow - 1)
        return kind
