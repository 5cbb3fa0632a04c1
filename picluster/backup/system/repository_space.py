"""Keeps a backup from filling the card or disk that has its repository.

Nobody knows in advance what a backup will add, so the free space is watched while it runs: more often, the less is left.
"""

from __future__ import annotations

import re
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.backup.places import ACCOUNT, REPOSITORY
from picluster.backup.repository import ANSWER_S, Repository
from picluster.core.portable.processes import capture
from picluster.errors import RepositoryFullError

RESERVE_SHARE = 0.025
MOST_RESERVE_BYTES = 250_000_000
"""This is less than what volumes leave free, so that a volume which has grown to its end does not end all backups."""
FASTEST_BYTES_PER_S = 120_000_000
"""A gigabit link."""
SHORTEST_PAUSE_S = 0.2
UNKNOWN_PAUSE_S = 10.0


def measure_local_room(path: str) -> int | None:
    """The free bytes beyond the reserve; None if they are not known."""
    with suppress(OSError):
        space = shutil.disk_usage(path)
        return _subtract_reserve(space.total, space.free)
    return None


def measure_room(repository: Repository) -> int | None:
    """The same for a repository on a node or at a path. Other servers look after their own space."""
    place = repository.environment["RESTIC_REPOSITORY"]
    if place.startswith("/"):
        return measure_local_room(place)
    table = _run_sftp(repository, f"df {REPOSITORY}") if place.startswith(f"sftp:{ACCOUNT}@") else ""
    row = re.search(r"^ *(\d+) +\d+ +(\d+) ", table, re.MULTILINE)
    return _subtract_reserve(1024 * int(row[1]), 1024 * int(row[2])) if row else None


def delete_partial_packs(repository: Repository) -> None:
    """An interrupted restic leaves them, and no command of it deletes them. One that still writes a pack sends it again."""
    place = repository.environment["RESTIC_REPOSITORY"]
    if place.startswith("/"):
        for file in Path(place).glob("data/*/*-tmp-*"):
            with suppress(OSError):  # the backup has failed already, and says that the place is full
                file.unlink()
    else:
        _run_sftp(repository, f"rm {REPOSITORY}/data/*/*-restic-temp-*")


def _run_sftp(repository: Repository, line: str) -> str:
    """The output is empty if the node cannot be reached. restic then says why."""
    command = ["sftp", "-b", "-", "-D", repository.options[-1].removeprefix("sftp.command=")]
    with suppress(OSError):
        return capture(command, ANSWER_S, text=f"{line}\n").output
    return ""


def _subtract_reserve(total_bytes: int, free_bytes: int) -> int:
    return free_bytes - min(MOST_RESERVE_BYTES, int(total_bytes * RESERVE_SHARE))


class SpaceGuard:
    """For one run of `restic backup`."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self._room_bytes = measure_room(repository)

    @property
    def is_full(self) -> bool:
        return self._room_bytes is not None and self._room_bytes < 0

    def raise_if_full(self) -> None:
        if self.is_full:
            raise RepositoryFullError(
                f"{self._repository.place} is too full for this backup. Free space there (picluster doctor), or keep fewer "
                "versions ([backup] days, weeks, months); then run picluster backup"
            )

    @contextmanager
    def watch(self, interrupt: Callable[[], None]) -> Iterator[None]:
        """Calls `interrupt` if the reserve is reached during the block."""
        ended = threading.Event()
        threading.Thread(target=self._keep_measuring, args=(ended, interrupt), daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _keep_measuring(self, ended: threading.Event, interrupt: Callable[[], None]) -> None:
        while not self.is_full:
            pause_s = UNKNOWN_PAUSE_S if self._room_bytes is None else self._room_bytes / FASTEST_BYTES_PER_S
            if ended.wait(max(SHORTEST_PAUSE_S, pause_s)):
                return
            self._room_bytes = measure_room(self._repository)
        interrupt()
