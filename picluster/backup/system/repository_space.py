"""Keeps a backup from taking the room of apps and replicas, or filling the disk that has its repository.

Nobody knows in advance what a backup will add, so the free space is watched while it runs: more often, the less is left.
"""

from __future__ import annotations

import re
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.backup.places import ACCOUNT, REPOSITORY
from picluster.backup.repository import ANSWER_S, Repository
from picluster.backup.reserve import compute_reserve
from picluster.core.portable.processes import capture
from picluster.errors import RepositoryFullError

FASTEST_BYTES_PER_S = 120_000_000
"""The highest rate at which a backup is assumed to write, that of a gigabit link."""
SHORTEST_PAUSE_S = 0.2
UNKNOWN_PAUSE_S = 10.0


def measure_local_room(path: str, *, is_shared: bool = True) -> int | None:
    """Return the free bytes at a path beyond the reserve, which may be negative; or None if they are not known."""
    with suppress(OSError):
        space = shutil.disk_usage(path)
        return space.free - compute_reserve(space.total, is_shared=is_shared)
    return None


def measure_room(repository: Repository, *, is_urgent: bool = False) -> int | None:
    """Return the free bytes beyond the reserve for a repository on a node or at a path.

    Returns None if they are not known, as for other servers, which look after their own space. An urgent
    backup leaves only the small reserve.
    """
    place = repository.environment["RESTIC_REPOSITORY"]
    if place.startswith("/"):
        return measure_local_room(place, is_shared=not is_urgent and _shares_file_system(place, repository.data_paths))
    table = _run_sftp(repository, f"df {REPOSITORY}") if place.startswith(f"sftp:{ACCOUNT}@") else ""
    row = re.search(r"^ *(\d+) +\d+ +(\d+) ", table, re.MULTILINE)
    return 1024 * int(row[2]) - compute_reserve(1024 * int(row[1]), is_shared=not is_urgent) if row else None


def delete_partial_packs(repository: Repository) -> None:
    """Delete the temporary pack files that an interrupted restic has left in the repository.

    No command of restic deletes them. A restic that is still writing such a pack sends it again. A local file that cannot be
    deleted is skipped.
    """
    place = repository.environment["RESTIC_REPOSITORY"]
    if place.startswith("/"):
        for file in Path(place).glob("data/*/*-tmp-*"):
            with suppress(OSError):  # the backup has failed already, and says that the place is full
                file.unlink()
    else:
        _run_sftp(repository, f"rm {REPOSITORY}/data/*/*-restic-temp-*")


def _run_sftp(repository: Repository, line: str) -> str:
    """Run one SFTP command on the repository's node, and return its output.

    The output is empty if the node cannot be reached. restic then says why.
    """
    command = ["sftp", "-b", "-", "-D", repository.options[-1].removeprefix("sftp.command=")]
    with suppress(OSError):
        return capture(command, ANSWER_S, text=f"{line}\n").output
    return ""


def _shares_file_system(place: str, paths: Iterable[str]) -> bool:
    for path in paths:
        with suppress(OSError):  # a volume that has no folder yet
            if Path(path).stat().st_dev == Path(place).stat().st_dev:
                return True
    return False


class SpaceGuard:
    """Watches the free space of the repository during one run of `restic backup`."""

    def __init__(self, repository: Repository, *, is_urgent: bool = False) -> None:
        self._repository = repository
        self._is_urgent = is_urgent
        self._room_bytes = measure_room(repository, is_urgent=is_urgent)

    @property
    def is_full(self) -> bool:
        """Whether the last measurement found less free space than the reserve."""
        return self._room_bytes is not None and self._room_bytes < 0

    def raise_if_full(self) -> None:
        """Raise RepositoryFullError if the last measurement found less free space than the reserve."""
        if self.is_full:
            raise RepositoryFullError(
                f"{self._repository.place} is too full for this backup. Free space there (picluster doctor), or edit "
                "[backup]: a larger place in `to`, fewer `days`, `weeks` or `months`, or the app in `without`. Then run "
                "picluster up and picluster backup"
            )

    @contextmanager
    def watch(self, interrupt: Callable[[], None]) -> Iterator[None]:
        """Measure the free space in a thread during the block, and call `interrupt` if the reserve is reached."""
        ended = threading.Event()
        threading.Thread(target=self._keep_measuring, args=(ended, interrupt), daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _keep_measuring(self, ended: threading.Event, interrupt: Callable[[], None]) -> None:
        """Measure the free space until `ended` is set, more often as it shrinks. Call `interrupt` if the disk is full
        first."""
        while not self.is_full:
            pause_s = UNKNOWN_PAUSE_S if self._room_bytes is None else self._room_bytes / FASTEST_BYTES_PER_S
            if ended.wait(max(SHORTEST_PAUSE_S, pause_s)):
                return
            self._room_bytes = measure_room(self._repository, is_urgent=self._is_urgent)
        interrupt()
