"""Gives Podman mount points in place of paths that containers can change, since it would follow a symbolic link there."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager

from picluster.runtime.places import INSIDE, PINS
from picluster.runtime.system.mounts.folders import Folder, open_folder, split_path
from picluster.runtime.system.mounts.kernel import bind, detach, forbid_links


class Pins:
    """The mount points of one container, which only root can reach. They are needed only until it runs."""

    def __init__(self, container: str) -> None:
        self._folder = f"{PINS}/{container}"

    def __truediv__(self, name: str) -> str:
        return f"{self._folder}/{name}"

    def create(self) -> None:
        os.makedirs(PINS, 0o700, exist_ok=True)
        os.makedirs(self._folder, 0o700, exist_ok=True)

    def pin(self, source: str, name: str) -> None:
        """Mount a folder or a file. Raises OSError with advice."""
        self.create()
        try:
            self._bind_without_links(source, self / name)
        except OSError as error:
            raise OSError(
                f"{source.replace(INSIDE, '/', 1)} is not mounted, since its path has a symbolic link or cannot be created "
                f"({error.strerror}). Replace the link by a folder, or write its target into the service's volumes"
            ) from error

    def _bind_without_links(self, source: str, point: str) -> None:
        parent_path, name = split_path(source)
        with open_folder(parent_path) as parent:
            descriptor = os.open(parent / name, os.O_PATH | os.O_NOFOLLOW)
        try:
            mode = os.fstat(descriptor).st_mode
            if stat.S_ISLNK(mode) or name == "..":
                raise OSError(0, "Is a link")
            if stat.S_ISDIR(mode):
                os.mkdir(point)
            else:
                os.close(os.open(point, os.O_WRONLY | os.O_CREAT, 0o644))
            bind(f"/proc/self/fd/{descriptor}", point, with_inner_mounts=True)
        finally:
            os.close(descriptor)

    @contextmanager
    def add_temporary(self, name: str) -> Iterator[str]:
        """Yield an empty folder to mount something on for the time of the block."""
        self.create()
        os.mkdir(point := self / name)
        try:
            yield point
        finally:
            _remove_point(point)

    @contextmanager
    def view_without_links(self, folder: Folder) -> Iterator[str]:
        """Yield a path to the folder, below which no program follows a symbolic link."""
        with self.add_temporary("without-links") as point:
            bind(folder.path, point)
            forbid_links(point)
            yield point

    def remove_all(self) -> None:
        for name in os.listdir(self._folder) if os.path.isdir(self._folder) else ():
            _remove_point(self / name)


def _remove_point(point: str) -> None:
    detach(point)
    if os.path.isdir(point):
        os.rmdir(point)
    else:
        os.unlink(point)
