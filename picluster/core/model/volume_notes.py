"""Names of the notes that the replicator keeps in /run for the executor and for `up`."""

from __future__ import annotations

__all__ = ["NOTES_DIR", "closing_note", "size_note"]

NOTES_DIR = "/run/picluster-volumes"


def closing_note(volume: str) -> str:
    """While the last changes of a closed volume are being sent: until when that is to be believed (CLOCK_BOOTTIME, ns)."""
    return f"{volume}.closing"


def size_note(volume: str) -> str:
    """The size of the volume's file in MB; empty if it has none."""
    return f"{volume}.size"
