"""A service that runs can add a note to its state, by a file. `RuntimeDirectory=` in its unit removes that when it stops."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.conditions.reasons import Code
from picluster.core.unit_steps import UnitStep, format_step

NOTE_BYTES = 2_000
"""So much of the file is read."""


def note_path(service: str) -> str:
    return f"/run/picluster-notes/{service}/note"


def start_note(service: str) -> str:
    """The name under which `start_check` notes a refusal, as `picluster.core.model.volume_notes.opening_text`."""
    return f"{service}.start"


def end_note(service: str) -> str:
    """The name under which the unit of an app's container notes that this has ended by itself: `INVOCATION_ID EXIT_CODE`."""
    return f"{service}.end"


def seed_note(service: str) -> str:
    """The name under which its start notes the owner's edits that are not used."""
    return f"{service}.seeds"


def ports_stamp(service: str) -> str:
    """Name the stamp that has a text while the service leaves its ports on this node to another program."""
    return f"{service}.ports-left"


def ports_stamp_path(service: str) -> str:
    return f"/var/lib/picluster/stamps/{ports_stamp(service)}"


def exit_code(note: str) -> int | None:
    """From an `end_note`."""
    code = note.strip().partition(" ")[2]
    return int(code) if code.removeprefix("-").isdecimal() else None


def start_check(service: str, markers: Iterable[str], code: Code, message: str, *, is_last: bool = True) -> str:
    """Return a command for a unit. While one of these files exists it fails, and tells the executor why, so that this counts
    as no crash. The last check of a unit removes that note."""
    return format_step(UnitStep.CHECK_MARKERS, service, code.value, message, "last" if is_last else "more", *markers)
