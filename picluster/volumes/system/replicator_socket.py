"""How other programs of a node ask its replicator, and read the notes that it leaves for them."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.core.portable.atomic import write_atomically
from picluster.core.system.small_files import read_small
from picluster.errors import VolumeError
from picluster.volumes.system.replicator_request import RUN_PLACE, send_request

RUN_DIR = Path(RUN_PLACE)
_WRITING = threading.Lock()


def ask_replicator(request: Mapping[str, str], run_dir: Path = RUN_DIR, answer_s: float = 3_600.0) -> dict[str, Any]:
    """Send one of `picluster.volumes.requests` to this node's replicator, and return its answer. Raises VolumeError if it
    refuses, or does not run.

    `run_dir` is the folder of the replicator's socket, and `answer_s` the longest wait for the answer.
    """
    return send_request(request, VolumeError, str(run_dir), answer_s)


def write_note(volume: str, text: str, run_dir: Path = RUN_DIR) -> None:
    """Replace a note file for the executor, if its text has changed. The note with a volume's name says why services cannot
    use this node's copy, and is empty if they can.

    The note is the file `VOLUME.note` in `run_dir`.
    """
    with _WRITING:
        if read_note(volume, run_dir) != text:
            write_atomically(run_dir / f"{volume}.note", text.encode())


def read_note(volume: str, run_dir: Path = RUN_DIR) -> str | None:
    """Return the text of one of the replicator's notes, or None if it was not written since the boot.

    The note is the file `VOLUME.note` in `run_dir`.
    """
    with suppress(OSError):
        return read_small(f"{run_dir}/{volume}.note").decode()
    return None


def read_notes_stamp(run_dir: Path = RUN_DIR) -> int:
    """Return when a note was last replaced or removed, or 0 if there has been none."""
    with suppress(OSError):
        return run_dir.stat().st_mtime_ns
    return 0
