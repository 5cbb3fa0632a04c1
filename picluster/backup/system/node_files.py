"""Reads and writes a node's own files for backups, such as its records and credentials, and checks its backup disk."""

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
from picluster.core.model.backup import BACKUP_RECORDS_PATH, SHARED_BACKUP_RECORDS_PATH
from picluster.core.model.serialization import to_plain
from picluster.core.portable.atomic import open_replacement, write_atomically
from picluster.errors import BackupError
from picluster.provision.remote.places import APPLIED_SETTINGS_FILE
from picluster.provision.versions import NIGHTLY_IMAGES, STAMPS

CIPHER_BLOCK_BYTES = 16


class Records:
    """The node's records of backups, in one file for all services and repositories."""

    def __init__(self, path: Path = Path(BACKUP_RECORDS_PATH)) -> None:
        self._path = path

    def read(self, service: str) -> Record:
        """Return the backup record of a service, or an empty record if there is none."""
        return self.read_all().get(service, Record())

    def read_all(self) -> dict[str, Record]:
        """Return the backup record of each service, by its name."""
        return read_records(self._read_file())[0]

    def read_places(self) -> dict[str, PlaceRecord]:
        """Return the record of checks and damage for each repository that this node has seen, by its place."""
        return read_records(self._read_file())[1]

    def write(self, service: str, record: Record) -> None:
        """Store the backup record of a service. Raises OSError."""
        self._store_record(service, record)

    def write_place(self, place: str, record: PlaceRecord) -> None:
        """Store the record of a repository's checks and damage. Raises OSError."""
        self._store_record(f"@{place}", record)

    def _read_file(self) -> bytes:
        """Return the content of the records file, which is empty if the file cannot be read."""
        with suppress(OSError):
            return self._path.read_bytes()
        return b""

    def _store_record(self, key: str, record: Record | PlaceRecord) -> None:
        """Set one record by replacing the file atomically under a lock, and update the companion's copy. Raises OSError.

        `key` is a service's name, or `@` and a repository's address. The companion gets a copy only of the file at
        `BACKUP_RECORDS_PATH`.
        """
        self._path.parent.mkdir(parents=True, exist_ok=True)
        with self._path.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            places = {f"@{place}": entry for place, entry in self.read_places().items()}
            records: dict[str, Any] = {**self.read_all(), **places, key: record}
            write_atomically(
                self._path,
                json.dumps({name: to_plain(entry) for name, entry in records.items()}).encode(),
                0o600,
                durable=True,
            )
            if self._path == Path(BACKUP_RECORDS_PATH):
                _copy_for_companion(self._path, Path(SHARED_BACKUP_RECORDS_PATH))


def _copy_for_companion(records: Path, shared: Path) -> None:
    """Copy the records for the companion, as its unit does at each start. Raises OSError."""
    with open_replacement(shared, 0o600) as file:
        file.write(records.read_bytes())
        with suppress(LookupError):  # without that group there is no companion
            shutil.chown(file.fileno(), group="picluster")
        os.fchmod(file.fileno(), 0o640)


def read_nightly_images(stamp: Path = Path(STAMPS, NIGHTLY_IMAGES)) -> list[str]:
    with suppress(OSError, ValueError):
        text = stamp.read_text(encoding="utf-8")
        from picluster.services.containers import nightly_images  # noqa: PLC0415  most nodes have no such stamp

        return nightly_images.list_backup_words(nightly_images.merge_records([text]))
    return []


def read_revoked_credentials(record: Path = Path(APPLIED_SETTINGS_FILE)) -> list[str]:
    """Return the digests of the removed VPN devices and site users. A damaged record must not stop a backup."""
    with suppress(OSError, ValueError, TypeError, KeyError):
        return [digest for digest in map(str, json.loads(record.read_bytes())["revoked"]) if digest.isalnum()]
    return []


def list_cluster_files(first_part: Path = Path(CLUSTER_FILES)) -> list[str]:
    """Return the paths of the files on this node that hold the encrypted inventory and secrets of the cluster.

    Return none if a power cut has emptied one, left zeros in it or cut a block of the cipher short: a recovery takes them
    from the newest backup that has them.
    """
    paths = sorted(first_part.parent.glob(f"{first_part.name}*"))
    try:
        parts = [path.read_bytes() for path in paths]
    except OSError:
        return list(map(str, paths))  # restic reports it
    is_whole = all(part and bytes(CIPHER_BLOCK_BYTES) not in part for part in parts)
    return list(map(str, paths)) if is_whole and sum(map(len, parts)) % CIPHER_BLOCK_BYTES == 0 else []


def read_repository_credentials() -> str:
    """Return the text of this node's file with environment variables for restic, or an empty string if there is none."""
    with suppress(FileNotFoundError):
        return Path(ENVIRONMENT).read_text(encoding="utf-8")
    return ""


def require_backup_disk(path: str, system: str = "/") -> None:
    """Raise BackupError if the directory for backups is missing, or is on the same disk as the system.

    Then a USB disk is not mounted, and the backups would fill the card and die with it.
    """
    fix = "Plug the disk in and mount it there (man 5 fstab, with nofail), then run picluster backup"
    try:
        device = Path(path).stat().st_dev
    except OSError as error:
        raise BackupError(f"the backup directory {path} is not available: {error.strerror}. {fix}") from error
    if device == Path(system).stat().st_dev:
        raise BackupError(f"{path} is on the system disk: no other disk is mounted there. {fix}")
