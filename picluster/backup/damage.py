"""Finds damage in a repository while the data still exists elsewhere, and repairs it (man 1 restic-check).

A repair has three steps: damaged files leave the repository, each node stores its data again, which also repairs older
versions with the same content, and versions that still lack something are marked.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from picluster.backup.job import BackupJob
from picluster.backup.job_dependencies import JobDependencies
from picluster.backup.versions import DAMAGED, PlaceRecord, Version
from picluster.errors import BackupError, DamagedRepositoryError

SHARES = 28
"""The repository's data is divided into this many shares, and one is read each night."""
READ_RATE_LIMIT = "--limit-download=8192"
"""The option that limits the nightly check, in KiB/s, to a fifth of what a card reads in a Pi 4."""


class RepositoryRepair:
    """Checks and repairs one repository. Every method raises BackupError."""

    def __init__(self, dependencies: JobDependencies, job: BackupJob) -> None:
        self._dependencies = dependencies
        self._restic = dependencies.restic
        self._job = job

    def check_next_share(self) -> None:
        """Have restic verify the next share of the repository's data, and record the result.

        Damage stays recorded until a repair, since other shares prove nothing about it.
        """
        share = self._read_record().share
        error = self._find_damage(READ_RATE_LIMIT, f"--read-data-subset={share % SHARES + 1}/{SHARES}")
        self._write_record(replace(self._read_record(), checked_s=self._dependencies.now_s(), share=share + 1), error)

    def remove_damaged_files(self) -> None:
        """Read the whole repository, take the damaged snapshots and packs out of it, and rebuild its index."""
        readable_ids = {
            snapshot["id"] for snapshots in self._restic.run("snapshots", "--no-cache") for snapshot in snapshots
        }
        if unreadable_ids := self._restic.list_ids("snapshots") - readable_ids:
            self._restic.set_aside([f"snapshots/{name}" for name in sorted(unreadable_ids)])
        self._restic.run("rebuild-index")
        error = self._find_damage("--read-data")
        if error and (packs := sorted(error.files & self._restic.list_ids("packs"))):
            with suppress(BackupError):
                self._restic.salvage_packs(packs)
            if unsalvaged_packs := sorted(self._restic.list_ids("packs").intersection(packs)):
                self._restic.set_aside([f"data/{name[:2]}/{name}" for name in unsalvaged_packs])
            self._restic.run("rebuild-index")

    def mark_lost_versions(self) -> list[Version]:
        """Check the repository after its data was stored again, and tag and return the versions that still lack something.
        Raises BackupError if there is damage, but in none of these versions.

        Repaired versions lose their tag. If the repository is sound, its recorded damage is cleared.
        """
        error = self._find_damage()
        self._write_record(replace(self._read_record(), damage=""), error)
        versions = self._job.list_all_versions()
        lost_ids = {version.id for version in versions if error and not self._is_whole(version)}
        if error and not lost_ids:
            fix = (
                "If the repository is shared, run restic check. "
                "Otherwise, move it aside and run picluster backup --new-repository"
            )
            raise BackupError(f"{self._job.place} has damage outside of picluster's versions. {fix}")
        for change, needs_tag in (("add", True), ("remove", False)):
            if ids := [version.id for version in versions if (version.id in lost_ids) is needs_tag != version.damaged]:
                self._restic.run("tag", f"--{change}={DAMAGED}", *ids)
        return [version for version in self._job.list_all_versions() if version.damaged]

    def delete_versions(self, versions: Sequence[Version]) -> None:
        if versions:
            self._restic.run("forget", *(version.id for version in versions))

    def _is_whole(self, version: Version) -> bool:
        """Return whether the repository's index has every piece of the version. No data is read."""
        try:
            self._restic.run("stats", "--mode=raw-data", version.id)
        except DamagedRepositoryError:
            return False
        return True

    def _find_damage(self, *arguments: str) -> DamagedRepositoryError | None:
        """Run `restic check` with these arguments. Return the error if the repository is damaged, else None.

        The first run takes no lock, which would keep backups and restores waiting. Their work may look like damage then, so
        a second run with the lock has to confirm it.
        """
        with suppress(DamagedRepositoryError):
            self._restic.run("check", "--no-lock", *arguments)
            return None
        try:
            self._restic.run("check", *arguments)
        except DamagedRepositoryError as error:
            return error
        return None

    def _read_record(self) -> PlaceRecord:
        """Return this node's record of the repository's checks and damage, or an empty record."""
        return self._dependencies.read_places().get(self._job.place, PlaceRecord())

    def _write_record(self, record: PlaceRecord, error: DamagedRepositoryError | None) -> None:
        """Store this node's record of the repository, with the error as its damage if there is one."""
        self._dependencies.write_place(self._job.place, replace(record, damage=str(error)) if error else record)
