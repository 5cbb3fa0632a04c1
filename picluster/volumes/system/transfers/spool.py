"""Stores small snapshots in a volume's spool, whose format is in `picluster.volumes.remote.copies`.

Applying a stream writes about 400 kB to the card, however little has changed. A record writes one block. Each record is the
whole difference to the base, so records grow, and at some point applying is cheaper again.
"""

from __future__ import annotations

import errno
import os
import time
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from picluster.core.portable.atomic import sync_directory
from picluster.errors import VolumeError
from picluster.volumes.remote import copies
from picluster.volumes.rules.send_streams import count_freed_bytes
from picluster.volumes.rules.snapshots import is_before, next_snapshot_name, turn_of
from picluster.volumes.system.btrfs_kernel import sync_file_system

APPLYING_BYTES = 400_000
LONGEST_STREAM_BYTES = 2_000_000
LARGEST_FILE_BYTES = 4 << 20
MOST_RECORDS = 360
MOST_FREED_BYTES = 4_000_000
"""The base keeps deleted files, on all nodes. So a snapshot that deletes more is applied."""
STREAM_SHARE = 16
"""A stream is read and sent again in each round. So its record counts as this part of it, even if it compresses better."""
GROWTH_BYTES = 1 << 18
"""The file grows by so many zeros. Overwriting them needs no entry in the journal of the card's file system."""
RETRY_S = 30


@dataclass
class _PendingSnapshot:
    """The snapshot that this node has confirmed last, and the records that have led to it."""

    name: str
    base: str
    end: int
    records: int = 1
    spent_bytes: int = 0
    problem: str = ""
    """Why it could not be applied."""
    retry_s: float = 0.0


