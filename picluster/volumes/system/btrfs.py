"""Volumes as btrfs file systems in files: snapshots without a pause, and only differences are sent (man 8 btrfs-send).

    /var/lib/picluster-volumes/home.btrfs    the file system, which is mounted at the next path; or instead a subvolume
                                             `home` on a disk, which several volumes can share
    /var/lib/picluster-volumes/home/
        live         the data, also mounted at the volume's path while a service uses it here
        7-12         a snapshot: the twelfth one of turn 7; `7-12.done` shows that it is complete
        turn         the turn in which `live` was used last
        spare        space that the service cannot take, so that snapshots of a full volume succeed
        kept/        data that this node had beyond the others, or that an update set aside, for a week

A power cut leaves the last state that was synced. So whatever a service or another node relies on is synced before a method
returns, and data before the name that calls it complete.
"""

from __future__ import annotations

import errno
import json
import os
import shutil
import threading
from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.model.serialization import plain, rebuilt
from picluster.core.model.volume_space import LEAST_GROWN_MB, Space
from picluster.core.portable.processes import start
from picluster.core.system.files import force_names
from picluster.core.system.programs import COMMAND_S, device_of, find_disk, run, space_of, unmount
from picluster.errors import DiskMissingError, VolumeError
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.rules.snapshots import next_name, sorted_names, turn_of
from picluster.volumes.system.btrfs_kernel import changed_bytes, transactions
from picluster.volumes.system.data_versions import STAMPS, keep_before_update
from picluster.volumes.system.kept_data import BEFORE_UPDATE, KeptData, creation_time
from picluster.volumes.system.reserved_files import megabytes_of, reserve
from picluster.volumes.system.volume_places import check_no_mirror, shows_part_of

PLACE = Path("/var/lib/picluster-volumes")
LINEAGE = "user.picluster.lineage"
"""An extended attribute of the top directory (man 7 xattr). It is no part of the data, so a restore or an undo keeps it."""
MIXED_MB = 1_000
"""Smaller file systems have data and metadata in the same blocks (man 8 mkfs.btrfs, --mixed)."""
LONGEST_COPY_S = 86_400.0
PIECE_BYTES = 1 << 18
STEADY_CHANGES = 4
SPARE_MIB, MIB = 8, 1 << 20
FORMAT = ("--sectorsize=4096", "--nodesize=4096", "--metadata=single", "--nodiscard")
"""A Pi 5 would choose sectors of 16 KiB, which other Pis cannot mount. Each transaction rewrites some nodes of metadata, so
small nodes, written once, spare the card."""
ON_CARD = "noatime,nodiscard,nossd,compress=zstd:1"
"""A discard would give reserved space of the file back to the card."""


