"""How the copies and records count that 0.3.0 and earlier have stored.

They have no identity, no ancestors and no floor. A volume gets these at its next start, and a copy with its next snapshot.
"""

from __future__ import annotations

from collections.abc import Sequence


def was_opened_without_identity(turn: int, identity: str) -> bool:
    """Return whether such a record has to count as that of a volume with data. Only in the first turn can it tell a failed
    start from a successful one."""
    return turn > 1 and not identity


def continues_without_ancestors(ancestors: Sequence[str], name: str, parent: str) -> bool:
    """Return whether such a copy continues the snapshot `name`. Nothing but the parent of its difference can tell."""
    return not ancestors and name == parent


def choose_identity(recorded: str, local: str, of_peer: str) -> str:
    """Return the identity with which a volume goes on, or an empty string if it has none yet.

    A writer with 0.3.0 has erased it from the record, so the copies may have one that the record lacks.
    """
    return recorded or local or of_peer
