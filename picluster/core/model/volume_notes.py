"""Names of the notes that the replicator keeps in /run for the executor and for `up`."""

from __future__ import annotations

NOTES_DIR = "/run/picluster-volumes"


def closing_note(volume: str) -> str:
    """While the last changes of a closed volume are being sent: until when that is to be believed (CLOCK_BOOTTIME, ns)."""
    return f"{volume}.closing"


def fault_note(volume: str) -> str:
    """Why the storage of this node should not be used for the volume, although its copy may be current."""
    return f"{volume}.fault"


def wear_note(volume: str) -> str:
    """A warning that names the nodes whose cards have returned damaged data of the volume."""
    return f"{volume}.wear"


def opening_note(volume: str) -> str:
    """From a service's request for the volume until it has got it, so while the service's own program has not been started.
    Its text is `opening_text`."""
    return f"{volume}.opening"


def opening_text(since_ns: int, cause: str = "", *, refused: bool = False) -> str:
    """`since_ns` is CLOCK_BOOTTIME; `cause` is why it waits, or was refused."""
    return f"{since_ns} {'refused' if refused else 'waiting'} {cause}"


def read_opening(text: str) -> tuple[int, str, bool] | None:
    """The arguments of `opening_text`; None for any other text."""
    since, kind, cause = (*text.split(" ", 2), "", "")[:3]
    return (int(since), cause, kind == "refused") if since.isdecimal() else None


def size_note(volume: str) -> str:
    """The size of the volume's file in MB; empty if it has none."""
    return f"{volume}.size"