class VolumeFiles:
    """All volumes of this node. Every method raises VolumeError."""

    def __init__(self, place: Path = PLACE, node: str = "", kept: KeptData | None = None, stamps: Path = STAMPS) -> None:
        """`node` is the name of this node."""
        self._place, self._node, self._kept, self._stamps = place, node, kept or KeptData(), stamps
        self._locks: dict[str, threading.RLock] = defaultdict(threading.RLock)
        """By volume. Held while snapshots are deleted."""
        self._unfinished: set[Path] = set()
        """Snapshots that are being taken or received."""
        self._changes: dict[str, int] = {}
        """By volume, how many snapshots in a row have had news."""

    def prepare(self, volume: Volume) -> None:
        """Make the file system if there is none, and mount it. A volume that has a file on the card stays there."""
        top, file = self._top(volume), self._place / f"{volume.name}.btrfs"
        serial = volume.disk_on(self._node)
        if top.is_mount():
            if device_of(top).exists():
                return
            if self.is_mounted(volume):
                raise DiskMissingError(f"its disk {serial} was unplugged")  # its service has to stop first
            unmount(top)
        check_no_mirror(volume, self._place)
        try:
            top.mkdir(parents=True, exist_ok=True)
            if not serial and not file.exists():
                self._make(volume, file)
        except OSError as error:
            raise VolumeError(f"{error.filename or file} cannot be written: {error.strerror}") from error
        if file.exists():
            run("mount", "-o", f"loop,{ON_CARD}", str(file), str(top))
        else:
            self._mount_disk(volume, serial)
        (top / "kept").mkdir(exist_ok=True)

    def grow(self, volume: Volume) -> None:
        """Give a prepared volume on the card the size that the inventory names, also while it is in use. It never shrinks.
        Any step may be repeated after a power cut."""
        top, file = self._top(volume), self._place / f"{volume.name}.btrfs"
        if not file.exists():
            return  # it has the whole disk
        run("mount", "-o", f"remount,{ON_CARD}", str(top))  # an earlier version may have mounted it
        reserve(file, volume.size_mb * 1_000_000 if volume.size_mb >= LEAST_GROWN_MB else 0)
        run("losetup", "--set-capacity", str(device_of(top)))
        if megabytes_of(file) >= LEAST_GROWN_MB:
            run("btrfs", "filesystem", "resize", "max", str(top))

    def size_mb(self, volume: Volume) -> int:
        """The size of its file on the card; 0 if it has none."""
        return megabytes_of(self._place / f"{volume.name}.btrfs")

    def space(self, volume: Volume) -> Space:
        return space_of(self._top(volume))

    def turn(self, volume: Volume) -> int:
        """The turn of the newest data here; 0: there is none."""
        return max([self._live_turn(volume), *map(turn_of, self.snapshots(volume))])

    def position(self, volume: Volume) -> str:
        """The name of the newest snapshot whose data is here; empty: there is no data. What a service has used counts as the
        next one, whose mark `.done` a power cut may have taken."""
        names, turn = self.snapshots(volume), self._live_turn(volume)
        if not turn or not (self._top(volume) / "live").exists() or (names and turn_of(names[-1]) > turn):
            return "".join(names[-1:])
        moved = (name for name in self.lineage(volume).ancestors if turn_of(name) == turn)  # without its snapshots
        return sorted_names([next_name(names, turn), *moved])[-1]

    def lineage(self, volume: Volume) -> Lineage:
        """Empty for a copy of 0.3.0 or earlier."""
        try:
            return rebuilt(Lineage, json.loads(os.getxattr(self._top(volume), LINEAGE)))
        except OSError as error:
            if error.errno == errno.ENODATA:
                return Lineage()
            raise VolumeError(f"the lineage of {volume.name} cannot be read: {error.strerror}") from error

    def note_lineage(self, volume: Volume, lineage: Lineage) -> None:
        if lineage != self.lineage(volume):
            top = self._top(volume)
            _with_spare(top, lambda: os.setxattr(top, LINEAGE, json.dumps(plain(lineage)).encode()))
            force_names(top)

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
            about = f"the copy of {creation_time(top / names[-1]) or 'an unknown time'}"
        elif live.exists():
            about = "its own newest data"
        else:
            about = self._begin(volume)
        _with_spare(top, lambda: _note_turn(top, turn))
        if not self.is_mounted(volume):
            path.mkdir(parents=True, exist_ok=True)
            run("mount", "--bind", str(live), str(path))
        return about

    def is_mounted(self, volume: Volume) -> bool:
        """Whether the data is at the volume's path."""
        return shows_part_of(Path(volume.path), self._top(volume))

    def begin_empty(self, volume: Volume, lineage: Lineage) -> None:
        """For a node without data. The directory at the volume's path gives only its owner and mode: its files are those of
        the volume's first day."""
        top = self._top(volume)
        self.set_aside(volume)
        self._copy(Path(volume.path), top / "live", with_files=False)
        self.note_lineage(volume, lineage)
        _note_turn(top, lineage.replaces_turn)

    def close(self, volume: Volume) -> None:
        """Take the data from the volume's path. Any other mount stays."""
        if self.is_mounted(volume):
            unmount(Path(volume.path).resolve())

    def release(self, volume: Volume) -> None:
        """Unmount the file system, unless a service uses it."""
        if not self.is_mounted(volume):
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
        lineage = self.lineage(volume)
        lineage = replace(lineage, ancestors=lineage.continued(self.position(volume), "").ancestors)
        card = self._place / f"{volume.name}.card"
        card.mkdir(exist_ok=True)
        unmount(top, lazily=False)
        # Not read-only: if the move fails, the next mount may get the same loop device, which would be read-only still.
        run("mount", "-o", f"loop,{ON_CARD}", str(file), str(card))
        try:
            self._mount_disk(volume, serial)
            (top / "kept").mkdir(exist_ok=True)
            if (top / "live").exists():  # an earlier attempt was interrupted
                run("btrfs", "subvolume", "delete", str(top / "live"))
            if (card / newest).exists():
                self._copy(card / newest, top / "live")
                self.note_lineage(volume, lineage)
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
        live, snapshot = top / "live", transactions(top / name)
        if transactions(live).changed > snapshot.changed:
            return True  # known without a sync, which would write to the card
        _sync(top)
        return transactions(live).committed > snapshot.committed

    def set_aside(self, volume: Volume) -> str:
        """Another node has written since: keep what this one had beyond it for a week. Returns where; empty: nothing."""
        top = self._top(volume)
        if not (top / "live").exists():
            return ""
        self.close(volume)
        kept = self._kept.keep(top / "live", top / "kept")
        (top / "turn").unlink(missing_ok=True)
        return str(kept)

    def keep_snapshot(self, volume: Volume, name: str) -> str:
        """Keep its data for a week. Returns where; empty if it is kept already."""
        top = self._top(volume)
        kept = top / "kept" / f"copy-{name}-{self.lineage(volume).identity}".rstrip("-")
        if kept.exists():
            return ""
        _with_spare(top, lambda: self._kept.keep_copy(top / name, kept))
        return str(kept)

    def drop_live(self, volume: Volume) -> None:
        """Delete the data that a service has used here. The caller knows that a snapshot has all of it."""
        top = self._top(volume)
        if (top / "live").exists():
            self.close(volume)
            run("btrfs", "subvolume", "delete", str(top / "live"))
            (top / "turn").unlink(missing_ok=True)

    def tidy(self, volume: Volume) -> None:
        """Delete incomplete snapshots, and what was set aside a week ago. What cannot be deleted stays until the next call,
        and harms no service."""
        top = self._top(volume)
        with suppress(OSError, VolumeError), self._locks[volume.name]:
            for name in sorted_names(_names(top)):
                if top / name not in self._unfinished and not (top / f"{name}.done").exists():
                    self.delete(volume, [name])
        with suppress(OSError, VolumeError):
            self._kept.delete_old(top / "kept")
            for earlier in (top / "kept").glob(f"{BEFORE_UPDATE}*"):
                if not space_of(top).is_ample:  # the service needs the space more
                    run("btrfs", "subvolume", "delete", str(earlier))

    # ── copies ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def snapshot(self, volume: Volume, turn: int) -> str:
        """The name of a snapshot with the present data. There is a new one only if something has changed; or if something
        always has lately, since finding that out writes as much to the card as the snapshot does."""
        top, names, changes = self._top(volume), self.snapshots(volume), self._changes.pop(volume.name, 0)
        is_continued = bool(names) and turn_of(names[-1]) == turn
        if is_continued and changes < STEADY_CHANGES and not self.has_more_than(volume, names[-1]):
            return names[-1]
        name = next_name(names, turn)

        def take() -> None:
            with self._making(volume, name):
                # The kernel writes the page cache out first, so the snapshot has every write that has returned.
                run("btrfs", "subvolume", "snapshot", "-r", str(top / "live"), str(top / name), most_s=LONGEST_COPY_S)

        _with_spare(top, take)
        if is_continued and transactions(top / name).changed > transactions(top / names[-1]).changed:
            self._changes[volume.name] = changes + 1
        return name

    def send(self, volume: Volume, name: str, parent: str | None, *options: str) -> Generator[bytes, None, None]:
        """The snapshot as a stream, or its difference to the parent."""
        top = self._top(volume)
        since = ["-p", str(top / parent)] if parent else []
        command = ["btrfs", "send", "--quiet", *options, *since, str(top / name)]
        with start(command) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            while piece := process.stdout.read(PIECE_BYTES):
                yield piece
            said = process.stderr.read().decode(errors="replace").strip()
        if process.returncode != 0:
            raise VolumeError(f"btrfs cannot send {name}: {said}")

    def size(self, volume: Volume, name: str, parent: str | None) -> int:
        """About how many bytes `send` yields."""
        return changed_bytes(self.send(volume, name, parent, "--no-data"))

    def receive(self, volume: Volume, name: str, pieces: Iterable[bytes]) -> None:
        top = self._top(volume)
        (top / "spare").unlink(missing_ok=True)  # a copy of a full volume needs it
        with self._making(volume, name):
            _receive(top, name, pieces)
            for earlier in self.snapshots(volume)[-1:]:
                with suppress(VolumeError):  # the copy matters more; a rollback says that it lacks the earlier data
                    keep_before_update(top, volume, earlier, name, self._stamps)
            _sync(top, LONGEST_COPY_S)
        force_names(top)

    def delete(self, volume: Volume, names: Iterable[str]) -> None:
        top = self._top(volume)
        with self._locks[volume.name]:
            for name in names:
                (top / f"{name}.done").unlink(missing_ok=True)
                if (top / name).exists():
                    run("btrfs", "subvolume", "delete", str(top / name))

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _top(self, volume: Volume) -> Path:
        return self._place / volume.name

    def _live_turn(self, volume: Volume) -> int:
        with suppress(OSError, ValueError):
            return int((self._top(volume) / "turn").read_text(encoding="ascii"))
        return 0

    @contextmanager
    def _making(self, volume: Volume, name: str) -> Iterator[None]:
        """The snapshot counts as complete after this block, and is deleted if the block fails."""
        top = self._top(volume)
        with self._locks[volume.name]:
            self.delete(volume, [name])
            self._unfinished.add(top / name)
        try:
            yield
            (top / f"{name}.done").touch()
        except BaseException:
            with suppress(VolumeError, OSError):  # `tidy` tries again
                self.delete(volume, [name])
            raise
        finally:
            self._unfinished.discard(top / name)

    def _make(self, volume: Volume, file: Path) -> None:
        beside = file.with_suffix(".new")
        beside.unlink(missing_ok=True)
        mixed = ["--mixed"] if volume.size_mb < MIXED_MB else []
        try:
            reserve(beside, volume.size_mb * 1_000_000)
            run("mkfs.btrfs", "--quiet", *FORMAT, *mixed, f"--label={volume.name}", str(beside))
            beside.rename(file)
        finally:
            beside.unlink(missing_ok=True)
        force_names(self._place)

    def _mount_disk(self, volume: Volume, serial: str) -> None:
        """Mount the volume's part of the disk, and make it if there is none."""
        device = find_disk(serial)
        whole = self._place / f"{volume.name}.disk"
        whole.mkdir(exist_ok=True)
        run("mount", "-o", "noatime", device, str(whole))
        try:
            check_no_mirror(volume, whole)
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
    def _copy(source: Path, target: Path, *, with_files: bool = True) -> None:
        """Make a subvolume with what this directory has, if there is one."""
        part = target.with_name("first")
        if part.exists():
            run("btrfs", "subvolume", "delete", str(part))
        run("btrfs", "subvolume", "create", str(part))
        if source.is_dir():
            shutil.copystat(source, part)
            os.chown(part, source.stat().st_uid, source.stat().st_gid)
        if source.is_dir() and with_files:
            run("cp", "--archive", f"{source}/.", str(part), most_s=LONGEST_COPY_S)
        _sync(part, LONGEST_COPY_S)
        part.rename(target)


