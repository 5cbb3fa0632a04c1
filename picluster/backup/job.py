"""Backs up and lists the data of services on one node.

A version has one snapshot of restic with all volumes of the service, at their usual paths. Its host is the cluster for a
service that runs once, so that it goes on with the same versions wherever it moves; and the node for one that runs
everywhere, since each node has data of its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Any, Protocol

from picluster.backup.places import FETCHED
from picluster.backup.repository import TAG, forgetting
from picluster.backup.versions import AHEAD_S, BEFORE_RESTORE, NUMBER, Record, Version, late_count, protected, read_versions
from picluster.core.model.backup import Backup
from picluster.core.model.containers import Volume
from picluster.core.model.services import Run, Service
from picluster.errors import BackupError, FilesVanishedError, NoRepositoryError

__all__ = ["Data", "Job", "JobDependencies", "Restic", "Result"]

PAUSE_S = 10
"""A service may be paused for so long; its checks tolerate more."""
Message = Mapping[str, Any]


class Restic(Protocol):
    """`picluster.backup.system.restic`. Every method raises BackupError."""

    def make(self) -> None: ...
    def run(
        self,
        *words: str,
        shown: Mapping[str, str] | None = None,
        heard: Callable[[Message], None] = ...,
        most_s: float | None = None,
    ) -> list[Any]: ...
    def lines(self, *words: str) -> Iterator[Any]: ...
    def restore(self, version: str, target: str, *words: str) -> None: ...
    def measure(self, version: str, path: str) -> tuple[int, list[str]]: ...
    def write_sparse(self, version: str, path: str, files: Sequence[str], target: str) -> None: ...


class Data(Protocol):
    """`picluster.backup.system.service_data`. Every method raises BackupError."""

    def dump(self, service: Service) -> None: ...
    def snapshots(self, volumes: Iterable[Volume]) -> AbstractContextManager[dict[str, str]]: ...
    def changed_since(self, paths: Iterable[str], since_s: float) -> bool: ...
    def paused(self, service: Service, most_s: int) -> AbstractContextManager[Callable[[], bool]]: ...
    def check_present(self, service: Service) -> None: ...
    def too_large(self, path: str, most: int) -> bool: ...
    def file_system(self, path: str) -> str: ...
    def room_without(self, volumes: Sequence[Volume]) -> int: ...
    def await_room(self, path: str, size: int) -> None: ...
    def clear(self, path: str) -> None: ...
    def room(self, path: str) -> int: ...
    def empty(self, path: str) -> str: ...
    def empty_or_new(self, path: str) -> None: ...
    def remove(self, path: str) -> None: ...
    def exchange(self, path: str) -> None: ...


@dataclass(frozen=True, slots=True)
class JobDependencies:
    """Dependencies of a backup job."""

    name: str
    cluster: str
    restic: Restic
    data: Data
    now_s: Callable[[], float]
    """Since 1970."""
    tell: Callable[[str, float], None]
    """Receives the service's name, and how much of its data is done, from 0 to 1."""
    read_record: Callable[[str], Record]
    write_record: Callable[[str, Record], None]
    cluster_files: tuple[str, ...] = ()
    """The inventory and the cluster's secrets, encrypted. Every version has them."""


@dataclass(frozen=True, slots=True)
class Result:
    """What became of the backup of one service."""

    service: str
    took_s: float
    bytes: int = 0
    files: int = 0
    changed_files: int = 0
    stored_bytes: int = 0
    """How much the repository grew."""
    note: str = ""
    failure: str = ""


