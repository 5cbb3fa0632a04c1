"""A service that runs can add a note to its state, by a file. `RuntimeDirectory=` in its unit removes that when it stops."""

from __future__ import annotations

import zlib
from collections.abc import Iterable

from picluster.core.conditions.reasons import Code
from picluster.core.unit_steps import UnitStep, format_step

NOTE_BYTES = 2_000
"""The most bytes that are read of a note."""
DAMAGE_NOTE = "card.damage"
"""The name of the note on what the card has lost or spoiled. A reason's second value is the one service it is about."""


def note_path(service: str) -> str:
    """Return the path of the file by which a running service adds a note to its state."""
    return f"/run/picluster-notes/{service}/note"


def start_note_name(service: str) -> str:
    """Return the name of the note that says why `format_start_check` has refused the service's start. Its format is that of
    `picluster.core.model.volume_notes.format_opening_note`."""
    return f"{service}.start"


def restore_marker_path(service: str) -> str:
    """Return the path of the file that exists while the service must not start on this node before a recovery ends."""
    return f"/var/lib/picluster/awaited/{service}"


def end_note_name(service: str) -> str:
    """Return the name of the note that a unit writes when its container has ended by itself: `INVOCATION_ID EXIT_CODE`."""
    return f"{service}.end"


def layer_note_name(service: str) -> str:
    """Return the name of the note that says why a container cannot start with its layer."""
    return f"{service}.layer"


def port_note_name(service: str) -> str:
    """Return the name of the note that names a taken port, after a start of the container that has failed."""
    return f"{service}.port"


def answer_mark_name(service: str, *, has_answered: bool = True) -> str:
    """Return the name of the file in the agent's run directory that exists once the container has passed a check of its
    health or its port, or of the one for a failed check. Each start removes both."""
    return f"answered.{service}" if has_answered else f"unanswered.{service}"


def seed_note_name(service: str) -> str:
    """Return the name of the note in which the service's start lists the owner's edits of seed files that are not used."""
    return f"{service}.seeds"


def silent_share_name(share: str) -> str:
    """Return the name of the file in the agent's run directory that exists while the share's server does not answer."""
    return f"silent-share.{zlib.crc32(share.encode()):08x}"


def ports_stamp_name(service: str) -> str:
    """Return the name of the stamp file that has a text while the service leaves its ports on this node to another
    program."""
    return f"{service}.ports-left"


def ports_stamp_path(service: str) -> str:
    """Return the path of the stamp file that has a text while the service leaves its ports to another program."""
    return f"/var/lib/picluster/stamps/{ports_stamp_name(service)}"


def parse_noted_exit_code(note: str) -> int | None:
    """Return the exit code in the note of an ended container (`INVOCATION_ID EXIT_CODE`), or None if it has none."""
    code = note.strip().partition(" ")[2]
    return int(code) if code.removeprefix("-").isdecimal() else None


def format_start_check(service: str, markers: Iterable[str], code: Code, message: str, *, is_last: bool = True) -> str:
    """Return a command for a unit that refuses the service's start while one of the marker files exists.

    The command notes the reason for the executor, so that this counts as no crash. The last check of a unit removes that
    note. `is_last` says that this is that check, and `markers` are the paths of the files.
    """
    return format_step(UnitStep.CHECK_MARKERS, service, code.value, message, "last" if is_last else "more", *markers)
