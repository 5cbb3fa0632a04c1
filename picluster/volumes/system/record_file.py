"""Keeps a voter's records of volumes on its disk (`picluster.volumes.rules.record`).

A voter whose card is full must still vote, so a write needs no new block. There are two files of the same size, filled up
with blanks. The spare one is overwritten in place and synced, and then the two exchange their names in one step.
"""

from __future__ import annotations

import errno
import json
import os
import threading
from contextlib import suppress
from pathlib import Path

from picluster.core.model.file_format import describe_newer_format
from picluster.core.portable.atomic import sync_directory
from picluster.errors import VolumeError
from picluster.volumes.rules.record import Record, read_record
from picluster.volumes.system.reserved_files import exchange_names

ROOM_BYTES = 32_768
"""Reserved beyond the present records: enough for those of 200 more volumes."""


class RecordFile:
    """One file for all volumes. A write is on the disk when the method returns."""

    def __init__(self, path: Path) -> None:
        """Load the records, and reserve space for later writes.

        A file that the card has emptied or filled with zeros is begun anew, as on a new card. The spare one is no
        substitute, since an outdated record would count. Raises OSError or ValueError if the file cannot be read otherwise,
        and VolumeError if a later version wrote it.
        """
        self._path = path
        self._spare = path.with_suffix(".new")
        self._lock = threading.Lock()
        self._records: dict[str, Record] = {}
        self._waiting: list[tuple[str, Record]] = []
        """The volume and record of each write that has not returned."""
        with suppress(FileNotFoundError):
            if not path.read_bytes().strip(b"\0"):
                path.unlink()
            stored_records = json.loads(path.read_text(encoding="utf-8"))
            if format_problem := describe_newer_format(stored_records):
                raise VolumeError(f"{path}: {format_problem}. Run picluster upgrade on your own machine")
            self._records = {name: read_record(values) for name, values in stored_records.items()}
        with suppress(OSError):  # the card is full already, and each write tries again
            for _ in (path, self._spare):
                if not all(file.exists() and file.stat().st_size >= ROOM_BYTES for file in (path, self._spare)):
                    self._store(self._records)

    def read(self, volume: str) -> Record:
        """Return this voter's record of a volume, or an empty record if it has none."""
        return self._records.get(volume, Record())

    def write(self, volume: str, record: Record) -> None:
        """Store a volume's record durably, unless this voter has a newer one. Raises OSError, and then the record does not
        count as written.

        Writes that wait together are stored together, since each takes three syncs, and a takeover has one for each volume.
        """
        self._waiting.append((volume, record))
        with self._lock:
            try:
                if record > self.read(volume):
                    new_records = self._records.copy()
                    for name, waiting_record in self._waiting.copy():
                        new_records[name] = max(new_records.get(name, waiting_record), waiting_record)
                    self._store(new_records)
                    self._records = new_records
            finally:
                self._waiting.remove((volume, record))

    def _store(self, records: dict[str, Record]) -> None:
        """Write all records into the spare file, sync it, and swap it with the main file."""
        content = json.dumps({name: record.plain() for name, record in records.items()}).encode()
        sync_directory(self._path.parent)  # after an interrupted exchange, the spare may be the file that a power cut leaves
        with os.fdopen(os.open(self._spare, os.O_RDWR | os.O_CREAT, 0o644), "r+b") as spare:
            old_content = spare.read()
            spare.seek(0)
            spare.write(content.ljust(len(old_content.rstrip())))  # the blanks after it are not written again
            spare.flush()
            if len(old_content) < len(content) + ROOM_BYTES // 2:
                with suppress(OSError):  # this record fits, and the next write tries again
                    os.pwrite(spare.fileno(), b" " * ROOM_BYTES, spare.tell())
            os.fsync(spare.fileno())
        try:
            exchange_names(self._spare, self._path)
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.EINVAL):  # the first write, or a file system such as NFS
                raise
            self._spare.replace(self._path)
        sync_directory(self._path.parent)
