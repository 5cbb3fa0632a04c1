"""Keeps a voter's records of volumes on its disk (`picluster.volumes.rules.record`)."""

from __future__ import annotations

import json
import os
import threading
from contextlib import suppress
from pathlib import Path

from picluster.core.model.file_format import newer_format
from picluster.core.system.files import force_names
from picluster.errors import VolumeError
from picluster.volumes.rules.record import Record

__all__ = ["RecordFile"]


class RecordFile:
    """One file for all volumes. A write is on the disk when the method returns."""

    def __init__(self, path: Path) -> None:
        """Raises OSError or ValueError where the file exists and cannot be read: it must not look like a new one. Raises
        VolumeError where a later version wrote it."""
        self._path = path
        self._lock = threading.Lock()
        self._records: dict[str, Record] = {}
        with suppress(FileNotFoundError):
            found = json.loads(path.read_text(encoding="utf-8"))
            if newer := newer_format(found):
                raise VolumeError(f"{path}: {newer}. Run picluster upgrade on your own machine")
            for name, (turn, count, writer, current) in found.items():
                self._records[name] = Record(turn, count, writer, tuple(current))

    def read(self, volume: str) -> Record:
        return self._records.get(volume, Record())

    def write(self, volume: str, record: Record) -> None:
        """Nothing changes where there is a newer one. Raises OSError, and then nothing has changed either."""
        with self._lock:
            if record <= self.read(volume):
                return
            changed = {**self._records, volume: record}
            beside = self._path.with_suffix(".new")
            with beside.open("w", encoding="utf-8") as file:
                json.dump({name: [one.turn, one.count, one.writer, one.current] for name, one in changed.items()}, file)
                file.flush()
                os.fsync(file.fileno())
            beside.replace(self._path)
            force_names(self._path.parent)
            self._records = changed
