"""Volumes as btrfs file systems in files: snapshots without a pause, and only differences are sent (man 8 btrfs-send).

    /var/lib/picluster-volumes/home.btrfs    the file system, which is mounted at the next path; or instead a subvolume
                                             `home` on a disk, which several volumes can share
    /var/lib/picluster-volumes/home/
        live         the data, also mounted at the volume's path while a service uses it here
        7-12         a snapshot: the twelfth one of turn 7; `7-12.done` shows that it is complete
        turn         the turn in which `live` was used last
        kept/        data that this node had beyond the others, for a week

A power cut leaves the last state that was synced. So whatever a service or another node relies on is synced before a method
returns, and data before the name that calls it complete.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from picluster.adapters.disk_commands import COMMAND_S, device_of, find_disk, run, unmount
from picluster.adapters.files import force_names
from picluster.adapters.kept_data import KeptData
from picluster.errors import DiskMissingError, VolumeError
from picluster.model.containers import Volume
from picluster.replication.snapshots import next_name, sorted_names, turn_of

__all__ = ["PLACE", "VolumeFiles"]

PLACE = Path("/var/lib/picluster-volumes")
MIXED_MB = 1_000
"""Smaller file systems have data and metadata in the same blocks (man 8 mkfs.btrfs, --mixed)."""
LONGEST_COPY_S = 86_400.0
PIECE_BYTES = 1 << 18
GENERATION = re.compile(r"^\s*Generation:\s*(\d+)", re.MULTILINE)


class VolumeFiles:
    """All volumes of this node. Every method raises VolumeError."""

    def __init__(self, place: Path = PLACE, node: str = "", kept: KeptData | None = None) -> None:
        """`node` is the name of this node."""
        self._place, self._node, self._kept = place, node, kept or KeptData()
        self._generations: dict[str, int] = {}
        """By volume, that of the data at the last snapshot."""

    def prepare(self, volume: Volume) -> None:
        """Make the file system if there is none, and mount it. A volume that has a file on the card stays there."""
        top, file = self._top(volume), self._place / f"{volume.name}.btrfs"
        serial = volume.disk_on(self._node)
        if top.is_mount():
            if device_of(top).exists():
                return
            if Path(volume.path).is_mount():
                raise DiskMissingError(f"its disk {serial} was unplugged")  # its service has to stop first
            unmount(top)
        try:
            top.mkdir(parents=True, exist_ok=True)
            if not serial and not file.exists():
                self._make(volume, file)
        except OSError as error:
            raise VolumeError(f"{file} cannot be written: {error.strerror}") from error
        if file.exists():
            run("mount", "-o", "loop,noatime", str(file), str(top))
        else:
            self._mount_disk(volume, serial)
        for name in _names(top):
            if sorted_names([name]) and not (top / f"{name}.done").exists():
                self._delete(top, name)  # its transfer was interrupted
        (top / "kept").mkdir(exist_ok=True)

    def turn(self, volume: Volume) -> int:
        """The turn of the newest data here; 0: there is none."""
        return max([self._live_turn(volume), *map(turn_of, self.snapshots(volume))])

    def snapshots(self, volume: Volume) -> list[str]:
        """The complete ones, the oldest first."""
        names = _names(self._top(volume))
        return sorted_names(name for name in names if f"{name}.done" in names)

    # ── the data ────────────────────────────────────────────────────────────────────────────────────────────────────

    def open(self, volume: Volume, turn: int) -> str:
        """Mount the newest data of this node at the volume's path; returns which data that is."""
        top, path, names = self._top(volume), Path(volume.path), self.snapshots(volume)
        live = top / "live"
        if names and turn_of(names[-1]) > self._live_turn(volume):
            self.set_aside(volume)
            run("btrfs", "subvolume", "snapshot", str(top / names[-1]), str(live))
            about = f"the copy of {_time_of(top / names[-1])}"
        elif live.exists():
            about = "its own newest data"
        else:
            about = self._begin(volume)
        _note_turn(top, turn)
        if not path.is_mount():
            path.mkdir(parents=True, exist_ok=True)
            run("mount", "--bind", str(live), str(path))
        self._generations.pop(volume.name, None)
        return about

    def close(self, volume: Volume) -> None:
        """Take the data from the volume's path."""
        unmount(Path(volume.path))

    def release(self, volume: Volume) -> None:
        """Unmount the file system, unless a service uses it."""
        if not Path(volume.path).is_mount():
            unmount(self._top(volume))

    def move(self, volume: Volume) -> None:
        """Bring the data from the file on the card to the disk that the inventory names. No service may use it."""
        top, file, serial = self._top(volume), self._place / f"{volume.name}.btrfs", volume.disk_on(self._node)
        if not serial:
            raise VolumeError(f"the inventory names no disk for it on this node: disks in [volumes.{volume.name}]")
        if not file.exists():
            raise VolumeError("it is not on the card")
        self.prepare(volume)
        turn, names = self.turn(volume), self.snapshots(volume)
        newest = names[-1] if names and turn_of(names[-1]) > self._live_turn(volume) else "live"
        card = self._place / f"{volume.name}.card"
        card.mkdir(exist_ok=True)
        unmount(top, lazily=False)
        # Not read-only: if the move fails, the next mount may get the same loop device, which would be read-only still.
        run("mount", "-o", "loop,noatime", str(file), str(card))
        try:
            self._mount_disk(volume, serial)
            if (top / "live").exists():  # an earlier attempt was interrupted
                run("btrfs", "subvolume", "delete", str(top / "live"))
            if (card / newest).exists():
                self._copy(card / newest, top / "live")
                _note_turn(top, turn)
        except VolumeError:
            unmount(top)  # the card has the data still
            raise
        finally:
            unmount(card)
        file.unlink()
        force_names(self._place)  # or the old data on the card would count again after a power cut

    def has_more_than(self, volume: Volume, name: str) -> bool:
        """Whether a service has written here what this snapshot lacks; without a name, whether it has ever written here."""
        top = self._top(volume)
        if not (top / "live").exists():
            return False
        if name not in self.snapshots(volume) or turn_of(name) != self._live_turn(volume):
            return True
        _sync(top)
        return self._generation(top / "live") > self._generation(top / name)

    def set_aside(self, volume: Volume) -> str:
        """Another node has written since: keep what this one had beyond it for a week. Returns where; empty: nothing."""
        top = self._top(volume)
        if not (top / "live").exists():
            return ""
        self.close(volume)
        kept = self._kept.keep(top / "live", top / "kept")
        (top / "turn").unlink(missing_ok=True)
        return str(kept)

    def tidy(self, volume: Volume) -> None:
        """Delete what was set aside a week ago. What cannot be deleted stays, and harms no service."""
        with suppress(OSError, VolumeError):
            self._kept.delete_old(self._top(volume) / "kept")

    # ── copies ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def snapshot(self, volume: Volume, turn: int) -> str:
        """The name of a snapshot with the present data. There is a new one only if something has changed."""
        top, names = self._top(volume), self.snapshots(volume)
        _sync(top)
        generation = self._generation(top / "live")
        if names and turn_of(names[-1]) == turn and self._generations.get(volume.name) == generation:
            return names[-1]
        name = next_name(names, turn)
        run("btrfs", "subvolume", "snapshot", "-r", str(top / "live"), str(top / name))
        (top / f"{name}.done").touch()
        self._generations[volume.name] = self._generation(top / "live")
        return name

    def send(self, volume: Volume, name: str, parent: str | None) -> Iterator[bytes]:
        """The snapshot as a stream, or its difference to the parent."""
        top = self._top(volume)
        since = ["-p", str(top / parent)] if parent else []
        command = ["btrfs", "send", "--quiet", *since, str(top / name)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            while piece := process.stdout.read(PIECE_BYTES):
                yield piece
            said = process.stderr.read().decode(errors="replace").strip()
        if process.returncode != 0:
            raise VolumeError(f"btrfs cannot send {name}: {said}")

    def size(self, volume: Volume, name: str) -> int:
        """The bytes of all files in a snapshot: about as much is sent of it."""
        return int(run("du", "--summarize", "--block-size=1", str(self._top(volume) / name), most_s=3_600.0).split()[0])

    def receive(self, volume: Volume, name: str, pieces: Iterable[bytes]) -> None:
        top = self._top(volume)
        if (top / name).exists():
            self._delete(top, name)
        try:
            _receive(top, name, pieces)
        except BaseException:
            with suppress(VolumeError):  # the next attempt has another name, and each would keep its part
                self._delete(top, name)
            raise
        _sync(top, LONGEST_COPY_S)
        (top / f"{name}.done").touch()
        force_names(top)

    def delete(self, volume: Volume, names: Iterable[str]) -> None:
        for name in names:
            self._delete(self._top(volume), name)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _top(self, volume: Volume) -> Path:
        return self._place / volume.name

    def _live_turn(self, volume: Volume) -> int:
        with suppress(OSError, ValueError):
            return int((self._top(volume) / "turn").read_text(encoding="ascii"))
        return 0

    def _make(self, volume: Volume, file: Path) -> None:
        beside = file.with_suffix(".new")
        with beside.open("wb") as empty:
            os.posix_fallocate(empty.fileno(), 0, volume.size_mb * 1_000_000)
        mixed = ["--mixed"] if volume.size_mb < MIXED_MB else []
        run("mkfs.btrfs", "--quiet", *mixed, f"--label={volume.name}", str(beside))
        beside.rename(file)
        force_names(self._place)

    def _mount_disk(self, volume: Volume, serial: str) -> None:
        """Mount the volume's part of the disk, and make it if there is none."""
        device = find_disk(serial)
        whole = self._place / f"{volume.name}.disk"
        whole.mkdir(exist_ok=True)
        run("mount", "-o", "noatime", device, str(whole))
        try:
            if not (whole / volume.name).exists():
                run("btrfs", "subvolume", "create", str(whole / volume.name))
        finally:
            unmount(whole)
        run("mount", "-o", f"noatime,subvol={volume.name}", device, str(self._top(volume)))

    def _begin(self, volume: Volume) -> str:
        """The first data: what the directory has had so far."""
        live = self._top(volume) / "live"
        self._copy(Path(volume.path), live)
        return "new" if not any(live.iterdir()) else f"what {volume.path} had so far"

    @staticmethod
    def _copy(source: Path, target: Path) -> None:
        """Make a subvolume with what this directory has, if there is one."""
        part = target.with_name("first")
        if part.exists():
            run("btrfs", "subvolume", "delete", str(part))
        run("btrfs", "subvolume", "create", str(part))
        if source.is_dir():
            shutil.copystat(source, part)
            os.chown(part, source.stat().st_uid, source.stat().st_gid)
            run("cp", "--archive", f"{source}/.", str(part), most_s=LONGEST_COPY_S)
        _sync(part, LONGEST_COPY_S)
        part.rename(target)

    def _generation(self, subvolume: Path) -> int:
        found = GENERATION.search(run("btrfs", "subvolume", "show", str(subvolume)))
        if found is None:
            raise VolumeError(f"btrfs does not tell the generation of {subvolume}")
        return int(found[1])

    @staticmethod
    def _delete(top: Path, name: str) -> None:
        (top / f"{name}.done").unlink(missing_ok=True)
        run("btrfs", "subvolume", "delete", str(top / name))


def _names(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()}


def _time_of(snapshot: Path) -> str:
    """When it was made, by the clock of the node that made it."""
    found = re.search(r"Creation time:\s*(.*)", run("btrfs", "subvolume", "show", str(snapshot)))
    return found[1] if found else "an unknown time"


def _note_turn(top: Path, turn: int) -> None:
    """Whole or not at all: without it, the newest data would be set aside after a power cut."""
    beside = top / "turn.new"
    beside.write_text(str(turn), encoding="ascii")
    beside.replace(top / "turn")
    _sync(top)


def _receive(top: Path, name: str, pieces: Iterable[bytes]) -> None:
    command = ["btrfs", "receive", "--quiet", str(top)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdin is not None
        try:
            with suppress(BrokenPipeError):  # it has ended, and says why
                for piece in pieces:
                    process.stdin.write(piece)
        except BaseException:
            process.kill()
            raise
        finally:
            said = process.communicate()[1].decode(errors="replace").strip()
    if process.returncode != 0:
        raise VolumeError(f"btrfs cannot receive {name}: {said}")


def _sync(place: Path, most_s: float = COMMAND_S) -> None:
    """All of the file system."""
    run("btrfs", "filesystem", "sync", str(place), most_s=most_s)