class Job:
    def __init__(self, node: JobDependencies, backup: Backup) -> None:
        self._node, self._backup = node, backup

    # ── backups ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def back_up(self, service: Service) -> Result:
        """Make a version, and note it. A failure is a result too: the other services go on."""
        node, began_s = self._node, self._node.now_s()
        before = node.read_record(service.name)
        try:
            result = self.store(service)
        except BackupError as error:
            node.write_record(service.name, replace(before, failed_s=node.now_s(), failure=str(error)))
            return Result(service.name, node.now_s() - began_s, failure=str(error))
        node.write_record(service.name, replace(before, backed_up_s=began_s, failed_s=0.0, failure=""))
        return result

    def store(self, service: Service, *tags: str) -> Result:
        """Raises BackupError."""
        node, began_s = self._node, self._node.now_s()
        node.data.check_present(service)
        try:
            before = self._versions([service])
        except NoRepositoryError:
            node.restic.make()
            before = ()
        number = max([len(before), *(version.number for version in before)]) + 1
        node.data.dump(service)
        paths = [volume.path for volume in service.volumes]
        summary: Message = {}
        vanished = False
        with node.data.snapshots(service.volumes) as shown:
            read_s = node.now_s()
            try:
                summary = self._copy(service, paths, tags, number, shown=shown)
            except FilesVanishedError as error:
                summary, vanished = error.args[1], True
        notes = []
        if vanished or node.data.changed_since([path for path in paths if path not in shown], read_s):
            notes.append(self._copy_again(service, paths, tags, number + 1))
        if before and before[-1].time_s > read_s + AHEAD_S:
            notes.append(f"the version before has a later date: the clock of {node.name} is wrong, or a clock was then")
        most = int(summary.get("total_bytes_processed", 0))
        for path in paths:
            if node.data.too_large(path, most):
                shared = "its files share blocks or are compressed, and would not fit written out"
                notes.append(f"this version cannot be restored into {path}: {shared}. Make the volume larger")
        note = "; ".join(filter(None, notes))
        return Result(
            service.name,
            node.now_s() - began_s,
            int(summary.get("total_bytes_processed", 0)),
            int(summary.get("total_files_processed", 0)),
            int(summary.get("files_new", 0)) + int(summary.get("files_changed", 0)),
            int(summary.get("data_added", 0)),
            note,
        )

    def _copy_again(self, service: Service, paths: Sequence[str], tags: Sequence[str], number: int) -> str:
        """Files changed while they were read: read these again while the service pauses. Returns what to know about it."""
        moving = (
            "some files changed while they were read. If that is a database, give the service a dump (docs/guides/backup.md)"
        )
        with self._node.data.paused(service, PAUSE_S) as is_paused:
            if not is_paused():
                return moving
            try:
                self._copy(service, paths, tags, number, most_s=PAUSE_S - 2)
            except BackupError:
                return moving
            return "" if is_paused() else moving

    def _copy(
        self,
        service: Service,
        paths: Sequence[str],
        tags: Sequence[str],
        number: int,
        *,
        shown: Mapping[str, str] | None = None,
        most_s: float | None = None,
    ) -> Message:
        def heard(message: Message) -> None:
            self._node.tell(service.name, float(message.get("percent_done", 0)))

        unwanted = (f"--exclude={path}/{FETCHED}" for path in paths)
        words = (
            "backup",
            f"--host={self.host(service)}",
            *self._tags(service.name, *tags),
            *unwanted,
            f"--exclude={NUMBER}{number}",
            *paths,
            *self._node.cluster_files,
        )
        found = self._node.restic.run(*words, shown=shown, heard=heard, most_s=most_s)
        return next((one for one in found if isinstance(one, dict) and one.get("message_type") == "summary"), {})

    def forget(self) -> None:
        """Delete old versions: restic chooses them by their dates, and wrong dates are made up for. Raises BackupError."""
        restic, lines = self._node.restic, self._lines().values()
        more = max(map(late_count, lines), default=0)
        unwanted = {
            one["id"]
            for groups in restic.run(*forgetting(self._backup, more))
            for group in groups
            for one in group["remove"] or ()
        }
        unwanted &= {version.id for line in lines for version in line}
        unwanted -= {one for line in lines for one in protected(line, self._backup.days)}
        if unwanted:
            restic.run("forget", "--prune", *sorted(unwanted))

    @staticmethod
    def _tags(*tags: str) -> tuple[str, ...]:
        return tuple(f"--tag={tag}" for tag in (TAG, *tags))

    def host(self, service: Service) -> str:
        return self._node.cluster if service.run is Run.ONCE else self._node.name

    # ── older versions ──────────────────────────────────────────────────────────────────────────────────────────────

    def versions(self, services: Iterable[Service]) -> tuple[Version, ...]:
        """Those of each service in the order in which they were made. Raises BackupError."""
        try:
            return self._versions(services)
        except NoRepositoryError:
            return ()

    def _versions(self, services: Iterable[Service]) -> tuple[Version, ...]:
        lines = self._lines()
        return tuple(version for service in services for version in lines.get((self.host(service), service.name), ()))

    def _lines(self) -> dict[tuple[str, str], tuple[Version, ...]]:
        """All versions, by host and service."""
        found: dict[tuple[str, str], list[Message]] = {}
        for snapshots in self._node.restic.run("snapshots", f"--tag={TAG}"):
            for one in snapshots:
                name = next((tag for tag in one["tags"] if tag not in (TAG, BEFORE_RESTORE)), "")
                found.setdefault((one["hostname"], name), []).append(one)
        return {key: read_versions(own, self._node.now_s()) for key, own in found.items()}

    def keep(self, service: Service) -> None:
        """Make a version of the data that will be replaced, while the service is stopped. Raises BackupError."""
        self.store(replace(service, dump=""), BEFORE_RESTORE)
