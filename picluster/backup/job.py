"""Backs up and lists the data of services on one node.

A version is one snapshot of restic with all volumes of the service and of its group, at their usual paths, and with the
names of these services as tags. For a single-instance service, the snapshot's host is the cluster, so that the service goes
on with the same versions wherever it moves. For one that runs everywhere it is the node, since each node has data of its
own.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

from picluster.backup.job_dependencies import JobDependencies, Message
from picluster.backup.migrations import count_listed_files
from picluster.backup.places import DOWNLOAD_FOLDER, SET_ASIDE_PREFIX
from picluster.backup.repository import TAG, build_forget_arguments
from picluster.backup.versions import (
    BEFORE_RESTORE,
    CLOCK_TOLERANCE_S,
    INCOMPLETE,
    NIGHTLY_PREFIX,
    NUMBER_PREFIX,
    REPOSITORY_MISSING,
    REVOKED_PREFIX,
    PlaceRecord,
    Version,
    VolumeContent,
    count_postdated_versions,
    encode_content_pattern,
    find_protected_ids,
    flag_possible_loss,
    read_service_tag,
    read_versions,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.backup import Backup
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.errors import BackupError, FilesVanishedError, IncompleteVersionError, NoRepositoryError, RepositoryFullError

PAUSE_S = 10
"""The longest time for which a backup pauses a service. Health checks tolerate more."""
LONG_ATTEMPT_S = 300
RETRY_S = 7 * 86_400
"""A backup that ran out of room after a long attempt is tried weekly. Every night, it would wear the card out."""


@frozen_dataclass
class BackupResult:
    """The outcome of the backup of one service."""

    service: str
    took_s: float
    bytes: int = 0
    files: int = 0
    changed_files: int = 0
    stored_bytes: int = 0
    """How much the repository grew."""
    note: str = ""
    failure: str = ""
    doubts: tuple[str, ...] = ()
    """The reasons why the new version may lack data."""


class BackupJob:
    """Makes, lists and deletes the versions in one repository, on one node."""

    def __init__(self, dependencies: JobDependencies, backup: Backup) -> None:
        self._dependencies = dependencies
        self._backup = backup
        self._group_results: dict[str, BackupResult] = {}
        """The results that wait for services whose version was just made with another service of their group, by name."""

    # ── backups ─────────────────────────────────────────────────────────────────────────────────────────────────────

    @property
    def place(self) -> str:
        """The repository as the inventory names it: a node, a directory or a URL."""
        return self._backup.to

    def back_up(self, service: Service, *, everything: bool = False, nightly: bool = False) -> BackupResult:
        """Make a version of the service's data, and store the outcome in the records of all services of its group.

        The next call for each other service of that group only returns this outcome. A full repository gets its expired
        versions deleted. A failure is returned in the result, so that the other services go on. With `everything`, unchanged
        files are read too.
        """
        if group_result := self._group_results.pop(service.name, None):
            return replace(group_result, service=service.name, stored_bytes=0)
        dependencies = self._dependencies
        began_s = self._dependencies.now_s()
        last_record = dependencies.read_record(service.name)
        if nightly and last_record.failed_s <= began_s < last_record.retry_s:
            return BackupResult(service.name, 0.0, failure=last_record.failure)
        retry_s = 0.0
        try:
            with dependencies.data.lock_volumes(service):
                dependencies.data.check_present(service, dependencies.read_record(service.name).mounts)
                if dependencies.stamps:
                    dependencies.stamps.check_present(service)
                result = self._store_or_make_room(service, *(["--force"] if everything else []))
        except BackupError as error:
            result = BackupResult(service.name, dependencies.now_s() - began_s, failure=str(error))
            if isinstance(error, RepositoryFullError) and result.took_s > LONG_ATTEMPT_S:
                retry_s = began_s + RETRY_S
        for part in dependencies.parts(service):
            record = replace(
                dependencies.read_record(part.name), failed_s=dependencies.now_s(), failure=result.failure, retry_s=retry_s
            )
            if not result.failure:
                record = replace(
                    record,
                    backed_up_s=began_s,
                    failed_s=0.0,
                    doubts=result.doubts,
                    mounts=dependencies.data.find_mount_points(service),
                )
            dependencies.write_record(part.name, record)
            if part.name != service.name:
                self._group_results[part.name] = result
        return result

    def begin_repository(self) -> None:
        """Create an empty repository unless one exists, also where an earlier one has vanished. Raises BackupError."""
        if not self._has_repository():
            self._dependencies.restic.create_repository()
            self._dependencies.write_place(self.place, PlaceRecord())

    def _has_repository(self) -> bool:
        """Ask restic whether the repository exists. Raises BackupError if it cannot be reached."""
        try:
            self._dependencies.restic.run("cat", "config")
        except NoRepositoryError:
            return False
        return True

    def _store_or_make_room(self, service: Service, *arguments: str) -> BackupResult:
        """Make a version. If the repository is full and not damaged, delete expired versions and try again.

        Old versions usually go after a good backup, which a full repository would never see. Raises BackupError.
        """
        try:
            return self._store_version(service, *arguments)
        except RepositoryFullError as error:
            if self._is_damaged():
                raise
            try:
                has_deleted = self.delete_old_versions()
                if not has_deleted:
                    self._delete_unused_packs()
            except BackupError as cleanup_error:
                raise RepositoryFullError(f"{error}. Nothing could be deleted there: {cleanup_error}") from cleanup_error
            if not has_deleted:
                raise
        return self._store_or_make_room(service, *arguments)

    def _is_damaged(self) -> bool:
        return bool(self._dependencies.read_places().get(self.place, PlaceRecord()).damage)

    def _delete_unused_packs(self) -> None:
        """Give back the space of an interrupted backup. This needs no room."""
        self._dependencies.restic.run("prune", "--max-repack-size=0")

    def _store_version(self, service: Service, *arguments: str, dumps: bool = True) -> BackupResult:
        """Run the dump commands if `dumps` is set, back up the service's volumes as a new version, and return its sizes and
        warnings. The first backup creates the repository.

        If files change meanwhile, they are read again while the service pauses. `arguments` are passed to restic. Raises
        BackupError.
        """
        dependencies = self._dependencies
        began_s = self._dependencies.now_s()
        earlier_versions = self.list_versions([service])
        if self.place not in dependencies.read_places() and not earlier_versions:
            self.begin_repository()
        parts = dependencies.parts(service)
        histories = [self.list_versions([part]) for part in parts] if len(parts) > 1 else [earlier_versions]
        number = max([*map(len, histories), *(version.number for history in histories for version in history)]) + 1
        for part in parts if dumps else ():
            dependencies.data.run_dump(part)
        paths = [volume.path for volume in service.volumes]
        counted_versions = self._fill_in_last_contents(earlier_versions)
        contents = tuple(
            flag_possible_loss(self._count_and_stamp(service, volume, earlier_versions), counted_versions, began_s)
            for volume in service.volumes
        )
        arguments = (*arguments, *(f"--exclude={encode_content_pattern(content)}" for content in contents))
        summary: Message = {}
        have_files_vanished = False
        with ExitStack() as stack:
            with self._pause_group(service if sum(volume.copy_s > 0 for volume in service.volumes) > 1 else None):
                read_s = dependencies.now_s()
                bind_mounts = stack.enter_context(dependencies.data.take_snapshots(service.volumes))
            try:
                summary = self._run_restic_backup(service, paths, arguments, number, bind_mounts=bind_mounts)
            except FilesVanishedError as error:
                summary = error.args[1]
                have_files_vanished = True
        notes = []
        if have_files_vanished or dependencies.data.has_changed_since(
            [path for path in paths if path not in bind_mounts], read_s
        ):
            notes.append(
                self._repeat_backup_while_paused(
                    service, paths, [word for word in arguments if word != "--force"], number + 1
                )
            )
        if doubts := Version("", service.name, read_s, (), contents=contents).doubts:
            notes.append(f"this version is marked: {', '.join(doubts)}. If data is missing, restore an earlier one")
        if earlier_versions and earlier_versions[-1].time_s > read_s + CLOCK_TOLERANCE_S:
            notes.append(
                f"the previous version has a later date: the clock of {dependencies.name} is wrong now, or a clock "
                "was wrong then"
            )
        total_bytes = int(summary.get("total_bytes_processed", 0))
        for path in paths:
            if dependencies.data.is_too_large(path, total_bytes):
                reason = "its files share blocks or are compressed, and would not fit when expanded"
                notes.append(f"this version cannot be restored into {path}: {reason}. Make the volume larger")
        note = "; ".join(filter(None, notes))
        return BackupResult(
            service.name,
            dependencies.now_s() - began_s,
            int(summary.get("total_bytes_processed", 0)),
            int(summary.get("total_files_processed", 0)),
            int(summary.get("files_new", 0)) + int(summary.get("files_changed", 0)),
            int(summary.get("data_added", 0)),
            note,
            doubts=doubts,
        )

    def _count_and_stamp(self, service: Service, volume: Volume, earlier_versions: Sequence[Version]) -> VolumeContent:
        """Return what a new version records of a volume: the number and size of its files, and its stamp."""
        content = self._dependencies.data.count_content(volume)
        stamps = self._dependencies.stamps
        return stamps.stamp_content(service, volume, content, earlier_versions) if stamps else content

    def _fill_in_last_contents(self, versions: Sequence[Version]) -> Sequence[Version]:
        """Return the versions, with the files of the last one counted now if it has no counts."""
        if not versions or versions[-1].contents:
            return versions
        with suppress(BackupError):  # a damaged version must not keep a new one from being made
            last = versions[-1]
            counts = count_listed_files(last.data_paths, self._dependencies.restic.stream_json_lines("ls", last.id))
            return [*versions[:-1], replace(last, contents=tuple(VolumeContent(*count) for count in counts))]
        return versions

    def _repeat_backup_while_paused(
        self, service: Service, paths: Sequence[str], arguments: Sequence[str], number: int
    ) -> str:
        """Pause the service and back it up again, since files changed while they were read.

        Returns an empty string if that succeeded within the pause, else a warning for the user. `paths` are the folders to
        store, `arguments` further options for restic, and `number` is the version's number. If the service cannot be paused,
        nothing is stored.
        """
        warning = "some files changed during the backup. For a database, set the service's dump key (docs/guides/backup.md)"
        with self._pause_group(service) as is_paused:
            if not is_paused():
                return warning
            try:
                self._run_restic_backup(service, paths, arguments, number, most_s=PAUSE_S - 2)
            except BackupError:
                return warning
            return "" if is_paused() else warning

    @contextmanager
    def _pause_group(self, service: Service | None) -> Iterator[Callable[[], bool]]:
        """Freeze all services that share the service's backup during the block, each before its database.

        Yields a function that says whether all are still frozen. If `service` is None, nothing is frozen.
        """
        with ExitStack() as stack:
            parts = reversed(self._dependencies.parts(service) if service else ())
            pause_checks = [stack.enter_context(self._dependencies.data.pause(part, PAUSE_S)) for part in parts]
            yield lambda: all(is_paused() for is_paused in pause_checks)

    def _run_restic_backup(
        self,
        service: Service,
        paths: Sequence[str],
        extra_arguments: Sequence[str],
        number: int,
        *,
        bind_mounts: Mapping[str, str] | None = None,
        most_s: float | None = None,
    ) -> Message:
        """Run `restic backup` once for these paths, as the version with this number, and return restic's summary.

        Progress is reported meanwhile. If files cannot be read, the version is tagged as incomplete and the error is raised.
        `extra_arguments` are further options for restic. `bind_mounts` maps a path to the folder that restic sees there
        instead. restic is stopped after `most_s` seconds, if given. The cluster's files are stored too.
        """
        fraction_done = 0.0

        def on_progress(message: Message) -> None:
            nonlocal fraction_done
            fraction_done = max(
                fraction_done, float(message.get("percent_done", 0))
            )  # restic's total grows while it finds files
            self._dependencies.emit(service.app_name, fraction_done)

        arguments = (
            "backup",
            f"--host={self.snapshot_host_of(service)}",
            f"--tag={TAG}",
            *(f"--tag={part.name}" for part in self._dependencies.parts(service)),
            *extra_arguments,
            *_list_exclusions(paths),
            f"--exclude={NUMBER_PREFIX}{number}",
            *(f"--exclude={REVOKED_PREFIX}{digest}" for digest in self._dependencies.list_revoked()),
            *(f"--exclude={NIGHTLY_PREFIX}{word}" for word in self._dependencies.list_nightly_images()),
            *paths,
            *self._dependencies.cluster_files,
        )
        try:
            messages = self._dependencies.restic.run(
                *arguments, bind_mounts=bind_mounts, on_progress=on_progress, most_s=most_s
            )
        except IncompleteVersionError as error:
            if error.version:
                self._dependencies.restic.run("tag", f"--add={INCOMPLETE}", error.version)
            raise
        return next(
            (message for message in messages if isinstance(message, dict) and message.get("message_type") == "summary"), {}
        )

    def delete_old_versions(self) -> bool:
        """Delete the versions that the inventory no longer wants kept, and return whether there were any.

        restic chooses them by their dates, and wrong dates are made up for. Raises BackupError.
        """
        restic = self._dependencies.restic
        histories = self._read_histories().values()
        extra_count = max(map(count_postdated_versions, histories), default=0)
        expired_ids = {
            version["id"]
            for groups in restic.run(*build_forget_arguments(self._backup, extra_count))
            for group in groups
            for version in group["remove"] or ()
        }
        expired_ids &= {version.id for history in histories for version in history}
        expired_ids -= {version_id for history in histories for version_id in find_protected_ids(history, self._backup.days)}
        if expired_ids:
            restic.run("forget", "--prune", *sorted(expired_ids))
        return bool(expired_ids)

    def delete_replaced_data(self, id_start: str) -> None:
        """Delete the version with this ID, which was made before a restore. Raises BackupError if there is none."""
        matches = [one.id for one in self.list_all_versions() if one.before_restore and one.id.startswith(id_start)]
        if len(matches) != 1:
            raise BackupError(f"{id_start} does not name one version from before a restore. See picluster services kept")
        self._dependencies.restic.run("forget", "--prune", *matches)

    def snapshot_host_of(self, service: Service) -> str:
        """Return restic's host name for the service: the cluster's for a single-instance service, else this node's."""
        return self._dependencies.cluster if service.run is RunMode.ONCE else self._dependencies.name

    # ── older versions ──────────────────────────────────────────────────────────────────────────────────────────────

    def list_versions(self, services: Iterable[Service]) -> tuple[Version, ...]:
        """Return the versions of these services, for each service the oldest first. Raises BackupError."""
        histories = self._read_histories()
        return tuple(
            version for service in services for version in histories.get((self.snapshot_host_of(service), service.name), ())
        )

    def list_all_versions(self) -> list[Version]:
        """Return each of picluster's versions in the repository once, of all services and hosts. Raises BackupError."""
        return list({version.id: version for history in self._read_histories().values() for version in history}.values())

    def list_versions_by_name(self, services: Collection[Service], nodes: Collection[str]) -> dict[str, tuple[Version, ...]]:
        """Return the versions by name: those of these services, and those under names that no service has any more.

        The latter are called `HOST/NAME` if their host is another one, or the name is in use again. The versions that belong
        to another one of `nodes` are left out. Raises BackupError.
        """
        dependencies = self._dependencies
        hosts = {service.name: self.snapshot_host_of(service) for service in services}
        histories = self._read_histories()
        versions_by_name = {}
        for (host, name), history in sorted(histories.items()):
            if host in nodes and host not in (dependencies.name, dependencies.cluster):
                continue  # that node lists them
            usual_host = hosts.get(
                name, dependencies.cluster if (dependencies.cluster, name) in histories else dependencies.name
            )
            listed_name = name if host == usual_host else f"{host}/{name}"
            versions_by_name[listed_name] = tuple(replace(version, service=listed_name) for version in history)
        return versions_by_name

    def _read_histories(self) -> dict[tuple[str, str], tuple[Version, ...]]:
        """Return all versions by host and service, the oldest first, and record that this node has seen the repository.

        The result is empty if there never was a repository. Raises BackupError if it has vanished.
        """
        dependencies = self._dependencies
        places = self._dependencies.read_places()
        try:
            answers = dependencies.restic.run("snapshots", f"--tag={TAG}")
        except NoRepositoryError as error:
            if self.place not in places and (places or not dependencies.has_backups()):
                return {}
            fix = "Put it back, or create an empty one with picluster backup --new-repository"
            raise BackupError(f"the repository at {self.place} {REPOSITORY_MISSING}. {fix}") from error
        if self.place not in places:
            dependencies.write_place(self.place, PlaceRecord())
        snapshots_by_key: dict[tuple[str, str], list[Message]] = {}
        for snapshots in answers:
            for snapshot in filter(read_service_tag, snapshots):
                for name in (tag for tag in snapshot["tags"] if read_service_tag({"tags": [tag]})):
                    tags = [name, *snapshot["tags"]]  # the first one names the version
                    snapshots_by_key.setdefault((snapshot["hostname"], name), []).append({**snapshot, "tags": tags})
        return {
            key: read_versions(service_snapshots, dependencies.now_s())
            for key, service_snapshots in snapshots_by_key.items()
        }

    def fits_in_repository(self, service: Service, *, urgent_bytes: float) -> bool:
        """Return whether a version of the service's data would fit, without storing any. True if that cannot be told.

        A version of at most `urgent_bytes` may use the room that is reserved for apps. The data is read only if its whole
        size would not fit. Raises BackupError if the repository is out of reach.
        """
        restic = self._dependencies.restic
        if (room_bytes := restic.measure_room(is_urgent=True)) is None:
            return True
        most_bytes = min(room_bytes, max(urgent_bytes, restic.measure_room(is_urgent=False) or 0))
        if sum(self._dependencies.data.count_content(volume).bytes for volume in service.volumes) <= most_bytes:
            return True
        paths = [volume.path for volume in service.volumes]
        arguments = (f"--host={self.snapshot_host_of(service)}", *_list_exclusions(paths), *paths)
        try:
            summary = restic.run("backup", "--dry-run", *arguments, *self._dependencies.cluster_files)[-1]
        except FilesVanishedError as error:
            summary = error.args[1]
        except BackupError:
            return True
        return bool(summary.get("data_added_packed", summary.get("data_added", 0)) <= most_bytes)  # the first since 0.17

    def back_up_before_restore(self, service: Service) -> str:
        """Make a version of the data that a restore will replace, while the service is stopped.

        Returns a message about the files that could not be read, or an empty string. Raises BackupError. No old version is
        deleted to make room, since the restore may want it.
        """
        try:
            self._store_version(service, f"--tag={BEFORE_RESTORE}", dumps=False)
        except IncompleteVersionError as error:
            return str(error)
        except RepositoryFullError:
            with suppress(BackupError):  # the next backup deletes them too
                if not self._is_damaged():
                    self._delete_unused_packs()
            raise
        return ""


def _list_exclusions(paths: Iterable[str]) -> list[str]:
    return [f"--exclude={path}/{name}" for path in paths for name in (DOWNLOAD_FOLDER, f"{SET_ASIDE_PREFIX}*")]