def _names(directory: Path) -> set[str]:
    return {path.name for path in directory.iterdir()}


def _with_spare(top: Path, write: Callable[[], object]) -> None:
    """If the write fails, repeat it with the spare space. Without a new snapshot the old one could not be deleted, and would
    keep the space of deleted files for ever."""
    spare = top / "spare"
    try:
        write()
    except (VolumeError, OSError):
        if not spare.exists():
            raise
        spare.unlink()
        _sync(top)
        write()
    finally:
        with suppress(OSError), spare.open("ab") as file:  # as much as there is; the next call takes the rest
            for offset in range(file.tell(), SPARE_MIB * MIB, MIB):
                os.posix_fallocate(file.fileno(), offset, MIB)


def _note_turn(top: Path, turn: int) -> None:
    """Whole or not at all: without it, the newest data would be set aside after a power cut."""
    beside = top / "turn.new"
    beside.write_text(str(turn), encoding="ascii")
    beside.replace(top / "turn")
    _sync(top)


def _receive(top: Path, name: str, pieces: Iterable[bytes]) -> None:
    command = ["btrfs", "receive", "--quiet", "--chroot", str(top)]
    with start(command, fed=True) as process:
        assert process.stdin is not None
        try:
            with suppress(BrokenPipeError):  # it has ended, and says why
                for piece in pieces:
                    process.stdin.write(piece)
        except BaseException:
            process.kill()
            raise
        finally:
            said = process.communicate()[1].decode(errors="replace").replace(f"Chroot to {top}\n", "").strip()
    if process.returncode != 0:
        raise VolumeError(f"btrfs cannot receive {name}: {said}")


def _sync(place: Path, most_s: float = COMMAND_S) -> None:
    """All of the file system."""
    run("btrfs", "filesystem", "sync", str(place), most_s=most_s)
