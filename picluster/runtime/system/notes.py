"""Tells the journal and the executor what happens. The shortest steps use this too, so it imports little."""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress

from picluster.core.model.volume_notes import format_opening_note
from picluster.core.portable.atomic import write_atomically
from picluster.runtime.places import NOTES


def say(text: str) -> None:
    """Write a line to the unit's journal. If that is gone, the step goes on."""
    with suppress(OSError):
        os.write(sys.stdout.fileno(), f"{text}\n".encode(errors="replace"))


def complain(text: str) -> None:
    with suppress(OSError):
        os.write(sys.stderr.fileno(), f"{text}\n".encode(errors="replace"))


def read_boot_clock_ns() -> int:
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def read_text(path: str) -> str:
    """Return a file's text, or an empty one if the file is missing. Raises OSError for other failures."""
    try:
        with open(path, encoding="utf-8", errors="surrogateescape") as file:
            return file.read()
    except (FileNotFoundError, NotADirectoryError):
        return ""


def write_text(path: str, text: str) -> None:
    """Replace a file in one step, and create its folder if that is missing."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    write_atomically(path, text.encode(errors="replace"), draft=f"{path}.{os.getpid()}")


def remove_file(path: str) -> None:
    with suppress(FileNotFoundError):
        os.unlink(path)


def note_path(name: str) -> str:
    """`picluster.core.model.service_notes` describes the notes."""
    return f"{NOTES}/{name}/note"


def note_refusal(service: str, code: str) -> None:
    """Note why a start was refused, so that the executor counts no crash."""
    write_text(note_path(f"{service}.start"), format_opening_note(read_boot_clock_ns(), code, refused=True))


def forget_refusal(service: str) -> None:
    remove_file(note_path(f"{service}.start"))
