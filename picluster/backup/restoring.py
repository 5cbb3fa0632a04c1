"""Brings the files of a version back: where they fit, and in which order. `restore` and `rehearse` both go this way.

Where there is room for both, the version is fetched beside the present data. Otherwise the present data has to go first,
after both it and the version have been read back from the repository. The volumes are marked from before their first change
until all of them are complete, so that half of a restore is never taken for data.

The present data is backed up first. If the repository cannot take it, it is set aside in its volume. If that has no room
either, only the owner can give it up.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field, replace

from picluster.backup.job import BackupJob
from picluster.backup.job_dependencies import JobDependencies
from picluster.backup.single_path import StoredPath, VolumePath, explain_database, survey_path
from picluster.backup.versions import Version, VolumeContent
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.services import Service
from picluster.errors import BackupError, DoesNotFitError, RepositoryFullError
from picluster.runtime.rules.seed_listing import HEAD_BYTES, is_database_file

BLOCK = 4_096
ROOM_SHARE = 0.9
"""The share of the free space that a version may take beside the data. The file system and the service need some too."""
SMALL_BACKUP_BYTES = 100_000_000
"""The backup before a restore never expires. So a larger one takes the room of apps only if the data cannot be set aside."""


@frozen_dataclass
class RestorePlan:
    """The room that a version needs and where it goes, by the paths that its volumes had."""

    version: Version
    bytes: Mapping[str, int]
    sparse: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Files that only fit with holes where they have zeros."""
    beside: bool = True
    """Whether the version fits beside the present data."""
    targets: Mapping[str, Volume] = field(default_factory=dict)
    """The volumes that get the data."""


@frozen_dataclass
class KeptData:
    """What has become of the data that a restore replaces."""

    unreadable: str = ""
    """A message about the files that its backup lacks."""
    undo: RestorePlan | None = None
    """Brings it back from its backup, if it has to be deleted before the download."""
    folder: str = ""
    """The folder in each volume in which it was set aside, for lack of a backup."""
    problem: str = ""
    """Why there is no backup."""


def choose_target_volumes(service: Service, version: Version, into: Mapping[str, str] | None = None) -> dict[str, Volume]:
    """Return the volume that gets each path of the version: the one with that path, or the only one there is.

    `into` names volumes by path, and an empty name leaves a path out. Raises DoesNotFitError.
    """
    volumes_by_name = {volume.name: volume for volume in service.volumes}
    paths = version.data_paths
    into = into or {}
    for path, name in into.items():
        if path not in paths:
            raise DoesNotFitError(f"this backup has no {path}, only {' and '.join(paths)}")
        if name and name not in volumes_by_name:
            raise DoesNotFitError(f"{service.name} has no volume {name}, only {' and '.join(volumes_by_name)}")
    targets = {path: volumes_by_name[name] for path, name in into.items() if name}
    if len(set(targets.values())) < len(targets):
        raise DoesNotFitError("two paths cannot go into one volume. Extract one of them with --to DIR")
    free_volumes = [volume for volume in service.volumes if volume not in targets.values()]
    targets |= {volume.path: volume for volume in free_volumes if volume.path in paths and volume.path not in into}
    unassigned_paths = [path for path in paths if path not in targets and path not in into]
    free_volumes = [volume for volume in free_volumes if volume not in targets.values()]
    if unassigned_paths and len(paths) == len(volumes_by_name) == 1:
        return {unassigned_paths[0]: free_volumes[0]}
    if unassigned_paths and free_volumes:
        option = f"--into {unassigned_paths[0]}="
        fix = f"Choose its volume with {option}{free_volumes[0].name}, or skip it with {option}"
        raise DoesNotFitError(f"this backup has {unassigned_paths[0]}, which is no longer a volume of {service.name}. {fix}")
    if not targets:
        raise DoesNotFitError(f"nothing in this version maps to a volume of {service.name}. Extract it with --to DIR")
    return targets


