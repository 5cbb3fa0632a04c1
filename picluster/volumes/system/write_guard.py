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

OF_PACKAGES = ("ftp", "tftp")
"""Debian's FTP and TFTP servers have these folders in /srv."""


def guarded_name(path: str) -> str:
    """Its name in /srv. Empty where it may belong to a package, whose upgrade would fail at `chown`."""
    folder = Path(path)
    return folder.name if folder.parent == Path("/", PARENT) and folder.name not in OF_PACKAGES else ""


class WriteGuard:
    """A failure is logged, and stops no service."""

    def __init__(self, has_data: Callable[[Volume], bool], log: Callable[[str], None], root: Path = Path("/")) -> None:
        """`has_data` says whether this node has a copy. Until then the owner may put the first data into the folder."""
        self._has_data = has_data
        self._log = log
        self._root = root
        self._lock = threading.Lock()
        self._protected: set[str] = set()
        self._refused: set[str] = set()
        """These are not tried again, since each attempt writes to the card."""
        self._has_ended = False

    def renew(self, volume: Volume) -> None:
        """Called regularly, since each change of the node clears the flag."""
        name = guarded_name(volume.path)
        if not name or name in self._refused:
            return
        try:
            if (name in self._protected and (self._root / NOTES / name).exists()) or not self._has_data(volume):
                return
        except (OSError, VolumeError):
            return  # the replicator's look at the volume reports storage that is missing or fails
        with self._lock:
            try:
                if not self._has_ended and (self._root / PARENT / name).exists() and protect(self._root, name):
                    self._protected.add(name)
            except OSError as error:
                self._refused.add(name)
                self._log(f"{volume.path} stays writable while {volume.name} is closed: {error.strerror}")

    def end(self) -> None:
        """The next replicator may have other volumes, or be of a release that knows nothing of the flag."""
        with self._lock:
            self._has_ended = True
            try:
                unprotect_all(self._root)
            except VolumeError as error:
                self._log(str(error))
