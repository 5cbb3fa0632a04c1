"""The data of services on this node, for backups: read as of one moment, and replaced by an older version.

A copied volume is a btrfs file system (`picluster.volumes.system.btrfs`), which gives a snapshot at once. Others are plain
directories: where files change while they are read, the service has to pause.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path

from picluster.agent.system.service_processes import ServiceProcesses
from picluster.backup.places import CACHE, DOWNLOAD_FOLDER, SET_ASIDE_PREFIX
from picluster.backup.system.service_freezer import freeze_service
from picluster.backup.versions import VolumeContent
from picluster.core.model.backup import RESTORING_MARKER
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.services import Service, slice_of
from picluster.core.system.programs import run
from picluster.errors import BackupError
from picluster.provision.remote.failure import Failure
from picluster.runtime.system.running_containers import refuse_paused_service
from picluster.services.system.container_entry import ContainerCommand, enter_container
from picluster.volumes.remote import swap
from picluster.volumes.system.btrfs import PLACE

SNAPSHOT = "backup"
DUMP_TIMEOUT_S = 3_600.0
ROOM_TIMEOUT_S = 180.0
"""The longest wait for free space. btrfs frees deleted files only some time after their last snapshot has gone."""
SETTING_ASIDE = f"{SET_ASIDE_PREFIX}unfinished"
"""The name of the folder until it has all of the data. Meanwhile the rest must not be taken for half of a restore."""
_run = partial(run, kind=BackupError)


class ServiceData:
    """Reads, pauses and replaces the data of services on this node. Every method raises BackupError."""

    def __init__(
        self,
        place: Path = PLACE,
        locks: Path = Path(CACHE),
        *,
        paths: Collection[str] = (),
        emit: Callable[[str], None] = lambda _text: None,
        fstab: str = "/etc/fstab",
    ) -> None:
        """Work on the copied volumes below `place`. `paths` are those of all volumes; `emit` receives messages about
        waiting."""
        self._place = place
        self._locks = locks
        self._paths = paths
        self._fstab = fstab
        self._emit = emit

    @contextmanager
    def lock_volumes(self, service: Service) -> Iterator[None]:
        """Lock the service's volumes against other backups and restores during the block, and wait for any that are
        running."""
        with ExitStack() as stack:
            for name in sorted(volume.name for volume in service.volumes):
                with _translate_write_errors(self._locks):
                    self._locks.mkdir(mode=0o700, parents=True, exist_ok=True)
                    lock = stack.enter_context((self._locks / f"{name}.lock").open("w"))
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    self._emit(f"waiting for another backup or restore of {name} …")
                    fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def check_present(self, service: Service, mounts: Collection[str] = ()) -> None:
        """Raise BackupError if a volume of the service is missing, not mounted, a link, or half restored.

        restic would store any of these as a version. `mounts` are the mount points that the disks of the volumes had at the
        last backup.
        """
        for volume in service.volumes:
            path = Path(volume.path)
            self.check_place(volume, mounts)
            if volume.is_copied and not path.is_mount():
                problem = f"{path} is not mounted because {service.name} is not running"
                raise BackupError(f"{problem}. Start it, then back it up; picluster services shows what it needs")
            if not path.exists():
                raise BackupError(f"{path} does not exist. Run picluster up")
            if self.has_unfinished_restore(volume):
                problem = f"a restore of {path} was interrupted, so it is not backed up"
                raise BackupError(f"{problem}. Run picluster restore {service.name}")

    def check_place(self, volume: Volume, mounts: Collection[str] = ()) -> None:
        """Raise BackupError if the volume's path does not lead to its data, because of a link or a disk that is not mounted.

        The disks that count are those in fstab and, if the volume has no files, `mounts`: the mount points at the last
        backup. A copied volume is checked only for links among its parents.
        """
        path = Path(volume.path)
        parents_in_volumes = [parent for parent in path.parents if self._is_in_a_volume(parent.parent)]
        if link := next(
            (part for part in (*parents_in_volumes, *([] if volume.is_copied else [path])) if part.is_symlink()), None
        ):
            raise BackupError(f"{link} is a symlink. Set the path of [volumes.{volume.name}] to {path.resolve()}")
        if volume.is_copied:
            return
        # A disk that is not in fstab may have been given up, and its files moved here.
        earlier_mounts = mounts if mounts and not self.count_content(volume).files else ()
        for mount in (*self._read_fstab_mount_points(), *earlier_mounts):
            if path.resolve().is_relative_to(mount) and not Path(mount).is_mount():
                raise BackupError(f"no disk is mounted at {mount}, where {path} should be. Plug the disk in and mount it")

    def find_mount_points(self, service: Service) -> tuple[str, ...]:
        """Return the mount points of the file systems that hold the service's uncopied volumes."""
        return tuple(str(_find_mount_point(volume.path)) for volume in service.volumes if not volume.is_copied)

    def count_content(self, volume: Volume) -> VolumeContent:
        """Count the files in a volume and add up their sizes. What backups leave out does not count."""
        files = 0
        size = 0
        for directory, folders, names in os.walk(volume.path):
            if DOWNLOAD_FOLDER in folders:
                folders.remove(DOWNLOAD_FOLDER)
            if directory == volume.path:
                folders[:] = [name for name in folders if not name.startswith(SET_ASIDE_PREFIX)]
            for name in names:
                with suppress(OSError):
                    size += os.lstat(os.path.join(directory, name)).st_size  # noqa: PTH118  there may be a million
            files += len(names)
        return VolumeContent(volume.path, files, size)

    def _read_fstab_mount_points(self) -> list[str]:
        """Return the mount points that fstab lists, or none if it cannot be read."""
        with suppress(BackupError, ValueError):  # there is no such file, or it is empty
            table = json.loads(_run("findmnt", "--fstab", f"--tab-file={self._fstab}", "--json", "--output=TARGET"))
            return [line["target"] for line in table["filesystems"] if (line["target"] or "").startswith("/")]
        return []

    def _is_in_a_volume(self, path: Path) -> bool:
        return any(is_within(str(path), other) for other in self._paths)

    def is_too_large(self, path: str, most_bytes: int) -> bool:
        """Return whether the files at a path, which have at most `most_bytes`, would exceed their whole file system if each
        were written out."""
        total = shutil.disk_usage(path).total
        return most_bytes > total and _measure_disk_usage(path) > total

    def run_dump(self, service: Service) -> None:
        """Run the service's `dump` command from the inventory, if it has one, and in its container if it has one.

        Raises BackupError if it fails, or takes longer than `DUMP_TIMEOUT_S`.
        """
        if not service.dump:
            return
        try:
            with _prepare_dump(service) as command_line:
                _run(*command_line, most_s=DUMP_TIMEOUT_S, called="its dump")
        except (BackupError, Failure, OSError, ValueError) as error:
            raise BackupError(f"{error}. Check `dump` in [services.{service.name}]; the service must be running") from error

    @contextmanager
    def take_snapshots(self, volumes: Iterable[Volume]) -> Iterator[dict[str, str]]:
        """Take a read-only btrfs snapshot of each volume that allows it, and delete the snapshots after the block. Yield
        their directories by the volume's path."""
        snapshots_by_path: dict[str, Path] = {}
        try:
            for volume in volumes:
                volume_root = self._place / volume.name
                if volume.copy_s and (volume_root / "live").is_dir() and Path(volume.path).is_mount():
                    snapshot = volume_root / SNAPSHOT
                    _delete_snapshot(snapshot)  # an earlier backup may have been interrupted
                    _run("btrfs", "subvolume", "snapshot", "-r", str(volume_root / "live"), str(snapshot))
                    snapshots_by_path[volume.path] = snapshot
            yield {path: str(snapshot) for path, snapshot in snapshots_by_path.items()}
        finally:
            for snapshot in snapshots_by_path.values():
                _delete_snapshot(snapshot)

    def has_changed_since(self, paths: Iterable[str], since_s: float) -> bool:
        """`since_s` is in seconds since the epoch."""
        return any(changed_s >= since_s for path in paths for changed_s in _read_change_times(path))

    @contextmanager
    def pause(self, service: Service, most_s: int) -> Iterator[Callable[[], bool]]:
        """Freeze the service during the block, for `most_s` at most. Yield a function that says if it is still frozen."""
        with freeze_service(service, most_s) as is_frozen:
            yield is_frozen

    # ── an older version ────────────────────────────────────────────────────────────────────────────────────────────

    def measure_room(self, path: str) -> int:
        """Return the free bytes of the file system at this path."""
        try:
            return shutil.disk_usage(path).free
        except OSError as error:
            raise BackupError(f"{path} cannot be read: {error.strerror}") from error

    def identify_file_system(self, path: str) -> str:
        """Return the device of the file system at this path, which is the same text for all paths that share their free
        space."""
        return _run("findmnt", "--noheadings", "--nofsroot", "--output=SOURCE", "--target", path).splitlines()[-1]

    def measure_room_without(self, volumes: Sequence[Volume]) -> int:
        """Return the bytes that a file system would have free if these volumes on it were empty.

        Data that was set aside may still hold their blocks, so its size does not count as freed.
        """
        usage = shutil.disk_usage(volumes[0].path)
        set_aside_folders = [self._place / volume.name / "kept" for volume in volumes if volume.copy_s]
        set_aside_folders += [folder for volume in volumes for folder in _list_set_aside(volume)]
        freed_bytes = min(usage.used, sum(_measure_disk_usage(volume.path) for volume in volumes))
        return usage.free + max(
            0, freed_bytes - sum(_measure_disk_usage(str(path)) for path in set_aside_folders if path.exists())
        )

    def await_room(self, path: str, size: int) -> None:
        """Wait some minutes at most until `size` bytes are free at the path.

        A timeout is no error, since writing then fails and says so.
        """
        deadline_s = time.monotonic() + ROOM_TIMEOUT_S
        while self.measure_room(path) < size and time.monotonic() < deadline_s:
            swap.sync_file_system(_run, Path(path))
            time.sleep(1.0)

    def make_directory(self, volume: Volume) -> None:
        """Create the directory of an uncopied volume if it is gone, after checking that its disk is mounted."""
        self.check_place(volume)
        with _translate_write_errors(volume.path):
            Path(volume.path).mkdir(parents=True, exist_ok=True)

    def has_unfinished_restore(self, volume: Volume) -> bool:
        return os.path.lexists(f"{volume.path}/{RESTORING_MARKER}")

    def is_half_restored(self, volume: Volume) -> bool:
        """Return whether its files are those of an unfinished restore. An unfinished swap of some folders has the same
        marker, but the other files are still the only current data."""
        marker = Path(volume.path, RESTORING_MARKER)
        with _translate_write_errors(marker):
            return os.path.lexists(marker) and not (marker.is_file() and marker.read_bytes() == swap.FOLDERS_NOTE.encode())

    def mark_restoring(self, volumes: Iterable[Volume]) -> None:
        """Put the marker of an unfinished restore into these volumes, before anything in them changes."""
        for volume in volumes:
            with _translate_write_errors(volume.path):
                marker = Path(volume.path, RESTORING_MARKER)
                if marker.is_file() and not marker.is_symlink():
                    os.truncate(marker, 0)  # a swap of some folders may have left it, and must not end it any more
                swap.place_marker(_run, marker)

    def unmark_restoring(self, volumes: Iterable[Volume]) -> None:
        """Remove the marker of an unfinished restore from these volumes, when all of them are complete."""
        for volume in volumes:
            with _translate_write_errors(volume.path):
                swap.remove_marker(_run, Path(volume.path, RESTORING_MARKER))

    def choose_download_directory(self, volume: Volume) -> str:
        """Return the directory into which a version is downloaded, on the volume's file system.

        It is beside the volume if there is a place that no service can change. Else it is in the volume, and may only be
        used while the volume's services are stopped.
        """
        path = Path(volume.path)
        volume_root = self._place / volume.name
        if volume.copy_s and (volume_root / "live").is_dir():
            return str(volume_root / DOWNLOAD_FOLDER)
        with suppress(OSError, BackupError):
            parent_status = path.parent.stat()
            is_private = parent_status.st_uid == os.geteuid() and not parent_status.st_mode & 0o022
            if is_private and not self._is_in_a_volume(path.parent) and _find_mount_point(volume.path) != path.resolve():
                return str(path.with_name(f"{DOWNLOAD_FOLDER}-{volume.name}"))
        return str(path / DOWNLOAD_FOLDER)

    def clear(self, volume: Volume) -> None:
        """Delete the volume's data. The restore marker, a download and what restores have set aside stay."""
        with _translate_write_errors(volume.path):
            swap.empty_folder(_run, Path(volume.path), self._list_paths_to_keep(volume))

    def set_aside(self, volumes: Collection[Volume]) -> str:
        """Mark the volumes as being restored, and move their data into a new folder in each. Return that folder's name.

        It takes no room. After an interruption, `finish_setting_aside` has to come before any other change.
        """
        for volume in volumes:
            with _translate_write_errors(folder := Path(volume.path, SETTING_ASIDE)):
                if folder.is_symlink():
                    folder.unlink()
                folder.mkdir(mode=0o700, exist_ok=True)
        self.mark_restoring(volumes)
        return self.finish_setting_aside(volumes)

    def finish_setting_aside(self, volumes: Collection[Volume]) -> str:
        """Complete `set_aside` where it has begun, and return the folder's name. It is empty if there was nothing to do."""
        begun = [
            volume
            for volume in volumes
            if self.has_unfinished_restore(volume) and Path(volume.path, SETTING_ASIDE) in _list_set_aside(volume)
        ]
        names = (
            SET_ASIDE_PREFIX + time.strftime("%Y-%m-%d-%H%M%S", time.localtime(time.time() + late_s)) for late_s in count()
        )
        name = next(name for name in names if not any(os.path.lexists(f"{volume.path}/{name}") for volume in begun))
        for volume in begun:
            with _translate_write_errors(top := Path(volume.path)):
                swap.empty_folder(_run, top, self._list_paths_to_keep(volume), keep_in=top / SETTING_ASIDE)
                swap.sync_file_system(_run, top)
                (top / SETTING_ASIDE).rename(top / name)
                swap.sync_file_system(_run, top)
        return name if begun else ""

    def _list_paths_to_keep(self, volume: Volume) -> tuple[Path, ...]:
        """Return what stays when the volume's data is replaced."""
        return Path(volume.path, RESTORING_MARKER), Path(self.choose_download_directory(volume)), *_list_set_aside(volume)

    def recreate_directory(self, path: str) -> str:
        self.remove(path)
        with _translate_write_errors(path):
            Path(path).mkdir(mode=0o700, parents=True)
        return path

    def require_empty_directory(self, path: str) -> None:
        """Create the directory if it is missing. Raises BackupError if it already has files."""
        try:
            Path(path).mkdir(mode=0o700, parents=True, exist_ok=True)
            if any(Path(path).iterdir()):
                raise BackupError(f"{path} is not empty. Choose an empty or new directory")
        except OSError as error:
            raise BackupError(f"{path} cannot be written: {error.strerror}") from error

    def remove(self, path: str) -> None:
        """Delete a file or a whole directory, and ignore errors. A link is removed, and not followed."""
        with suppress(OSError):
            Path(path).unlink()
        shutil.rmtree(path, ignore_errors=True)

    def swap_in_download(self, volume: Volume, source: str) -> None:
        """Replace the volume's data by the downloaded version, without copying. `source` is the data's path in the version.

        The rest of the download is deleted. Raises BackupError if `source` is no directory there, or leads through a link.
        """
        volume_path = Path(volume.path)
        download = Path(self.choose_download_directory(volume))
        new_data = Path(f"{download}{source}")
        if not new_data.is_dir() or new_data.resolve() != Path(f"{download.resolve()}{source}"):
            raise BackupError(f"this backup has no directory {source}. Choose another version")
        with _translate_write_errors(volume_path):
            self.remove(str(new_data / RESTORING_MARKER))
            swap.replace_content(_run, volume_path, new_data, self._list_paths_to_keep(volume))
            status = volume_path.stat()
            shutil.rmtree(download)
            os.utime(volume_path, ns=(status.st_atime_ns, status.st_mtime_ns))


