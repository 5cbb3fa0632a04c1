"""The replicator's socket in /run, and the notes that it keeps there for the executor and for `up`."""

from __future__ import annotations

NOTES_DIR = "/run/picluster-volumes"
SOCKET = "replicator.sock"
STARTING_S = 20.0
"""How long a request waits for the replicator, since at boot a service may start before it."""
RESTARTING_S = 5.0
"""When a service ends, the replicator may be restarting, or have left with its last volume."""


def closing_note_name(volume: str) -> str:
    """Return the name of the note that exists while the last changes of a closed volume are being sent. The note has the
    time until which it is valid (CLOCK_BOOTTIME, ns)."""
    return f"{volume}.closing"


def confirmed_note_name(volume: str) -> str:
    """Return the name of the note in which a replicator that ends tells the next one how recent each replica is.

    Its text is `TURN NODE=NS NODE=NS`, with times of CLOCK_BOOTTIME.
    """
    return f"{volume}.confirmed"


def fault_note_name(volume: str) -> str:
    """Return the name of the note that says why this node's storage should not be used for the volume, although its copy may
    be current."""
    return f"{volume}.fault"


def kill_note_name(service: str) -> str:
    """Return the name of the note that the replicator writes before it kills a service. The note's text comes from
    `format_kill_note`."""
    return f"{service}.kill"


def format_kill_note(now_ns: int, *, is_taken: bool) -> str:
    """`is_taken` says that another node has taken the service's volume over. The time is that of CLOCK_BOOTTIME."""
    return f"{now_ns} {'taken' if is_taken else 'expired'}"


def parse_kill_note(text: str) -> tuple[int, bool] | None:
    """Return the arguments of `format_kill_note`, or None for any other text."""
    time_ns, _, cause = text.partition(" ")
    return (int(time_ns), cause == "taken") if time_ns.isdecimal() else None


def wear_note_name(volume: str) -> str:
    """Return the name of the note that lists the nodes whose cards have returned damaged data of the volume."""
    return f"{volume}.wear"


def opening_note_name(volume: str) -> str:
    """Return the name of the note that exists while a service waits for the volume, before its own program is started. The
    note's text comes from `format_opening_note`."""
    return f"{volume}.opening"


def format_opening_note(since_ns: int, cause: str = "", *, refused: bool = False) -> str:
    """Return the text of a note that says since when (CLOCK_BOOTTIME) and why a service's start waits, or was refused.

    The text is `since_ns`, the word "refused" if `refused` is set or else "waiting", and `cause`.
    """
    return f"{since_ns} {'refused' if refused else 'waiting'} {cause}"


def parse_opening_note(text: str) -> tuple[int, str, bool] | None:
    """Parse a note from `format_opening_note` into its time, its cause, and whether the start was refused. Return None for
    any other text."""
    since, kind, cause = (*text.split(" ", 2), "", "")[:3]
    return (int(since), cause, kind == "refused") if since.isdecimal() else None


def size_note_name(volume: str) -> str:
    """Return the name of the note with the size of the volume's file in MB. The note is empty if there is no such file."""
    return f"{volume}.size"
