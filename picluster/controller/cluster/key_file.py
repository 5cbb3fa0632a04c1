"""The cluster's key file during a change of the key: its stage, and its next text.

    one key        old          accepted and used to seal
    add            old, new     both are accepted, the old one seals
    swap           new, old     both are accepted, the new one seals
    drop           new

Two keys do not show which one is new. So a comment in the file records the stage, and reaches the nodes with it.
`picluster.failover.wire.keys` has the file's format, and `commands/cluster_key.py` pushes it to all nodes.
"""

from __future__ import annotations

import enum

from picluster.errors import PiclusterError, ProvisionError
from picluster.failover.wire.keys import Keyring

STEPS = ("add", "swap", "drop")


class RotationStage(enum.Enum):
    """The stage of a key file; the value is the next step."""

    ONE = "add"
    ADDED = "swap"
    SWAPPED = "drop"


COMMENT_BY_STEP = {
    "add": "# The second key is the new one: it is accepted, and not used for sending yet.",
    "swap": "# The first key is the new one: it is used for sending, and the old one is still accepted.",
}
"""The comment in the key file, by the last step that was taken. Stored files have these lines: never change them."""
COMMENT_BY_STAGE = {RotationStage.ADDED: COMMENT_BY_STEP["add"], RotationStage.SWAPPED: COMMENT_BY_STEP["swap"]}


def read_rotation_stage(text: str, source: str = "key file") -> RotationStage:
    """Return how far the rotation of the key has come, from the text of the key file.

    Raises InventoryError if it is no key file, and ProvisionError if it does not show which of two keys is new.
    """
    if len(Keyring.parse(text, source).keys) == 1:
        return RotationStage.ONE
    for stage, comment in COMMENT_BY_STAGE.items():
        if comment in text.splitlines():
            return stage
    raise ProvisionError(
        f"{source} has two keys, but no comment says which is new. If it is the second, add this line above "
        f"them: {COMMENT_BY_STEP['add']}\nIf it is the first, add this line: {COMMENT_BY_STEP['swap']}"
    )


def apply_rotation_step(step: str, keyring: Keyring, source: str) -> str:
    """Return the text of the key file after a step: `add` appends a new random key, `swap` exchanges the two, and `drop`
    keeps the first. Raises PiclusterError, which names the file `source`, if the number of keys does not fit the step."""
    keys = [key.hex() for key in keyring.keys]
    if step == "add" and len(keys) > 1:
        raise PiclusterError(
            f"{source} already has two keys; continue with --rotate swap, or with --rotate drop if they are swapped"
        )
    if step != "add" and len(keys) == 1:
        raise PiclusterError(f"{source} has only one key; start with --rotate add")
    comment, new_key = Keyring.fresh().splitlines()
    next_keys = {"add": [*keys, new_key], "swap": keys[::-1], "drop": keys[:1]}[step]
    stage_comment = [COMMENT_BY_STEP[step]] if step in COMMENT_BY_STEP else []
    return "\n".join([comment, *stage_comment, *next_keys]) + "\n"