@contextmanager
def _prepare_dump(service: Service) -> Iterator[list[str]]:
    """Yield the command line that runs the service's dump, so that it is paused and killed with the service.

    Outside a container it gets a scope beside the service's unit, which a dump may restart (man 1 systemd-run).
    """
    words = ["sh", "-c", service.dump]
    if service.container:
        with enter_container(service.name).prepare_command(ContainerCommand(words)) as command_line:
            yield command_line
    elif ServiceProcesses().pids(service.name):
        refuse_paused_service(service.name)
        # A second shell reads the dump from its input, since systemd-run may replace variables in its arguments.
        scope = f"systemd-run --quiet --collect --scope --description=dump --slice={slice_of(service.name)}"
        yield ["sh", "-c", f'printf %s "$1" | {scope} sh -c \'sh -c "`cat`"\'', "-", service.dump]
    else:
        yield words


@contextmanager
def _translate_write_errors(path: str | Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BackupError(f"{error.filename or path} cannot be written: {error.strerror}") from error


def _list_set_aside(volume: Volume) -> list[Path]:
    """Return the folders with data that restores have set aside. A link that a service has put there is none."""
    with _translate_write_errors(volume.path):
        entries = [entry for entry in Path(volume.path).iterdir() if entry.name.startswith(SET_ASIDE_PREFIX)]
        return [entry for entry in entries if entry.is_dir() and not entry.is_symlink()]


def _find_mount_point(path: str) -> Path:
    """Return the mount point of the file system that holds the path. Unlike `Path.is_mount`, this sees bind mounts."""
    output = _run("findmnt", "--json", "--output=TARGET", "--target", path)
    return Path(json.loads(output)["filesystems"][-1]["target"])


def _read_change_times(path: str) -> Iterator[float]:
    """Yield the ctime of the path and of everything below it. A file that disappears meanwhile has changed its
    directory."""
    with suppress(OSError):
        yield os.lstat(path).st_ctime
    for directory, _, files in os.walk(path):
        for name in (".", *files):
            with suppress(OSError):
                yield os.lstat(os.path.join(directory, name)).st_ctime  # noqa: PTH118  a million files are looked at


def _measure_disk_usage(path: str) -> int:
    """Return the bytes that the files below a path take on its file system, as `du` counts them."""
    return int(_run("du", "--summarize", "--one-file-system", "--block-size=1", path, most_s=DUMP_TIMEOUT_S).split()[0])


def _delete_snapshot(snapshot: Path) -> None:
    if snapshot.exists():
        _run("btrfs", "subvolume", "delete", str(snapshot))
