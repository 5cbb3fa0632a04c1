"""The words for data that was set aside."""

from __future__ import annotations

import posixpath

from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.amounts import format_duration
from picluster.volumes.kept_requests import KeptPiece
from picluster.volumes.rules.kept_names import DAMAGED, WITHIN_KEEP

KIND_DESCRIPTIONS = {
    "before-update": "from before an update",
    "failed-update": "written by a failed update",
    "rolled-back": "from before a rollback",
    "not-copied": "never copied to the other Pis",
    "before-edit": "from before an edit",
    "in-the-way": "data displaced by an edit",
    "replaced": "replaced by other data",
    "removed": "from a removed volume",
    "outside-volumes": "from outside a container's mounts",
    "before-restore": "from before a restore",
}
NAME_DESCRIPTIONS = {
    WITHIN_KEEP: "the last seconds before a failover (kept for a week)",
    DAMAGED: "a damaged replica",
}
"""The data of the kind `not-copied` that `ps` does not show."""


def describe_piece(piece: KeptPiece, now_s: float) -> str:
    """Return a phrase that says why this data was set aside, how long ago, and how large it is."""
    amount = "of unknown size" if piece.bytes is None else format_size(piece.bytes)
    name = posixpath.basename(piece.place)
    descriptions = (text for prefix, text in NAME_DESCRIPTIONS.items() if name.startswith(prefix))
    description = next(descriptions, "") if piece.kind == "not-copied" else ""
    age = format_duration(max(0.0, now_s - piece.time_s))
    return f"{description or KIND_DESCRIPTIONS[piece.kind]}, {age} ago, {amount}"
