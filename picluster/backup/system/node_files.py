"""The files on a node that belong to its backups: what it noted of each service, credentials, and the disk at its side."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.backup.places import CLUSTER_FILES, ENVIRONMENT
from picluster.backup.versions import PlaceRecord, Record, read_records
from picluster.core.model.backup import RECORDS, SHARED_RECORDS
from picluster.core.model.serialization import plain
from picluster.errors import BackupError


class Records:
    """One file for all services and places."""

    def __init__(self, path: Path = Path(RECORDS)) -> None:
        self._path = path

    def read(self, service: str) -> Record:
        return self.all().get(service, Record())

    def all(self) -> dict[str, Record]:
        return read_records(self._content())[0]

    def places(self) -> dict[str, PlaceRecord]:
        return read_records(self._content())[1]

    def write(self, service: str, record: Record) -> None:
        """Raises OSError."""
        self._put(service, record)

    def write_place(self, place: str, record: PlaceRecord) -> None:
        """Raises OSError."""
        self._put(f"@{place}", record)

    def _content(self) -> bytes:
        with suppress(OSError):
            return self._path.read_bytes()
        return b""

    def _put(self, key: str, record: Record | PlaceRecord) -> None:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        with self._path.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            places = {f"@{place}": noted for place, noted in self.places().items()}
            found: dict[str, Any] = {**self.all(), **places, key: record}
            beside = self._path.with_suffix(".new")
            with beside.open("w", encoding="utf-8") as file:
                json.dump({name: plain(noted) for name, noted in found.items()}, file)
                file.flush()
                os.fsync(file.fileno())
            beside.replace(self._path)
            if self._path == Path(RECORDS):
                _share(self._path, Path(SHARED_RECORDS))


def _share(records: Path, shared: Path) -> None:
    """Copy the records for the companion, as its unit does at each start. Raises OSError."""
    beside = shared.with_suffix(".new")
    beside.touch(0o600)
    beside.write_bytes(records.read_bytes())
    with suppress(LookupError):  # without that group there is no companion
        shutil.chown(beside, group="picluster")
    beside.chmod(0o640)
    beside.replace(shared)


def cluster_files() -> list[str]:
    """The inventory and the cluster's secrets, encrypted."""
    first = Path(CLUSTER_FILES)
    return [str(path) for path in sorted(first.parent.glob(f"{first.name}*"))]


def credentials() -> str:
    with suppress(FileNotFoundError):
        return Path(ENVIRONMENT).read_text(encoding="utf-8")
    return ""


def check_disk(path: str, system: str = "/") -> None:
    """Raises BackupError where the directory is missing, or on the same disk as the system: then a USB disk is not mounted,
    and the backups would fill the card and die with it."""
    fix = "Plug the disk in and mount it there (man 5 fstab, with nofail), then run picluster backup"
    try:
        device = Path(path).stat().st_dev
    except OSError as error:
        raise BackupError(f"{path}, where the backups belong, is not there: {error.strerror}. {fix}") from error
    if device == Path(system).stat().st_dev:
        raise BackupError(f"{path} is on the disk of the system itself: no other disk is mounted there. {fix}")
