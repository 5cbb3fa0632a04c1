"""What the name of data in a volume's folder `kept` says: whether it expires, or stays until the owner deletes it.

Only data that is known to be dispensable has a name that expires. Any other name stays, and so does the data that earlier
releases set aside without noting how much of it exists nowhere else.
"""

from __future__ import annotations

from picluster.core.only_copy_kinds import OnlyCopyKind

BEFORE_UPDATE = "before-"
"""Begins the name of the data from before an update. The app has continued from it, so only a rollback would need it."""
WITHIN_KEEP = "last-seconds-"
"""Begins the name of data whose own changes are no more than `keep` allows a takeover to cost."""
DAMAGED = "damaged-"
"""Begins the name of a damaged replica. It expires only if the data in use has continued from it."""
TRIAL = "update-"
ROLLED_BACK = "rolled-back-"
TEMPORARY = ("rehearsal", "first", "part")


def expires(name: str) -> bool:
    return name in TEMPORARY or name.startswith((BEFORE_UPDATE, WITHIN_KEEP))


def classify_only_copy(name: str) -> OnlyCopyKind | None:
    """Return why the data of this name exists nowhere else, or None if the owner need not look at it."""
    if expires(name) or name.startswith(DAMAGED):
        return None
    if name.startswith(TRIAL):
        return OnlyCopyKind.FAILED_UPDATE
    return OnlyCopyKind.ROLLED_BACK if name.startswith(ROLLED_BACK) else OnlyCopyKind.NOT_COPIED


def name_kept_snapshot(prefix: str, snapshot: str, identity: str) -> str:
    return f"{prefix}copy-{snapshot}-{identity}".rstrip("-")


def parse_kept_snapshot(name: str) -> tuple[str, str]:
    """Return the snapshot and the identity in a name from `name_kept_snapshot`."""
    parts = name.partition("copy-")[2].split("-", 2)
    return "-".join(parts[:2]), "".join(parts[2:])
