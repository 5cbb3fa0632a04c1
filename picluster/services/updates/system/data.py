"""The data of a service during an update: what the new version works on, and how the earlier data comes back.

On btrfs the new version gets a writable snapshot, which replaces the data when the trial has succeeded. Until then other
nodes keep receiving the old data, and a power cut leaves it, too. Other volumes are copied first, and changed in place.

A database that keeps running cannot change to a snapshot. So the two exchange their names: the snapshot becomes `live`, and
the subvolume in use becomes the trial's. All that follows is the same.
"""

from __future__ import annotations

import ctypes
import os
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.model.backup import REFILLING_MARKER
from picluster.core.system.programs import run, unmount
from picluster.errors import VolumeError
from picluster.provision.remote import places
from picluster.provision.versions import Version
from picluster.services.updates.record import Phase, UpdateRecord, UpdateVolume
from picluster.volumes.remote import swap
from picluster.volumes.remote.copies import list_applied, lock_spool
from picluster.volumes.rules.kept_names import BEFORE_UPDATE, expires
from picluster.volumes.system.btrfs_kernel import sync_file_system, take_snapshot
from picluster.volumes.system.data_versions import MARK, read_version_mark
from picluster.volumes.system.kept_data import KEPT_S, UPDATE_COPIES, create_copies_folder

PLACE = Path(places.VOLUMES_ROOT)
LARGEST_COPY_BYTES = 1_000_000_000
"""The size above which a volume is not saved, since the service is stopped while its files are copied."""
RESERVE_BYTES = 200_000_000
COPY_S = 3_000.0
AT_FDCWD = -100
RENAME_EXCHANGE = 2


class SnapshotData:
    """The data of a volume on btrfs during an update. The trial runs on a snapshot. Methods raise VolumeError or
    OSError."""

    def __init__(self, volume: UpdateVolume, update: UpdateRecord, place: Path = PLACE) -> None:
        self._path = Path(volume.path)
        self._update = update
        self._source = update.data_from
        self._top = place / volume.name
        self.has_marks = True
        self._live = self._top / "live"
        self.kept = self._top / "kept"
        self.trial = self.kept / f"update-{update.id}"
        self.saved = self.kept / update.saved_name

    def can_save(self) -> bool:
        """Return True, since a snapshot can keep earlier data of any size."""
        return True

    def has_new_data(self) -> bool:
        """Return whether the live data is marked as written by the update's new version."""
        return self._update.matches_mark(read_version_mark(self._live))

    def has_arrived(self) -> bool:
        """Return whether the newest copy that this node has received has the data of the new version."""
        names = list_applied(self._top)  # the first snapshot of a version is never spooled
        return bool(names) and self._update.matches_mark(read_version_mark(self._top / names[-1]))

    def find_saved_data(self, name: str, version: Version | None) -> Path:
        """Return the path of the snapshot with the earlier data, which may not exist.

        The node of a trial keeps that data under `name`. The others keep their last copy of that `version`.
        """
        digest = version and (version.digest if version.parts else "")
        version_copies = (
            path
            for path in self.kept.glob(f"{BEFORE_UPDATE}*")
            if Version.from_mark(read_version_mark(path)).digest == digest
        )
        return self.kept / name if (self.kept / name).exists() else next(version_copies, self.kept / name)

    def check_complete(self) -> None:
        """Do nothing: a subvolume is exchanged in one step, so its data is never incomplete."""

    def is_on_trial(self) -> bool:
        """Return whether the trial's snapshot is mounted at the volume's path."""
        return self.trial.exists() and self._path.samefile(self.trial)

    def begin_trial(self) -> None:
        """Create the writable snapshot for the new version's first start, and mark it as that version's.

        It is made of the live data, or for a rollback of the saved data.
        """
        if self._update.running:
            self._branch_off_live_data()
        elif not self.trial.exists():
            source = self.find_saved_data(self._source, self._update.version) if self._source else self._live
            run("btrfs", "subvolume", "snapshot", str(source), str(self.trial), most_s=COPY_S)
        os.setxattr(self.trial, MARK, self._update.mark.encode())

    def _branch_off_live_data(self) -> None:
        """Make the mounted subvolume the trial's, and leave a snapshot of it as the live data. Programs may be writing."""
        if self.is_on_trial():
            return
        if self.trial.exists() or not self._path.samefile(self._live):
            raise VolumeError(f"{self._path} has the remains of an interrupted trial")
        with lock_spool(self._top):  # or the replicator could copy the trial's data
            take_snapshot(self._live, self.trial, read_only=False)
            _swap_paths(self.trial, self._live)
        sync_file_system(self._top)

    def mount_trial_data(self) -> None:
        """Mount the trial's snapshot at the volume's path. This is needed at each start of the new version."""
        self._mount_subvolume(self.trial)

    def commit(self) -> None:
        """Make the trial's snapshot the live data, in one step. The service may run, since its mount follows the
        subvolume."""
        _swap_paths(self.trial, self._live)
        run("btrfs", "filesystem", "sync", str(self._top), most_s=COPY_S)

    def keep_new(self) -> None:
        """Mount the new live data, and keep the replaced data for a rollback, in place of that from earlier updates.

        This is called after `commit`, or on a node that has received the new data.
        """
        if self.trial.exists() and not self._update.matches_mark(read_version_mark(self.trial)):
            for earlier in self.kept.glob(f"{BEFORE_UPDATE}*"):
                run("btrfs", "subvolume", "delete", str(earlier))
            self.trial.rename(self.saved)
        self._mount_subvolume(self._live)

    def undo(self) -> None:
        """Mount the untouched live data at the volume's path again, in place of the trial's. The service must be
        stopped."""
        self._mount_subvolume(self._live)

    def _mount_subvolume(self, subvolume: Path) -> None:
        if not self._path.samefile(subvolume):
            unmount(self._path)
            run("mount", "--bind", str(subvolume), str(self._path))


