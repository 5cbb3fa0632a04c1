"""Corrects a node's records by what the repository lists. Dashboards show the records, which die with the node's card, and
outlive a repository that died with another."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Protocol, TypeVar

from picluster.backup.versions import ALSO_SUFFIX, REPOSITORY_MISSING, Record, Version
from picluster.errors import BackupError, NoRepositoryError

VersionsByName = TypeVar("VersionsByName", bound=Mapping[str, tuple[Version, ...]])


class Records(Protocol):
    """A node's records of backups, as `picluster.backup.system.node_files` stores them."""

    def read_all(self) -> dict[str, Record]:
        """Return the backup record of each service, by its name."""

    def write(self, service: str, record: Record) -> None:
        """Store the backup record of a service. Raises OSError."""


def list_and_correct_records(list_versions: Callable[[], VersionsByName], records: Records, now_s: float) -> VersionsByName:
    """Return what `list_versions` gives (versions by service, the oldest first), and correct the node's records by it.

    A record without a backup gets the newest undamaged version. If the repository has vanished, each record of a backup
    there gets that failure, until a repository is there again. Raises BackupError.
    """
    stored_records = records.read_all()
    try:
        versions_by_name = list_versions()
    except BackupError as error:
        for name, record in stored_records.items() if isinstance(error.__cause__, NoRepositoryError) else ():
            if record.backed_up_s and not name.endswith(ALSO_SUFFIX):
                _try_to_write(records, name, replace(record, failed_s=now_s, failure=str(error)))
        raise
    for name, record in stored_records.items():
        if REPOSITORY_MISSING in record.failure and not name.endswith(ALSO_SUFFIX):
            stored_records[name] = replace(record, backed_up_s=0.0, failed_s=0.0, failure="", doubts=())
            _try_to_write(records, name, stored_records[name])
    for name, versions in versions_by_name.items():
        record = stored_records.get(name, Record())
        undamaged_versions = [version for version in versions if not version.damaged]
        if undamaged_versions and not record.backed_up_s:
            _try_to_write(
                records,
                name,
                replace(record, backed_up_s=undamaged_versions[-1].time_s, doubts=undamaged_versions[-1].doubts),
            )
    return versions_by_name


def _try_to_write(records: Records, name: str, record: Record) -> None:
    """Store the backup record of a service, and ignore a failure to write."""
    with suppress(OSError):  # a full card must not keep its owner from the list, which a restore begins with
        records.write(name, record)
