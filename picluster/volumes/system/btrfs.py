"""Volumes as btrfs file systems in files: snapshots without a pause, and only differences are sent (man 8 btrfs-send).

    /var/lib/picluster-volumes/home.btrfs    the file system, which is mounted at the next path; or instead a subvolume
                                             `home` on a disk, which several volumes can share
    /var/lib/picluster-volumes/home/
        live         the data, also mounted at the volume's path while a service uses it here
        7-12         a snapshot: the twelfth one of turn 7; `7-12.done` shows that it is complete
        7-9.base     the copies have confirmed a later snapshot, whose difference to 7-9 is in their spools
        turn         the turn in which `live` was used last
        spare*       space that the service cannot take, so that snapshots and starts of a full volume succeed
        anchor       keeps the first chunks of a growing volume (`picluster.volumes.space`)
        kept/        data that this node had beyond the others, or that an update set aside
        kept.held    this node has had no other data, so nothing in `kept` has begun to expire
    /var/lib/picluster-volumes/home.spool    the newest snapshot of a waiting copy, until that is applied

A power cut leaves the last state that was synced. So whatever a service or another node relies on is synced before a method
returns, and data before the name that calls it complete.
"""

from __future__ import annotations

import errno
import json
import os
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.volume_space import Space
from picluster.core.portable.atomic import sync_directory
from picluster.core.system.programs import run, space_of, unmount
from picluster.errors import VolumeError
from picluster.volumes.remote.copies import find_newest_data, list_applied, lock_spool
from picluster.volumes.rules.damage import UnknownTurnError
from picluster.volumes.rules.kept_names import BEFORE_UPDATE, name_kept_snapshot, parse_kept_snapshot
from picluster.volumes.rules.lineage import Lineage, is_same_identity
from picluster.volumes.rules.send_streams import count_changed_bytes
from picluster.volumes.rules.snapshots import next_snapshot_name, sort_snapshot_names, turn_of
from picluster.volumes.rules.space_ranks import Concession, Rank, decide_concession, rank_set_aside
from picluster.volumes.space.system.image import measure_space
from picluster.volumes.space.system.preallocation import release_preallocated
from picluster.volumes.system.btrfs_kernel import (
    read_creation_s,
    read_transactions,
    read_uncommitted_bytes,
    read_unwritten,
    send_snapshot,
    sync_file_system,
    take_snapshot,
)
from picluster.volumes.system.data_versions import STAMPS, keep_before_update, read_version_mark
from picluster.volumes.system.file_systems.mounts import CARD_MOUNT_OPTIONS, grow_file_system, mount_disk, mount_file_system
from picluster.volumes.system.file_systems.subvolumes import (
    SPARE_MIB,
    copy_into_subvolume,
    copy_subvolumes,
    delete_snapshot,
    list_incomplete_snapshots,
    list_names,
    write_turn_file,
    write_with_spare_space,
)
from picluster.volumes.system.kept_data import KeptData
from picluster.volumes.system.mount_checks import is_mounted_from
from picluster.volumes.system.reserved_files import measure_reserved_mb
from picluster.volumes.system.transfers.card_share import CardShare
from picluster.volumes.system.transfers.receiving import receive_stream
from picluster.volumes.system.transfers.spool import Spool

PLACE = Path("/var/lib/picluster-volumes")
LINEAGE = "user.picluster.lineage"
"""An extended attribute of the top directory (man 7 xattr). It is no part of the data, so a restore or an undo keeps it."""
SPOOLING_FREE_BYTES = 30_000_000
"""A copy with less room applies each snapshot at once, so that it confirms none that will not fit."""
STEADY_CHANGES = 4


