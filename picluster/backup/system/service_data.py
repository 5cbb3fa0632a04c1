"""The data of services on this node, for backups: read as of one moment, and replaced by an older version.

A copied volume is a btrfs file system (`picluster.volumes.system.btrfs`), which gives a snapshot at once. Others are plain
directories: where files change while they are read, the service has to pause.
"""

from __future__ import annotations

import os
import shutil
import signal
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from picluster.agent.system.service_processes import ROOTS
from picluster.backup.places import FETCHED
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service
from picluster.core.system.programs import run
from picluster.errors import BackupError
from picluster.volumes.system.btrfs import PLACE

__all__ = ["ServiceData"]

SNAPSHOT = "backup"
DUMP_S = 3_600.0
ROOM_S = 180.0
"""btrfs gives the space of deleted files back some time after their last snapshot has gone."""
LOOK_S = 0.05
_run = partial(run, kind=BackupError)


class ServiceData:
    """Every method raises BackupError."""

    def __init__(self, place: Path = PLACE) -> None:
        """`place` has the copied volumes."""
        self._place = place

    def check_present(self, service: Service) -> None:
        """restic would store a missing or an unmounted directory, or a link in its place, as a version without data."""
        for volume in service.volumes:
            path = Path(volume.path)
            if volume.is_copied and not path.is_mount():
                raise BackupError(f"{path} is not mounted, since {service.name} does not run. Start it, then back it up")
            if path.is_symlink() and not volume.is_copied:
                raise BackupError(f"{path} is a link. Write {path.resolve()} as the path of [volumes.{volume.name}]")
            if not path.exists():
                raise BackupError(f"{path} is not there. Run picluster up")

    def too_large(self, path: str, most: int) -> bool:
        """Whether the files there, which have `most` bytes at most, would not fit their file system if each were written."""
        total = shutil.disk_usage(path).total
        return most > total and _used(path) > total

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
    def paused(self, service: Service, most_s: int) -> Iterator[Callable[[], bool]]:
        """Freeze the service; gives a function that says whether it is frozen still. It goes on when it is told to stop, and
        after `most_s` at the latest, even if this process is killed meanwhile.

        This is done in its control group (Documentation/admin-guide/cgroup-v2.rst). After `systemctl freeze`, systemd
        257 refuses to start, stop or thaw a unit whose processes were killed. Thawing must not need systemd, which
        itself waits while it starts a command in a frozen group."""
        guard = f"picluster-thaw-{service.name}"
        try:
            group = _run("systemctl", "show", "--property=ControlGroup", "--value", service.unit).strip().lstrip("/")
            switch = next(one for root in ROOTS if group and (one := root / group / "cgroup.freeze").exists())
            thaw = (f"--working-directory={switch.parent}", "sh", "-c", f"sleep {most_s}; echo 0 >cgroup.freeze")
            _run("systemd-run", "--quiet", "--collect", "--service-type=exec", f"--unit={guard}", *thaw)
        except (BackupError, StopIteration):  # it does not run, or control groups have version 1
            yield lambda: False
            return
        over = threading.Event()

        def thaw_in_time() -> None:
            with suppress(OSError):
                while not over.wait(LOOK_S) and _processes(switch.parent) == before:
                    pass
            with suppress(OSError):  # the group has gone with its processes
                switch.write_text("0", encoding="ascii")

        def is_frozen() -> bool:
            with suppress(OSError):
                return switch.read_text(encoding="ascii").strip() == "1"
            return False

        before = None
        with suppress(OSError):
            switch.write_text("1", encoding="ascii")
            _await_frozen(switch.parent)
            before = _processes(switch.parent)
        watcher = threading.Thread(target=thaw_in_time, daemon=True)
        watcher.start()
        try:
            yield is_frozen
        finally:
            over.set()
            watcher.join()
            with suppress(BackupError):
                _run("systemctl", "stop", f"{guard}.service")

    # ── an older version ────────────────────────────────────────────────────────────────────────────────────────────

    def room(self, path: str) -> int:
        """The free bytes there."""
        try:
            return shutil.disk_usage(path).free
        except OSError as error:
            raise BackupError(f"{path} cannot be read: {error.strerror}") from error

    def file_system(self, path: str) -> str:
        """The same text for all paths that share their free space."""
        return _run("findmnt", "--noheadings", "--nofsroot", "--output=SOURCE", "--target", path).splitlines()[-1]

    def room_without(self, volumes: Sequence[Volume]) -> int:
        """The free bytes of a file system once these volumes on it are empty. Data that was set aside may hold blocks."""
        usage = shutil.disk_usage(volumes[0].path)
        kept = [self._place / volume.name / "kept" for volume in volumes if volume.copy_s]
        freed = min(usage.used, sum(_used(volume.path) for volume in volumes))
        return usage.free + max(0, freed - sum(_used(str(path)) for path in kept if path.exists()))

    def await_room(self, path: str, size: int) -> None:
        """Wait for that many free bytes; where they do not come, writing fails and says so."""
        deadline_s = time.monotonic() + ROOM_S
        while self.room(path) < size and time.monotonic() < deadline_s:
            _run("sync", "--file-system", path, most_s=DUMP_S)
            time.sleep(1.0)

    def clear(self, path: str) -> None:
        """Delete everything in the directory."""
        _run("find", path, "-xdev", "-mindepth", "1", "-delete", most_s=DUMP_S)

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


def _await_frozen(group: Path) -> None:
    """For a second at most: a process that waits for the disk freezes when that is done. Raises OSError."""
    deadline_s = time.monotonic() + 1.0
    while "frozen 1" not in (group / "cgroup.events").read_text(encoding="ascii") and time.monotonic() < deadline_s:
        time.sleep(0.005)


def _processes(group: Path) -> dict[str, bool]:
    """Each process of a control group, and whether a request to end waits for it (man 5 proc, ShdPnd). Raises OSError."""
    found = {}
    for file in group.rglob("cgroup.procs"):
        for pid in file.read_text(encoding="ascii").split():
            pending = Path("/proc", pid, "status").read_bytes().partition(b"ShdPnd:")[2].split()[0]
            found[pid] = bool(int(pending, 16) & (1 << signal.SIGTERM - 1 | 1 << signal.SIGINT - 1))
    return found


def _used(path: str) -> int:
    return int(_run("du", "--summarize", "--one-file-system", "--block-size=1", path, most_s=DUMP_S).split()[0])


def _delete(snapshot: Path) -> None:
    if snapshot.exists():
        _run("btrfs", "subvolume", "delete", str(snapshot))
