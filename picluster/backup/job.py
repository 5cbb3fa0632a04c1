"""Backs up, restores and lists the data of services on one node.

A version has one snapshot of restic with all volumes of the service, at their usual paths. Its host is the cluster for a
service that runs once, so that it goes on with the same versions wherever it moves; and the node for one that runs
everywhere, since each node has data of its own.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Any, Protocol

from picluster.backup.places import FETCHED
from picluster.backup.repository import TAG, forgetting
from picluster.backup.versions import BEFORE_RESTORE, Record, Version, read_versions
from picluster.errors import BackupError, NoRepositoryError
from picluster.model.backup import Backup
from picluster.model.containers import Volume
from picluster.model.services import Run, Service

__all__ = ["Data", "Job", "Node", "Restic", "Result"]

PAUSE_S = 10
"""A service may be paused for so long; its checks tolerate more."""
Message = Mapping[str, Any]


class Restic(Protocol):
    """`picluster.adapters.backup.restic`. Every method raises BackupError."""

    def make(self) -> None: ...
    def run(
        self,
        *words: str,
        shown: Mapping[str, str] | None = None,
        heard: Callable[[Message], None] = ...,
        most_s: float | None = None,
    ) -> list[Any]: ...


class Data(Protocol):
    """`picluster.adapters.backup.service_data`. Every method raises BackupError."""

    def dump(self, service: Service) -> None: ...
    def snapshots(self, volumes: Iterable[Volume]) -> AbstractContextManager[dict[str, str]]: ...
    def changed_since(self, paths: Iterable[str], since_s: float) -> bool: ...
    def paused(self, service: Service, most_s: int) -> AbstractContextManager[bool]: ...
    def room(self, path: str) -> int: ...
    def empty(self, path: str) -> str: ...
    def empty_or_new(self, path: str) -> None: ...
    def remove(self, path: str) -> None: ...
    def exchange(self, path: str) -> None: ...


@dataclass(frozen=True, slots=True)
class Node:
    """The outside of a job."""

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
    def __init__(self, node: Node, backup: Backup) -> None:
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
        node.data.dump(service)
        paths = [volume.path for volume in service.volumes]
        with node.data.snapshots(service.volumes) as shown:
            read_s = node.now_s()
            summary = self._copy(service, paths, tags, shown=shown)
        loose, note = [path for path in paths if path not in shown], ""
        if node.data.changed_since(loose, read_s):
            note = self._copy_again(service, paths, tags)
        return Result(
            service.name,
            node.now_s() - began_s,
            int(summary.get("total_bytes_processed", 0)),
            int(summary.get("total_files_processed", 0)),
            int(summary.get("files_new", 0)) + int(summary.get("files_changed", 0)),
            int(summary.get("data_added", 0)),
            note,
        )

    def _copy_again(self, service: Service, paths: Sequence[str], tags: Sequence[str]) -> str:
        """Files changed while they were read: read these again while the service pauses. Returns what to know about it."""
        moving = (
            "some files changed while they were read. If that is a database, give the service a dump (docs/guides/backup.md)"
        )
        with self._node.data.paused(service, PAUSE_S) as is_paused:
            if not is_paused:
                return moving
            try:
                self._copy(service, paths, tags, most_s=PAUSE_S - 2)
            except BackupError:
                return moving
        return ""

    def _copy(
        self,
        service: Service,
        paths: Sequence[str],
        tags: Sequence[str],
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
            *paths,
            *self._node.cluster_files,
        )
        return self._first(lambda: self._node.restic.run(*words, shown=shown, heard=heard, most_s=most_s))

    def forget(self) -> None:
        """Delete old versions. Raises BackupError."""
        self._node.restic.run(*forgetting(self._backup))

    def _first(self, copy: Callable[[], list[Any]]) -> Message:
        """Run it; the first time the repository is made."""
        try:
            found = copy()
        except NoRepositoryError:
            self._node.restic.make()
            found = copy()
        return next((one for one in found if isinstance(one, dict) and one.get("message_type") == "summary"), {})

    @staticmethod
    def _tags(*tags: str) -> tuple[str, ...]:
        return tuple(f"--tag={tag}" for tag in (TAG, *tags))

    def host(self, service: Service) -> str:
        return self._node.cluster if service.run is Run.ONCE else self._node.name

    # ── older versions ──────────────────────────────────────────────────────────────────────────────────────────────

    def versions(self, services: Iterable[Service]) -> tuple[Version, ...]:
        """Raises BackupError."""
        hosts = {service.name: self.host(service) for service in services}
        try:
            found = self._node.restic.run("snapshots", f"--tag={TAG}")
        except NoRepositoryError:
            return ()
        own = [one for snapshots in found for one in snapshots]
        return read_versions(one for one in own if any(hosts.get(tag) == one["hostname"] for tag in one["tags"]))

    def size(self, version: Version) -> int:
        [found] = self._node.restic.run("stats", "--mode=restore-size", version.id)
        return int(found["total_size"])

    def extract(self, version: Version, target: str, *paths: str) -> None:
        """Write the version's files below `target`: all, or those in `paths`. Raises BackupError."""
        self._node.restic.run("restore", version.id, f"--target={target}", *(f"--include={path}" for path in paths))

    def fetch(self, service: Service, version: Version) -> None:
        """Put the version beside the present data, while the service runs. Raises BackupError."""
        data, size = self._node.data, self.size(version)
        for volume in service.volumes:
            if (room := data.room(volume.path)) < size:
                wrong = (
                    f"{volume.path} has {room / 1e6:.0f} MB free, and this version needs {size / 1e6:.0f} MB beside the data"
                )
                mend = f"Free space there, or extract it elsewhere: picluster restore {service.name} --to DIR"
                raise BackupError(f"{wrong}. {mend}")
        try:
            for volume in service.volumes:
                self.extract(version, data.empty(f"{volume.path}/{FETCHED}"), volume.path)
        except BackupError:
            self.discard(service)
            raise

    def discard(self, service: Service) -> None:
        for volume in service.volumes:
            self._node.data.remove(f"{volume.path}/{FETCHED}")

    def keep(self, service: Service) -> None:
        """Make a version of the data that will be replaced, while the service is stopped. Raises BackupError."""
        self.store(replace(service, dump=""), BEFORE_RESTORE)

    def exchange(self, service: Service) -> None:
        """Replace the present data by the fetched version. Raises BackupError."""
        for volume in service.volumes:
            self._node.data.exchange(volume.path)
