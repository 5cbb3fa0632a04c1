"""Tells the executor that a start waits for its volume or was refused, so that it does not take this for a crash.

It imports almost nothing, since a takeover waits for the program that writes the note. A note that cannot be written stops
no start.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress

from picluster.core.model.volume_notes import NOTES_DIR, format_opening_note, opening_note_name
from picluster.core.portable.atomic import write_atomically


def note_request(volume: str, place: str = NOTES_DIR) -> None:
    """Write the note that a start waits for this volume. The note of an earlier attempt stays: the program has not run
    since.

    `place` is the folder of the notes. An OSError is ignored.
    """
    path = _build_note_path(volume, place)
    with suppress(OSError):
        if not os.path.exists(path):
            _write_note(path, format_opening_note(_now_ns()))


def note_answer(volume: str, refusal: str, place: str = NOTES_DIR) -> None:
    """Write into the note why the volume was refused, or delete the note if `refusal` is empty, since the volume is open.

    `place` is the folder of the notes. An OSError is ignored.
    """
    path = _build_note_path(volume, place)
    with suppress(OSError):
        if refusal:
            _write_note(path, format_opening_note(_now_ns(), refusal, refused=True))
        else:
            os.unlink(path)


def _build_note_path(volume: str, directory: str) -> str:
    return f"{directory}/{opening_note_name(volume)}.note"


def _now_ns() -> int:
    """Return the time since the boot."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def _write_note(path: str, text: str) -> None:
    write_atomically(path, text.encode(), draft=f"{path}.{os.getpid()}")
