"""Makes a write to the path of a closed volume fail, which would otherwise land on the card and never be copied.

The folder below the mount is immutable while the replicator runs, whether the volume is open or not. So a takeover has
nothing to do for it, and there is no moment after an unmount in which it is writable. A read-only mount would also cover
files that the folder has already, but earlier releases would take it for a disk of the owner, and not open the volume.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.system.immutable_folders import NOTES, PARENT, protect, unprotect_all

PACKAGE_FOLDERS = ("ftp", "tftp")
"""Debian's FTP and TFTP servers have these folders in /srv."""


def find_guarded_name(path: str) -> str:
    """Return the name of a folder directly in /srv that may be made immutable. Return an empty string for a path that may
    belong to a package, whose upgrade would fail at `chown`."""
    folder = Path(path)
    return folder.name if folder.parent == Path("/", PARENT) and folder.name not in PACKAGE_FOLDERS else ""


class WriteGuard:
    """Keeps the folders below the mounts of volumes immutable. A failure is logged, and stops no service."""

    def __init__(self, has_data: Callable[[Volume], bool], log: Callable[[str], None], root: Path = Path("/")) -> None:
        """Begin with no folder protected. `has_data` says whether this node has a copy; until then the owner may put the
        initial data into the folder."""
        self._has_data = has_data
        self._log = log
        self._root = root
        self._lock = threading.Lock()
        self._protected_names: set[str] = set()
        self._failed_names: set[str] = set()
        """The folders that could not be protected. They are not tried again, since each attempt writes to the card."""
        self._has_ended = False

    def renew(self, volume: Volume) -> None:
        """Make the folder below the volume's mount immutable, if this node has a copy and the path is one that is guarded.

        Call this regularly, since each change of the node clears the flag. A failure to set it is logged, and that folder is
        not tried again.
        """
        name = find_guarded_name(volume.path)
        if not name or name in self._failed_names:
            return
        try:
            if (name in self._protected_names and (self._root / NOTES / name).exists()) or not self._has_data(volume):
                return
        except (OSError, VolumeError):
            return  # the replicator's poll of the volume reports storage that is missing or fails
        with self._lock:
            try:
                if not self._has_ended and (self._root / PARENT / name).exists() and protect(self._root, name):
                    self._protected_names.add(name)
            except OSError as error:
                self._failed_names.add(name)
                self._log(f"{volume.path} stays writable while {volume.name} is closed: {error.strerror}")

    def end(self) -> None:
        """Make all protected folders writable again, and protect no more. The next replicator may have other volumes."""
        with self._lock:
            self._has_ended = True
            try:
                unprotect_all(self._root)
            except VolumeError as error:
                self._log(str(error))