class Restorer:
    """Plans restores, and moves the files of a version from the repository into place. Every method raises BackupError."""

    def __init__(self, dependencies: JobDependencies, job: BackupJob) -> None:
        self._restic = dependencies.restic
        self._data = dependencies.data
        self._job = job
        self._stamps = dependencies.stamps

    def plan_restore(self, service: Service, version: Version, into: Mapping[str, str] | None = None) -> RestorePlan:
        """Work out which volumes get the version, and whether it fits beside their present data. Nothing is changed.

        Raises DoesNotFitError if it would not even fit into the emptied volumes.
        """
        targets = choose_target_volumes(service, version, into)
        plan = replace(
            self._measure_version(version, {path: volume.path for path, volume in targets.items()}), targets=targets
        )
        if not plan.beside:
            self._require_fit_when_emptied(service, plan, "this version")
        return plan

    def survey_path(self, version: Version, top: str, place: VolumePath) -> StoredPath | None:
        """Return what the version has at one path of its volume `top`, or None. A link or a database's file is refused."""
        stored = survey_path(place, top, self._restic.stream_json_lines("ls", version.id))
        if stored and not stored.is_folder:
            head = self._restic.read_beginning(version.id, top + place.inside, HEAD_BYTES)
            if is_database_file(place.seen, head):
                raise explain_database(place)
        return stored

    def can_back_up_first(self, service: Service, plan: RestorePlan) -> bool:
        """Return whether the repository has room for the present data. The service may run meanwhile.

        Raises BackupError if it has none, and the data cannot be set aside either.
        """
        if self._job.fits_in_repository(service, urgent_bytes=SMALL_BACKUP_BYTES if plan.beside else math.inf):
            return True
        if not plan.beside:
            raise _explain_unkept_data(service, f"{self._job.place} is too full")
        return False

    def keep_present_data(
        self, service: Service, plan: RestorePlan, *, backs_up: bool, before_change: Callable[[], None] = lambda: None
    ) -> KeptData:
        """Back up the data of the stopped service, or else set it aside. If the version fits beside it, fetch that first."""
        problem = f"{self._job.place} is too full"
        if backs_up:
            try:
                unreadable = self._job.back_up_before_restore(service)
                return KeptData(unreadable=unreadable, undo=None if plan.beside else self._plan_undo(service, plan))
            except RepositoryFullError:
                pass
            except BackupError as error:
                problem = str(error)
        if not plan.beside:
            raise _explain_unkept_data(service, problem)
        before_change()
        return KeptData(folder=self._data.set_aside(plan.targets.values()), problem=problem)

    def can_fetch_while_running(self, plan: RestorePlan) -> bool:
        """Return whether all downloads of the plan go outside of the volumes, so that the service may run meanwhile."""
        return not any(
            is_within(self._data.choose_download_directory(volume), volume.path) for volume in plan.targets.values()
        )

    def extract(self, version: Version, target: str) -> int:
        """Write the version's files below the existing directory `target`, at the paths that they had, and return their
        number. Raises BackupError before writing if they would not fit."""
        plan = self._measure_version(version, dict.fromkeys(version.data_paths, target))
        if not plan.beside:
            free_space = _format_megabytes(self._data.measure_room(target))
            problem = f"{target} has {free_space} free, and the data needs {_format_megabytes(sum(plan.bytes.values()))}"
            raise BackupError(f"{problem}. Free space there, or use a larger disk")
        for path in plan.bytes:
            self._restore_path(plan, path, target)
        return sum(self._data.count_content(Volume("", f"{target}{path}", ())).files for path in plan.bytes)

    def fetch(self, plan: RestorePlan) -> None:
        """Download the version to the file systems of its volumes, without replacing their data. A failed download is
        deleted."""
        try:
            for path, volume in plan.targets.items():
                self._restore_path(plan, path, self._data.recreate_directory(self._data.choose_download_directory(volume)))
        except BackupError:
            self.discard_downloads(plan.targets.values())
            raise

    def discard_downloads(self, volumes: Iterable[Volume], *, in_use: bool = False) -> None:
        """Delete the download directories of these volumes.

        With `in_use` a service may be running, so a directory that lies within its volume stays.
        """
        for volume in volumes:
            if not is_within(place := self._data.choose_download_directory(volume), volume.path) or not in_use:
                self._data.remove(place)

    def swap_in_version(self, service: Service, plan: RestorePlan) -> None:
        """Replace the present data by the fetched version, and stamp it as restored. The volumes are marked as an unfinished
        restore meanwhile, and stay so after a failure."""
        known_versions = (
            self._job.list_versions([service])
            if self._stamps and not all(volume.is_copied for volume in service.volumes)
            else ()
        )
        contents = {content.path: content for content in plan.version.contents}
        self._data.mark_restoring(plan.targets.values())
        for path, volume in plan.targets.items():
            self._data.swap_in_download(volume, path)
            if self._stamps:
                self._stamps.stamp_restored_data(
                    service, volume, contents.get(path, VolumeContent(path)), (*known_versions, plan.version)
                )
        self._data.unmark_restoring(plan.targets.values())

    def _plan_undo(self, service: Service, plan: RestorePlan) -> RestorePlan:
        """Return the plan that brings the present data back from the version that `BackupJob.back_up_before_restore` has
        just made of it.

        It is called before the data is deleted, and raises BackupError unless that version can be read and fits.
        """
        targets = {volume.path: volume for volume in plan.targets.values()}
        undo_plan = replace(self._measure_by_reading(self._job.list_versions([service])[-1], list(targets)), targets=targets)
        self._require_fit_when_emptied(service, undo_plan, "rolling back to the current data")
        return undo_plan

    def clear_volumes(self, plan: RestorePlan) -> None:
        """Mark the plan's volumes as being restored, and delete their data."""
        self._data.mark_restoring(plan.targets.values())
        for volume in plan.targets.values():
            self._data.clear(volume)

    def refill(self, service: Service, plan: RestorePlan) -> None:
        """Wait until the cleared volumes have room, then download the version and put it in place."""
        for path, volume in plan.targets.items():
            self._data.await_room(volume.path, plan.bytes[path])
        self.fetch(plan)
        self.swap_in_version(service, plan)

    def _measure_version(self, version: Version, destinations: Mapping[str, str]) -> RestorePlan:
        """Return a plan with the room that each path of the version needs, and whether that is free at its destination.

        The data itself is read only if the listed lengths of the files do not fit. `destinations` maps the version's paths
        to the folders that get them; other paths are not measured.
        """
        sizes = dict.fromkeys(destinations, 0)
        for entry in self._restic.stream_json_lines("ls", version.id):
            for path in destinations:
                if entry.get("path", "").startswith(f"{path}/"):
                    sizes[path] += entry.get("size", 0) + BLOCK
        if self._has_room(sizes, destinations):
            return RestorePlan(version, sizes)
        plan = self._measure_by_reading(version, list(destinations))
        return RestorePlan(version, plan.bytes, plan.sparse, self._has_room(plan.bytes, destinations))

    def _measure_by_reading(self, version: Version, paths: Sequence[str]) -> RestorePlan:
        """Read these paths of a version from the repository, and return a plan with their real sizes and sparse files."""
        [stats] = self._restic.run("stats", "--mode=restore-size", version.id)
        most_bytes = stats["total_size"] + stats["total_file_count"] * BLOCK  # it counts hard links once
        measurements = {path: self._restic.measure(version.id, path) for path in paths}
        sizes = {path: min(size, most_bytes) for path, (size, _) in measurements.items()}
        return RestorePlan(version, sizes, {path: sparse for path, (_, sparse) in measurements.items()}, beside=False)

    def _has_room(self, sizes: Mapping[str, int], destinations: Mapping[str, str]) -> bool:
        """Return whether each destination's file system has room, with a margin, for all paths that go there.

        For each path of the version, `sizes` has the bytes that it needs, and `destinations` the folder that gets it.
        """
        return all(
            sum(sizes[path] for path in paths) <= self._data.measure_room(destinations[paths[0]]) * ROOM_SHARE
            for paths in self._group_by_file_system(destinations)
        )

    def _require_fit_when_emptied(self, service: Service, plan: RestorePlan, subject: str) -> None:
        """Raise DoesNotFitError unless the plan's data would fit once its volumes are empty. `subject` begins the
        message."""
        for paths in self._group_by_file_system({path: volume.path for path, volume in plan.targets.items()}):
            volumes = [plan.targets[path] for path in paths]
            if (size := sum(plan.bytes[path] for path in paths)) > (room := self._data.measure_room_without(volumes)):
                volume_paths = " and ".join(volume.path for volume in volumes)
                free_space = _format_megabytes(room)
                problem = f"{subject} needs {_format_megabytes(size)} in {volume_paths}, but only {free_space} would be free"
                extract_command = f"picluster restore {service.name} --to DIR"
                raise DoesNotFitError(f"{problem}. {advise_on_room(volumes[0])}; or extract it elsewhere: {extract_command}")

    def _group_by_file_system(self, destinations: Mapping[str, str]) -> list[list[str]]:
        groups: dict[str, list[str]] = {}
        for path, destination in destinations.items():
            groups.setdefault(self._data.identify_file_system(destination), []).append(path)
        return list(groups.values())

    def _restore_path(self, plan: RestorePlan, path: str, target: str) -> None:
        """Write one volume's path of the version from the repository to below `target`, and keep the holes of sparse
        files."""
        filters = [f"--include={_escape_pattern(path)}"]
        if sparse_files := plan.sparse.get(path):
            # First, so that restic gives the directories their times afterwards. It takes no --include beside --exclude.
            self._restic.write_sparse(plan.version.id, path, sparse_files, target)
            non_parents = (folder for folder in plan.version.paths if not f"{path}/".startswith(f"{folder}/"))
            other_paths = [folder for folder in non_parents if not folder.startswith(f"{path}/")]
            filters = [f"--exclude={_escape_pattern(folder)}" for folder in (*sparse_files, *other_paths)]
        self._restic.restore(plan.version.id, target, *filters)


def _explain_unkept_data(service: Service, problem: str) -> BackupError:
    return BackupError(
        f"nothing was restored, because the current data of {service.app_name} cannot be backed up ({problem}), and does "
        "not fit beside the restored data. Make room, or give that data up: run picluster restore with --discard-current"
    )


def _escape_pattern(path: str) -> str:
    """Return a pattern of restic that matches this path alone."""
    return re.sub(r"[\\*?\[\]]", r"\\\g<0>", path)


def _format_megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 1e6:.0f} MB"