class CopiedFiles:
    """A plain directory, or a mirrored volume. The other node of a mirror gets every write of the trial, but not the copy:
    if it takes over, it goes on with the new version. Methods raise VolumeError or OSError."""

    def __init__(self, volume: UpdateVolume, update: UpdateRecord, place: Path = UPDATE_COPIES) -> None:
        self._volume = volume
        self._path = Path(volume.path)
        self._update = update
        self._source = update.data_from
        self.kept = place / volume.name
        self.trial = self.kept / f"update-{update.id}"
        self.saved = self.kept / update.saved_name
        self.has_marks = volume.mirrored
        self._trial_mark = f"trial {update.mark}"

    def find_saved_data(self, name: str, _version: Version | None) -> Path:
        """Return the path of the folder in which earlier data is saved under this name. It may not exist."""
        return self.kept / name

    def can_save(self) -> bool:
        """Return whether the volume is small enough to copy, with room for its data from before and after the trial.

        Expired copies are deleted first.
        """
        create_copies_folder(self.kept)
        for saved_copy in self.kept.glob("*"):
            is_old = time.time() > saved_copy.stat().st_ctime + KEPT_S
            if is_old and expires(saved_copy.name) and saved_copy.name != self._source:
                shutil.rmtree(saved_copy)
        max_bytes = min(LARGEST_COPY_BYTES, (shutil.disk_usage(self.kept.parent).free - RESERVE_BYTES) // 2)
        size = 0
        return not any((size := size + status.st_blocks * 512) > max_bytes for _, status in _walk_files(self._path))

    def has_new_data(self) -> bool:
        """Return whether a mirror is marked as written by the update's new version. It is always False for a plain
        directory."""
        mark = read_version_mark(self._path) if self._volume.mirrored else ""
        return self._update.matches_mark(mark if self._update.proven_s else mark.removeprefix("trial "))

    def check_complete(self) -> None:
        """Raise VolumeError if a mirror has only a part of its files, since putting earlier data back was interrupted."""
        if self._volume.mirrored and (self._path / REFILLING_MARKER).exists():
            problem = f"{self._path} is incomplete because a node was interrupted while restoring earlier data"
            raise VolumeError(f"{problem}. Move the service to that node, or run picluster restore")

    def has_arrived(self) -> bool:
        """Return True, since neither a mirror nor a plain directory has to wait for a copy of the new data."""
        return True

    def is_on_trial(self) -> bool:
        """Return whether a mirror still has this trial's mark. It is always True for a plain directory."""
        return not self._volume.mirrored or read_version_mark(self._path) == self._trial_mark

    def begin_trial(self) -> None:
        """Save a copy of the data for an undo, and mark a mirror as on trial. For a rollback, put the earlier data in
        place."""
        self._check_mounted()
        if self._volume.saved and not self.saved.exists():
            self.check_complete()
            self._copy_to(self.saved)
        self._set_mark(self._trial_mark)
        if self._source and self._volume.saved:
            self._replace_content(self.kept / self._source, self._trial_mark)

    def mount_trial_data(self) -> None:
        """Do nothing, since the trial works on the volume's own files."""

    def commit(self) -> None:
        """Mark the volume's data as written by the new version."""
        self._set_mark(self._update.mark)
        if self._update.version and not self._volume.mirrored:
            with suppress(OSError):  # not every file system takes marks
                os.setxattr(self._path, MARK, self._update.mark.encode())

    def keep_new(self) -> None:
        """Mark the data as the new version's, and delete the copies that earlier updates have saved."""
        self.commit()
        for earlier in self.kept.glob(f"{BEFORE_UPDATE}*"):
            if earlier != self.saved:
                shutil.rmtree(earlier)

    def undo(self) -> None:
        """Put the saved data back into the volume, after setting aside what the trial has written.

        A mirror without the marks of this trial is left alone: the other node has used it since, so it has newer data.
        """
        self._check_mounted()
        is_half_restored = (
            read_version_mark(self._path) == f"refilling {self._update.id}"
            and (self._path / REFILLING_MARKER).exists()
            and self.saved.exists()
        )
        if self._volume.mirrored and not is_half_restored and not self.is_on_trial():
            self.check_complete()
            return
        if self.saved.exists():
            if not self.trial.exists() and not is_half_restored:
                with suppress(VolumeError):  # the earlier data matters more
                    self._copy_to(self.trial)
            self._replace_content(self.saved)
        self._set_mark("")

    def _check_mounted(self) -> None:
        """Raise VolumeError if a mirror is not mounted. An empty mount point must never count as the data."""
        if self._volume.mirrored and not self._path.is_mount():
            raise VolumeError(f"{self._path} is not mounted")

    def _copy_to(self, target: Path) -> None:
        """Copy the volume's files to the folder `target`, which appears only when the copy is complete."""
        temporary = self.kept / "part"
        shutil.rmtree(temporary, ignore_errors=True)
        create_copies_folder(self.kept)
        temporary.mkdir()
        try:
            _copy_folder(self._path, temporary)
            temporary.rename(target)
        finally:
            shutil.rmtree(temporary, ignore_errors=True)
        run("sync", "--file-system", str(target), most_s=COPY_S)

    def _replace_content(self, source: Path, mark: str = "") -> None:
        """Replace the volume's files by a copy of `source`. A mirror blocks all starts until that is done and `mark` is
        set."""
        if not source.is_dir():
            raise VolumeError(f"{source} no longer exists")
        marker = self._path / REFILLING_MARKER
        if read_version_mark(source):
            os.removexattr(source, MARK)  # it would be copied
        if self._volume.mirrored:  # the other node must not start on what it sees meanwhile
            swap.place_marker(run, marker)
            self._set_mark(f"refilling {self._update.id}")
        swap.replace_content(run, self._path, source, [marker], copies=True)
        if mark:
            self._set_mark(mark)
        if self._volume.mirrored:
            swap.remove_marker(run, marker)

    def _set_mark(self, mark: str) -> None:
        """Durably mark a mirror with the version or the trial that writes its data. Do nothing for a plain directory."""
        if self._volume.mirrored:
            os.setxattr(self._path, MARK, mark.encode())
            run("sync", "--file-system", str(self._path), most_s=COPY_S)


def list_volume_data(update: UpdateRecord, place: Path = PLACE) -> list[SnapshotData | CopiedFiles]:
    """Return, for each volume of the update, the object that saves and restores its data: by snapshots or by copying.

    `place` is the folder in which the volumes with snapshots are mounted.
    """
    return [
        SnapshotData(volume, update, place) if volume.snapshots else CopiedFiles(volume, update) for volume in update.volumes
    ]


def choose_version_for_data(update: UpdateRecord, volumes: Sequence[SnapshotData | CopiedFiles]) -> tuple[bool, bool]:
    """Return whether the new version has to run on this data, and whether only some volumes have the new version's data.

    Volumes can be mixed since each is copied by itself. Only the later version can read both kinds of data, and for a
    rollback that is the old one.
    """
    are_new = [data.has_new_data() for data in volumes if data.has_marks]
    if update.phase is Phase.PROVEN or not any(are_new) or all(are_new):
        return update.phase is Phase.PROVEN or any(are_new), False
    return not update.rolls_back, True


def list_files_written_since(path: str, since_s: float) -> list[str]:
    """Return the files below `path` that were modified since that time, the newest first."""
    recent_files = [(status.st_mtime, name) for name, status in _walk_files(Path(path)) if status.st_mtime >= since_s]
    return [name for _, name in sorted(recent_files, reverse=True)]


def _walk_files(root: Path) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the path and the status of each file below `root`, skipping those that cannot be examined."""
    for folder, _, names in os.walk(root):
        for name in names:
            with suppress(OSError):
                yield f"{folder}/{name}", os.lstat(f"{folder}/{name}")


def _copy_folder(source: Path, target: Path) -> None:
    """Copy the content of `source` into `target` with all attributes, and flush it to the disk."""
    run("cp", "--archive", "--one-file-system", "--reflink=auto", f"{source}/.", f"{target}/", most_s=COPY_S)
    run("sync", "--file-system", str(target), most_s=COPY_S)


def _swap_paths(first: Path, second: Path) -> None:
    """Exchange two paths atomically (man 2 renameat2). Raises OSError."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, bytes(first), AT_FDCWD, bytes(second), RENAME_EXCHANGE):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(first))