class Spool:
    """The spool of one volume. Other programs may apply it at any time. Methods raise VolumeError."""

    def __init__(self, top: Path) -> None:
        self._top = top
        self._file = copies.locate_spool(top)
        self._pending: _PendingSnapshot | None = None
        self._is_loaded = False
        self._has_ended = False

    def list_snapshots(self) -> tuple[list[str], str]:
        """Return the names of the applied snapshots, and that of the spooled one, which is empty if none is usable."""
        with self._translate_os_errors():
            applied, pending = self._read_state()
        is_usable = pending is not None and not pending.problem and pending.base == applied[-1]
        return applied, pending.name if pending is not None and is_usable else ""

    def is_damaged(self) -> bool:
        """Return whether a snapshot that this node has confirmed cannot be applied."""
        with self._translate_os_errors():
            applied, pending = self._read_state()
        return pending is not None and (bool(pending.problem) or pending.base != applied[-1])

    def store(self, name: str, base: str, pieces: Iterable[bytes]) -> Iterable[bytes] | None:
        """Append a snapshot's stream to the spool, and return None. If the caller had better apply the stream, return its
        pieces instead.

        That is so if the stream is long, frees much space or is cheaper to apply, if the spool is damaged, full or ended, or
        if the stream's parent `base` is not the newest applied snapshot.
        """
        remaining_pieces = iter(pieces)
        stream = b""
        for piece in remaining_pieces:
            stream += piece
            if len(stream) > LONGEST_STREAM_BYTES:
                return chain([stream], remaining_pieces)
        if (
            self.is_damaged()
            or count_freed_bytes(stream, lambda path: self._measure_file_in_base(base, path)) > MOST_FREED_BYTES
        ):
            return [stream]
        with self._translate_os_errors(), copies.lock_spool(self._top):
            return None if self._append_if_cheaper(name, base, stream) else [stream]

    def apply(self) -> None:
        """Make a subvolume of the spooled snapshot, if there is one.

        A failure is recorded in the file `unapplied`, and raises VolumeError. For the next `RETRY_S`, that error is raised
        without a new attempt.
        """
        with self._translate_os_errors():
            pending = self._read_state()[1]
        if pending is None:
            return
        if time.monotonic() >= pending.retry_s:
            try:
                copies.apply_spool(self._top, self._file)
                if self._read_state()[1] is not pending:
                    return
                pending.problem = "its record is damaged"
            except OSError as error:
                pending.problem = error.strerror or str(error)
            pending.retry_s = time.monotonic() + RETRY_S
            with (
                self._translate_os_errors(),
                copies.open_descriptor(self._top / "unapplied", os.O_WRONLY | os.O_CREAT) as note,
            ):
                os.ftruncate(note, os.write(note, pending.name.encode()))
                os.fsync(note)
        raise VolumeError(f"the snapshot {pending.name} in {self._file} cannot be used: {pending.problem}")

    def end(self) -> None:
        """Apply the spool, and store nothing more in it."""
        self._has_ended = True
        if self._top.is_mount():
            with self._translate_os_errors(), copies.lock_spool(self._top):
                pass  # a record that was being written is complete now
            self.apply()

    def discard(self) -> None:
        """Delete the spool file and the note of a failed attempt, without applying anything."""
        with self._translate_os_errors(), copies.lock_spool(self._top):
            if self._file.exists():
                self._file.unlink()
                sync_directory(self._file.parent)
            if (self._top / "unapplied").exists():
                (self._top / "unapplied").unlink()
                sync_file_system(self._top)
            self._pending = None

    def _read_state(self) -> tuple[list[str], _PendingSnapshot | None]:
        """Return the applied snapshots, and the confirmed one that is not among them, or None. Raises OSError."""
        if not self._is_loaded and self._top.is_mount():
            self._load()
        pending = self._pending
        applied = copies.list_applied(self._top)
        is_waiting = (
            pending is not None
            and copies.is_newest_data_received(self._top, applied)
            and is_before(applied[-1], pending.name)
        )
        return applied, pending if is_waiting else None

    def _load(self) -> None:
        """Read the pending snapshot from the card into memory, once."""
        with copies.lock_spool(self._top):
            applied = copies.list_applied(self._top)
            if not self._is_loaded and applied:
                self._pending = self._read_pending(applied[-1])
            self._is_loaded = True

    def _read_pending(self, base: str) -> _PendingSnapshot | None:
        """Return the snapshot that waits in the spool file on top of `base`, or None. If it is unreadable or has failed
        before, it has a `problem`."""
        if name := copies.read_unapplied(self._top):
            return _PendingSnapshot(name, base, end=0, problem="it has failed before")
        try:
            record = copies.read_spool(self._top, self._file)
        except OSError as error:  # it may hold a confirmed snapshot
            return _PendingSnapshot(next_snapshot_name([base], turn_of(base)), base, end=0, problem=str(error))
        if record is None:
            return None
        with copies.open_descriptor(self._file) as file:
            os.fsync(file)  # the process that wrote it may have ended before it could
        return _PendingSnapshot(record.name, base, record.end)

    def _append_if_cheaper(self, name: str, base: str, stream: bytes) -> bool:
        """Append a snapshot's stream to the spool if that is possible and cheaper than applying it, and return whether it
        was appended. Raises OSError.

        `base` is the stream's parent, and has to be the newest applied snapshot. After a success, `name` is the pending
        snapshot. A full card gives False.
        """
        applied, pending = self._read_state()
        pending = pending or _PendingSnapshot(base, base, end=0, records=0)
        if self._has_ended or applied[-1:] != [base] or not is_before(pending.name, name):
            return False
        record = copies.encode_record(self._top / base, name, time.time(), zlib.compress(stream, 1))
        cost_bytes = max(len(record), len(stream) // STREAM_SHARE)
        mean_round_bytes = (pending.spent_bytes + APPLYING_BYTES) / (pending.records + 1)
        end = pending.end + len(record)
        if cost_bytes > mean_round_bytes or pending.records >= MOST_RECORDS or end > LARGEST_FILE_BYTES:
            return False
        if not pending.records:
            sync_directory(self._top)  # the base has to be on the card before the record that made it is overwritten
        try:
            self._write_record(record, pending.end)
        except OSError as error:
            if error.errno == errno.ENOSPC:  # the volume has space of its own
                return False
            raise
        self._pending = _PendingSnapshot(name, base, end, pending.records + 1, pending.spent_bytes + cost_bytes)
        return True

    def _write_record(self, record: bytes, offset: int) -> None:
        """Write a record into the spool file at this offset, and sync it. Raises OSError."""
        with copies.open_descriptor(self._file, os.O_WRONLY | os.O_CREAT) as file:
            size_bytes = os.fstat(file).st_size
            if not size_bytes:
                sync_directory(self._file.parent)
            end = offset + len(record)
            content = record + bytes(-end % GROWTH_BYTES if end > size_bytes else 0)
            # Block by block, or the kernel would keep larger pages, and write all of one for each later record.
            for start in range(0, len(content), copies.BLOCK_BYTES):
                if os.pwrite(file, content[start : start + copies.BLOCK_BYTES], offset + start) < copies.BLOCK_BYTES:
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            os.fdatasync(file)

    def _measure_file_in_base(self, base: str, path: bytes) -> int:
        """Return the size of a file in the snapshot `base`, or 0 if it is not there."""
        try:
            return (self._top / base / os.fsdecode(path)).lstat().st_size
        except OSError:  # the stream has made this file
            return 0

    @contextmanager
    def _translate_os_errors(self) -> Iterator[None]:
        """Raise any OSError of this block as a VolumeError."""
        try:
            yield
        except OSError as error:
            raise VolumeError(f"{error.filename or self._file} cannot be used: {error.strerror}") from error
