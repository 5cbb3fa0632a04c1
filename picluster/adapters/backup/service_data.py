"""The data of services on this node, for backups: read as of one moment, and replaced by an older version.

A copied volume is a btrfs file system (`picluster.adapters.btrfs`), which gives a snapshot at once. Others are plain
directories: where files change while they are read, the service has to pause.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from picluster.adapters.btrfs import PLACE
from picluster.adapters.disk_commands import run
from picluster.backup.places import FETCHED
from picluster.errors import BackupError
from picluster.model.containers import Volume
from picluster.model.services import Service

__all__ = ["ServiceData"]

SNAPSHOT = "backup"
DUMP_S = 3_600.0
_run = partial(run, kind=BackupError)


class ServiceData:
    """Every method raises BackupError."""

    def __init__(self, place: Path = PLACE) -> None:
        """`place` has the copied volumes."""
        self._place = place

    def dump(self, service: Service) -> None:
        """Run its own dump command, in its container if it has one."""
        if service.dump:
            inside = ("podman", "exec", service.name) if service.container else ()
            mend = f"Check the key dump of [services.{service.name}]; the service has to run"
            try:
                _run(*inside, "sh", "-c", service.dump, most_s=DUMP_S)
            except BackupError as error:
                raise BackupError(f"{error}. {mend}") from error

    @contextmanager
    def snapshots(self, volumes: Iterable[Volume]) -> Iterator[dict[str, str]]:
        """The volumes of which there is a snapshot meanwhile: where it is, by the volume's path."""
        found: dict[str, Path] = {}
        try:
            for volume in volumes:
                top = self._place / volume.name
                if volume.copy_s and (top / "live").is_dir() and Path(volume.path).is_mount():
                    snapshot = top / SNAPSHOT
                    _delete(snapshot)  # an earlier backup may have been interrupted
                    _run("btrfs", "subvolume", "snapshot", "-r", str(top / "live"), str(snapshot))
                    found[volume.path] = snapshot
            yield {path: str(snapshot) for path, snapshot in found.items()}
        finally:
            for snapshot in found.values():
                _delete(snapshot)

    def changed_since(self, paths: Iterable[str], since_s: float) -> bool:
        """Whether anything in these directories was changed after that time."""
        return any(changed_s >= since_s for path in paths for changed_s in _change_times(path))

    @contextmanager
    def paused(self, service: Service, most_s: int) -> Iterator[bool]:
        """Freeze the service (man 1 systemctl, freeze); whether that was possible. It goes on after `most_s` at the latest,
        even if this process is killed meanwhile."""
        thaw, guard = ("systemctl", "thaw", service.unit), f"picluster-thaw-{service.name}"
        try:
            _run("systemd-run", "--quiet", "--collect", f"--unit={guard}", f"--on-active={most_s}", *thaw)
        except BackupError:
            yield False
            return
        try:
            _run("systemctl", "freeze", service.unit)
            is_paused = True
        except BackupError:  # it does not run, or control groups have version 1
            is_paused = False
        try:
            yield is_paused
        finally:
            with suppress(BackupError):  # then the guard does it
                if is_paused:
                    _run(*thaw)
                _run("systemctl", "stop", f"{guard}.timer")

    # ── an older version ────────────────────────────────────────────────────────────────────────────────────────────

    def room(self, path: str) -> int:
        """The free bytes there."""
        try:
            return shutil.disk_usage(path).free
        except OSError as error:
            raise BackupError(f"{path} cannot be read: {error.strerror}") from error

    def empty(self, path: str) -> str:
        """Make an empty directory there, whatever it was before; returns its path. The directory above it keeps its time."""
        above = Path(path).parent
        try:
            above.mkdir(parents=True, exist_ok=True)
            about = above.stat()
            if Path(path).exists():
                shutil.rmtree(path)
            Path(path).mkdir(mode=0o700)
            os.utime(above, ns=(about.st_atime_ns, about.st_mtime_ns))
        except OSError as error:
            raise BackupError(f"{error.filename or path} cannot be written: {error.strerror}") from error
        return path

    def empty_or_new(self, path: str) -> None:
        """Make a directory for a user's files, or take an empty one."""
        try:
            Path(path).mkdir(mode=0o700, parents=True, exist_ok=True)
            if any(Path(path).iterdir()):
                raise BackupError(f"{path} has files already. Name an empty or a new directory")
        except OSError as error:
            raise BackupError(f"{path} cannot be written: {error.strerror}") from error

    def remove(self, path: str) -> None:
        shutil.rmtree(path, ignore_errors=True)

    def exchange(self, path: str) -> None:
        """Put the version that is in `FETCHED` in the place of the present data. Nothing is copied."""
        top, fetched = Path(path), Path(path, FETCHED)
        new, old = Path(f"{fetched}{path}"), fetched / "old"
        try:
            if not new.is_dir():
                raise BackupError(f"this version has no {path}. It is from before the volume got its name; see restore --to")
            about = new.stat()
            _run("sync", "--file-system", path, most_s=DUMP_S)  # or a power cut would leave empty files under these names
            old.mkdir()
            for entry in sorted(top.iterdir()):
                if entry != fetched:
                    entry.rename(old / entry.name)
            for entry in sorted(new.iterdir()):
                entry.rename(top / entry.name)
            shutil.rmtree(fetched)
            os.chown(top, about.st_uid, about.st_gid)
            top.chmod(about.st_mode & 0o7777)
            os.utime(top, ns=(about.st_atime_ns, about.st_mtime_ns))
        except OSError as error:
            mend = "Its earlier data is the newest version in the backup"
            raise BackupError(f"{error.filename or path} cannot be exchanged: {error.strerror}. {mend}") from error


def _change_times(path: str) -> Iterator[float]:
    """Of everything there; what disappears meanwhile has changed its directory."""
    with suppress(OSError):
        yield os.lstat(path).st_ctime
    for directory, _, files in os.walk(path):
        for name in (".", *files):
            with suppress(OSError):
                yield os.lstat(os.path.join(directory, name)).st_ctime  # noqa: PTH118  a million files are looked at


def _delete(snapshot: Path) -> None:
    if snapshot.exists():
        _run("btrfs", "subvolume", "delete", str(snapshot))