class VolumeFiles:
    """All volumes of this node. Every method raises VolumeError."""

    def __init__(self, place: Path = PLACE, node: str = "", kept: KeptData | None = None, stamps: Path = STAMPS) -> None:
        self._place = place
        self._node = node
        self._kept = kept or KeptData()
        self._stamps = stamps
        self._locks: dict[str, threading.RLock] = defaultdict(threading.RLock)
        """A lock for each volume, held while its snapshots are deleted."""
        self._unfinished: set[Path] = set()
        """Snapshots that are being taken or received."""
        self._change_streaks: dict[str, int] = {}
        """How many snapshots in a row have had changes, by volume."""
        self._spools: dict[str, Spool] = {}
        self._shares: dict[str, CardShare] = {}

    def prepare(self, volume: Volume) -> None:
        """Create the volume's btrfs file system if there is none, and mount it at the replicator's own mount point."""
        mount_file_system(self._place, volume, volume.disk_on(self._node))

    def grow(self, volume: Volume) -> None:
        """Give a prepared volume on the card the size that the inventory names, also while it is in use."""
        grow_file_system(self._place, volume)

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the volume's file on the card, or 0 if it has none."""
        return measure_reserved_mb(self._place / f"{volume.name}.btrfs")

    def space(self, volume: Volume) -> Space:
        return measure_space(volume, self._get_mount_point(volume))

    def turn(self, volume: Volume) -> int:
        """Return the turn (the numbered opening of the volume) of this node's newest data, or 0 if there is none."""
        return max([self._read_live_turn(volume), *map(turn_of, self.snapshots(volume))])

    def note_turn(self, volume: Volume, turn: int) -> None:
        """Replace the note of the turn in which a service last used the data here."""
        self._write_with_spare_space(volume, lambda: write_turn_file(self._get_mount_point(volume), turn))

    def position(self, volume: Volume) -> str:
        """Return the name of the newest snapshot whose data is here, or an empty string if there is no data. Data that a
        service has used counts as the next snapshot."""
        turn = self._read_live_turn(volume)
        names = self.snapshots(volume)
        if not turn or not (self._get_mount_point(volume) / "live").exists() or (names and turn_of(names[-1]) > turn):
            return "".join(names[-1:])
        moved_positions = (name for name in self.lineage(volume).ancestors if turn_of(name) == turn)  # without its snapshots
        return sort_snapshot_names([next_snapshot_name(names, turn), *moved_positions])[-1]

    def lineage(self, volume: Volume) -> Lineage:
        """Return the stored identity and ancestors of this node's copy. They are empty if none are stored."""
        try:
            return from_plain(Lineage, json.loads(os.getxattr(self._get_mount_point(volume), LINEAGE)))
        except OSError as error:
            if error.errno == errno.ENODATA:
                return Lineage()
            raise VolumeError(f"the lineage of {volume.name} cannot be read: {error.strerror}") from error

    def note_lineage(self, volume: Volume, lineage: Lineage) -> None:
        """Store the identity and ancestors of this node's copy durably, if they have changed."""
        if lineage != self.lineage(volume):
            top = self._get_mount_point(volume)
            self._write_with_spare_space(volume, lambda: os.setxattr(top, LINEAGE, json.dumps(to_plain(lineage)).encode()))
            sync_directory(top)

    def snapshots(self, volume: Volume) -> list[str]:
        """Return the names of the complete snapshots, the oldest first. The last may be spooled; each method that needs it
        applies it."""
        applied, spooled = self._get_spool(volume).list_snapshots()
        return [*applied, spooled] if spooled else applied

    def get_spooled_snapshot(self, volume: Volume) -> str:
        """Return the name of the snapshot that is only in the spool, or an empty string."""
        return self._get_spool(volume).list_snapshots()[1]

    def apply_spool(self, volume: Volume) -> None:
        """Turn the snapshot in the volume's spool into a subvolume, if there is one."""
        self._get_spool(volume).apply()

    def end_spooling(self, volume: Volume) -> None:
        """Apply the volume's spool, and store no more snapshots in it."""
        self._get_spool(volume).end()

    def has_damaged_spool(self, volume: Volume) -> bool:
        """Return whether the spool has a confirmed snapshot that cannot be applied."""
        return self._get_spool(volume).is_damaged()

    def discard_spool(self, volume: Volume) -> None:
        self._get_spool(volume).discard()

    def list_spool_bases(self, volume: Volume) -> list[str]:
        """Return the snapshots that are kept only because the spools of other nodes rest on them."""
        return sort_snapshot_names(
            name.removesuffix(".base") for name in list_names(self._get_mount_point(volume)) if name.endswith(".base")
        )

    def note_bases(self, volume: Volume, names: Iterable[str]) -> None:
        """Mark these snapshots as kept only because spools rest on them. The marks are synced with the next snapshot."""
        for name in set(names) - set(self.list_spool_bases(volume)):
            (self._get_mount_point(volume) / f"{name}.base").touch()

    def copied_at(self, volume: Volume) -> float | None:
        """Return when the newest data here arrived or got its last snapshot, by the time of day; None if that is unknown."""
        with suppress(OSError):
            return find_newest_data(self._get_mount_point(volume), applies=False).time_s or None
        return None

    # ── the data ────────────────────────────────────────────────────────────────────────────────────────────────────

    def open(self, volume: Volume, turn: int) -> str:
        """Mount this node's newest data at the volume's path for a turn, and return a description of that data."""
        self.apply_spool(volume)
        top = self._get_mount_point(volume)
        path = Path(volume.path)
        names = list_applied(top)
        live = top / "live"
        live_turn = self._read_live_turn(volume)
        if names and turn_of(names[-1]) > live_turn:
            self.set_aside(volume)
            take_snapshot(top / names[-1], live, read_only=False)
            arrival = time.localtime((top / f"{names[-1]}.done").stat().st_mtime)
            data_description = f"the copy from {time.strftime('%Y-%m-%d %H:%M:%S %z', arrival)}"
        elif live.exists():
            data_description = "its own newest data"
        else:
            data_description = self._import_initial_data(volume)
        self.note_turn(volume, turn)
        if not self.is_mounted(volume):
            path.mkdir(parents=True, exist_ok=True)
            run("mount", "--bind", str(live), str(path))
        return data_description

    def _write_with_spare_space(self, volume: Volume, write: Callable[[], object]) -> None:
        write_with_spare_space(self._get_mount_point(volume), write, is_in_use=self.is_mounted(volume))

    def is_mounted(self, volume: Volume) -> bool:
        """Return whether the data is mounted at the volume's path, where services use it."""
        return is_mounted_from(Path(volume.path), self._get_mount_point(volume))

    def begin_empty(self, volume: Volume, lineage: Lineage) -> None:
        """Create empty data with this lineage, on a node that has none. The directory at the volume's path gives only its
        owner and mode: its files are those of the volume's first day."""
        top = self._get_mount_point(volume)
        self.set_aside(volume)
        copy_into_subvolume(Path(volume.path), top / "live", with_files=False)
        self.note_lineage(volume, lineage)
        write_turn_file(top, lineage.replaces_turn)

    def close(self, volume: Volume) -> None:
        """Unmount the data from the volume's path. Any other mount stays."""
        if self.is_mounted(volume):
            unmount(Path(volume.path).resolve())

    def release(self, volume: Volume) -> None:
        """Unmount the file system, unless a service uses it."""
        if not self.is_mounted(volume):
            self._spools.pop(volume.name, None)
            with suppress(VolumeError):  # it only concerns the next user of the loop device
                self.limit_card_share(volume, False)
            unmount(self._get_mount_point(volume))

    def limit_card_share(self, volume: Volume, is_limited: bool) -> None:
        """Set or lift the limit that keeps the volume's large writes from holding up others on the card.

        A volume on a disk is left alone.
        """
        if volume.name not in self._shares:
            self._shares.setdefault(volume.name, CardShare(self._get_mount_point(volume)))
        self._shares[volume.name].set_limited(is_limited)

    def move(self, volume: Volume) -> None:
        """Bring the data, and what was set aside, from the file on the card to the disk set in the inventory. No service
        may use it."""
        top = self._get_mount_point(volume)
        file = self._place / f"{volume.name}.btrfs"
        serial = volume.disk_on(self._node)
        if not serial:
            raise VolumeError(f"the inventory has no disk for it on this node. Set disks in [volumes.{volume.name}]")
        if not file.exists():
            raise VolumeError("it is not on the card")
        self.prepare(volume)
        self.apply_spool(volume)
        self.discard_spool(volume)
        turn = self.turn(volume)
        names = self.snapshots(volume)
        newest = names[-1] if names and turn_of(names[-1]) > self._read_live_turn(volume) else "live"
        lineage = self.lineage(volume)
        lineage = replace(lineage, ancestors=lineage.continue_from(self.position(volume), "").ancestors)
        if newest != "live":
            self.set_aside(volume)
        card_mount = self._place / f"{volume.name}.card"
        card_mount.mkdir(exist_ok=True)
        unmount(top, lazily=False)
        # Not read-only: if the move fails, the next mount may get the same loop device, which would be read-only still.
        run("mount", "-o", f"loop,{CARD_MOUNT_OPTIONS}", str(file), str(card_mount))
        try:
            mount_disk(self._place, volume, serial)
            copy_subvolumes(card_mount / "kept", top / "kept")
            if (top / "live").exists():  # an earlier attempt was interrupted
                run("btrfs", "subvolume", "delete", str(top / "live"))
            if (card_mount / newest).exists():
                copy_into_subvolume(card_mount / newest, top / "live")
                self.note_lineage(volume, lineage)
                write_turn_file(top, turn)
        except (VolumeError, OSError):
            unmount(top)  # the card has the data still
            raise
        finally:
            unmount(card_mount)
        file.unlink()
        sync_directory(self._place)  # or the old data on the card would count again after a power cut

    def has_changes_since(self, volume: Volume, name: str) -> bool:
        """Return whether a service has written anything here that the snapshot `name` lacks. With an empty name, return
        whether a service has ever written here."""
        top = self._get_mount_point(volume)
        if not (top / "live").exists():
            return False
        try:
            if turn_of(name) != self._read_live_turn(volume) or name not in self.snapshots(volume):
                return True
        except UnknownTurnError:  # so an open volume is still copied, and nothing is deleted
            return True
        live = top / "live"
        snapshot = read_transactions(top / name)
        if read_transactions(live).changed > snapshot.changed:
            return True  # known without a sync, which would write to the card
        sync_file_system(top)
        return read_transactions(live).committed > snapshot.created

    def guess_change(self, volume: Volume, name: str) -> bool | None:
        """Guess, without a write, whether the open volume has changed since the snapshot `name`. Return None if only a sync
        could tell. No promise rests on the answer."""
        top = self._get_mount_point(volume)
        unwritten = read_unwritten(top)
        if read_transactions(top / "live").changed > read_transactions(top / name).changed:
            return True
        if unwritten is not None and not unwritten.size_bytes:
            return False
        return True if unwritten is not None and unwritten.is_exact and not volume.disk_on(self._node) else None

    def uncounted_bytes(self, volume: Volume) -> int:
        """Return how much space the writes since the last commit take. `df` does not count them, even after `fsync`."""
        unwritten = read_unwritten(self._get_mount_point(volume))
        return (unwritten.size_bytes if unwritten else 0) + read_uncommitted_bytes(self._get_mount_point(volume))

    def flush(self, volume: Volume) -> None:
        """Write all changes to the card, and have the kernel free the space of deleted snapshots."""
        sync_file_system(self._get_mount_point(volume))

    def have_same_version(self, volume: Volume, name: str, other: str) -> bool:
        """Return whether two snapshots were written by the same version of the volume's services.

        `name` and `other` are the names of the snapshots; "live" means the data in use.
        """
        return read_version_mark(self._get_mount_point(volume) / name) == read_version_mark(
            self._get_mount_point(volume) / other
        )

    def measure_trial_s(self, volume: Volume) -> float | None:
        """Return for how long the services have been writing to the subvolume of a trial instead of `live`, or None if they
        do not. One of the two was created when the trial began."""
        subvolumes = Path(volume.path), self._get_mount_point(volume) / "live"
        with suppress(VolumeError, OSError):  # the volume may just be closed
            if not Path.samefile(*subvolumes) and self.is_mounted(volume):
                return max(0.0, time.time() - max(map(read_creation_s, subvolumes)))
        return None

    def lacks_data_before_trial(self, volume: Volume, name: str) -> bool:
        """Return whether the services write to the subvolume of a trial, and `live` has changes beyond the snapshot."""
        top = self._get_mount_point(volume)
        is_on_trial = self.measure_trial_s(volume) is not None
        return is_on_trial and read_transactions(top / "live").changed > read_transactions(top / name).changed

    def set_aside(self, volume: Volume, prefix: str = "") -> str:
        """Keep the data that a service has used here, since another node has written since. Return its new path, or an empty
        string if there is no such data. Only a `prefix` lets it expire (`picluster.volumes.rules.kept_names`)."""
        top = self._get_mount_point(volume)
        if not (top / "live").exists():
            return ""
        self.close(volume)
        kept_path = self._kept.keep(top / "live", top / "kept", prefix)
        (top / "turn").unlink(missing_ok=True)
        return str(kept_path)

    def keep_snapshot(self, volume: Volume, name: str, prefix: str = "") -> str:
        """Keep a copy of a snapshot, like `set_aside`. Return its path, or an empty string if it is kept already."""
        top = self._get_mount_point(volume)
        kept_path = top / "kept" / name_kept_snapshot(prefix, name, self.lineage(volume).identity)
        if kept_path.exists():
            return ""
        if name == self.get_spooled_snapshot(volume):
            self.apply_spool(volume)
        self._write_with_spare_space(volume, lambda: self._kept.keep_copy(top / name, kept_path))
        return str(kept_path)

    def drop_live(self, volume: Volume) -> None:
        """Delete the data that a service has used here. The caller knows that a snapshot has all of it."""
        top = self._get_mount_point(volume)
        if (top / "live").exists():
            self.close(volume)
            run("btrfs", "subvolume", "delete", str(top / "live"))
            (top / "turn").unlink(missing_ok=True)

    def tidy(self, volume: Volume) -> None:
        """Delete incomplete snapshots, and set-aside data that has expired, unless that is all the data here. What cannot be
        deleted stays until the next call, and harms no service."""
        top = self._get_mount_point(volume)
        with suppress(OSError, VolumeError), self._locks[volume.name]:
            if list_incomplete_snapshots(top):
                with lock_spool(top):
                    for name in list_incomplete_snapshots(top):
                        if top / name not in self._unfinished and name not in list_applied(top):
                            delete_snapshot(top, name)
        with suppress(OSError, VolumeError):
            if list_names(top / "kept"):
                is_superseded = self._is_history_dispensable(volume, Rank.CURRENT_COPY)
                self._kept.delete_old(
                    top / "kept", may_expire=is_superseded, is_continued=partial(self._is_continued, volume)
                )
                if not self.space(volume).is_ample:
                    self.delete_history(volume, Rank.RUNNING_APP)

    def _is_continued(self, volume: Volume, kept_name: str) -> bool:
        """Return whether the data here is known to descend from a snapshot that was set aside."""
        snapshot, identity = parse_kept_snapshot(kept_name)
        lineage = self.lineage(volume)
        return is_same_identity(identity, lineage.identity) and lineage.includes(snapshot, self.position(volume))

    def delete_history(self, volume: Volume, wanted_for: Rank) -> None:
        """Delete the data from before an update, if it has to give way to data of this rank."""
        for pre_update_data in (self._get_mount_point(volume) / "kept").glob(f"{BEFORE_UPDATE}*"):
            if self._is_history_dispensable(volume, wanted_for):
                run("btrfs", "subvolume", "delete", str(pre_update_data))

    def _is_history_dispensable(self, volume: Volume, wanted_for: Rank) -> bool:
        """Return whether data that was set aside, and has been superseded since, gives way to data of this rank."""
        rank = rank_set_aside(has_other_data=bool(self.position(volume)))
        return decide_concession(rank, wanted_for) is Concession.IS_DELETED

    # ── copies ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def snapshot(self, volume: Volume, turn: int) -> str:
        """Take a snapshot of the present data if necessary, and return its name. There is a new one only if something has
        changed; or if that is likely, since making sure writes as much to the card as the snapshot does."""
        top = self._get_mount_point(volume)
        names = list_applied(self._get_mount_point(volume))
        change_streak = self._change_streaks.pop(volume.name, 0)
        is_continued = bool(names) and turn_of(names[-1]) == turn
        if is_continued:
            guess = self.guess_change(volume, names[-1])
            is_changed = change_streak >= STEADY_CHANGES if guess is None else guess
            if not is_changed and not self.has_changes_since(volume, names[-1]):
                return names[-1]
        name = next_snapshot_name(names, turn)
        release_preallocated(top / "live", read_transactions(top / names[-1]).changed if names else 0)

        def take_marked_snapshot() -> None:
            """Take the read-only snapshot, together with the file that marks it as complete."""
            with self._guard_new_snapshot(volume, name), lock_spool(top):  # an update may be exchanging `live`
                (top / f"{name}.done").touch()  # first, so that the snapshot's commit has it
                take_snapshot(top / "live", top / name, read_only=True)

        self._write_with_spare_space(volume, take_marked_snapshot)
        if is_continued and read_transactions(top / name).changed > read_transactions(top / names[-1]).changed:
            self._change_streaks[volume.name] = change_streak + 1
        return name

    def send(self, volume: Volume, name: str, parent: str | None) -> Generator[bytes, None, None]:
        """Return a snapshot as a stream of `btrfs send`, or only its difference to `parent`."""
        top = self._get_mount_point(volume)
        return send_snapshot(top / name, top / parent if parent else None)

    def estimate_send_bytes(self, volume: Volume, name: str, parent: str | None) -> int:
        """Return about how many bytes `send` yields for this snapshot and parent."""
        top = self._get_mount_point(volume)
        return count_changed_bytes(send_snapshot(top / name, top / parent if parent else None, with_data=False))

    def receive(self, volume: Volume, name: str, pieces: Iterable[bytes], base: str = "") -> None:
        """Store a snapshot from its stream, so that it is on the card when this returns. With a `base`, which is the
        stream's parent, it may be spooled. A disk has no spool, since it has to be whole when it is plugged into another Pi.

        `pieces` is the stream of `btrfs send`. Unless it is spooled, the volume's spare space is freed for it, the data from
        before an update is kept, and a damaged spool is discarded.
        """
        top = self._get_mount_point(volume)
        if base and (self._place / f"{volume.name}.btrfs").exists() and space_of(top).free_bytes > SPOOLING_FREE_BYTES:
            unspooled = self._get_spool(volume).store(name, base, pieces)
            if unspooled is None:
                return
            pieces = unspooled
        replaces_damaged_spool = self.has_damaged_spool(volume)
        for spare in SPARE_MIB:  # a copy of a full volume needs their space
            (top / spare).unlink(missing_ok=True)
        with self._guard_new_snapshot(volume, name):
            receive_stream(top, name, pieces)
            for earlier in list_applied(top)[-1:]:
                with suppress(VolumeError):  # the copy matters more; a rollback says that it lacks the earlier data
                    keep_before_update(top, volume, earlier, name, self._stamps)
            sync_file_system(top)
            (top / f"{name}.done").touch()
        sync_directory(top)
        if replaces_damaged_spool:
            self.discard_spool(volume)

    def delete(self, volume: Volume, names: Iterable[str]) -> None:
        """Delete these snapshots. A spooled snapshot that stays is applied before its base is deleted."""
        top = self._get_mount_point(volume)
        names_to_delete = sort_snapshot_names(names)
        if not names_to_delete:
            return
        with self._locks[volume.name]:
            applied, spooled = self._get_spool(volume).list_snapshots()
            if spooled and spooled not in names_to_delete and applied[-1] in names_to_delete:
                self.apply_spool(volume)
            for name in names_to_delete:
                delete_snapshot(top, name)
            if (spooled or "".join(applied[-1:])) in names_to_delete:
                sync_file_system(top)  # or a power cut could bring the base back without its spool
                self.discard_spool(volume)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _get_mount_point(self, volume: Volume) -> Path:
        """Return where the volume's whole file system is mounted, with `live` and the snapshots in it."""
        return self._place / volume.name

    def _get_spool(self, volume: Volume) -> Spool:
        return self._spools.get(volume.name) or self._spools.setdefault(volume.name, Spool(self._get_mount_point(volume)))

    def _read_live_turn(self, volume: Volume) -> int:
        """Return the turn in which a service last used the data here, or 0 if none is noted. Raises UnknownTurnError."""
        try:
            return int((self._get_mount_point(volume) / "turn").read_text(encoding="ascii"))
        except (FileNotFoundError, ValueError):  # a power cut can leave the file empty
            return 0
        except OSError as error:
            raise UnknownTurnError(
                f"the age of this copy of {volume.name} cannot be read ({error.strerror}). If no other node can take "
                f"over, run picluster volumes accept {volume.name} --node {self._node}"
            ) from error

    @contextmanager
    def _guard_new_snapshot(self, volume: Volume, name: str) -> Iterator[None]:
        """Protect a snapshot from `tidy` while this block creates it. The snapshot and its mark are deleted if the block
        fails."""
        top = self._get_mount_point(volume)
        with self._locks[volume.name]:
            delete_snapshot(top, name)
            self._unfinished.add(top / name)
        try:
            yield
        except BaseException:
            with suppress(VolumeError, OSError):  # `tidy` tries again
                delete_snapshot(top, name)
            raise
        finally:
            self._unfinished.discard(top / name)

    def _import_initial_data(self, volume: Volume) -> str:
        """Create a new volume's data from what the directory at its path has, and return a description of that data."""
        live = self._get_mount_point(volume) / "live"
        copy_into_subvolume(Path(volume.path), live)
        return "new" if not any(live.iterdir()) else f"the existing contents of {volume.path}"
