"""Tells the executor what has become of a container's layer. The codes are those of `picluster.core.conditions.reasons`."""

from __future__ import annotations

import hashlib
import json
import os

from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.mounts.folders import read_link
from picluster.runtime.system.notes import note_path, remove_file, say, write_text
from picluster.runtime.system.programs import report_failure
from picluster.services.layers.places import (
    BY_CRASHES,
    BY_MOUNT,
    BY_REHEARSAL,
    BY_REPLICA,
    BY_SIZE,
    REASON,
    REPLACES,
)

CAUSES = {
    BY_CRASHES: "it kept exiting with them",
    BY_REHEARSAL: "a rehearsal did not start with them",
    BY_MOUNT: "they could not be mounted",
    BY_SIZE: "they did not fit into its volume",
    BY_REPLICA: "their newest copy was on a Pi that is down",
}
LONGEST_VALUE = 120


def note_running(name: str, layers: str, *more: tuple[str, ...]) -> None:
    """Write what holds while the container runs: which layer the current one has replaced, for as long as that exists."""
    reasons = list(more)
    if replaced := read_link(f"{layers}/{CURRENT}/{REPLACES}"):
        aside = os.path.join(layers, replaced)  # one on the card has an absolute path
        if os.path.isdir(f"{aside}/files"):
            cause = CAUSES.get(read_link(f"{aside}/{REASON}"), "they kept it from starting")
            reasons.append(("fresh-layer", cause, _identify_layer(name, os.path.basename(replaced))))
    _write_note(name, reasons)


def _identify_layer(name: str, layer: str) -> str:
    """Return the ID that `picluster.provision.remote.edits.kept_layers` gives to it."""
    return hashlib.sha256(f"{name}/{layer}".encode(errors="replace")).hexdigest()[:8]


def note_suspicion(name: str, obstacle: str) -> None:
    """Write why the container gets no fresh layer, although it does not run. Without an `obstacle`, remove that."""
    if obstacle:
        say(f"the files of {name} outside its mounts {obstacle}, so only picluster up --force-recreate sets them aside")
    printable = "".join(letter if letter.isprintable() else "?" for letter in obstacle[:LONGEST_VALUE])
    _write_note(f"{name}.layer", [("layer-suspected", printable)] if obstacle else [])


def _write_note(name: str, reasons: list[tuple[str, ...]]) -> None:
    with report_failure("the state of its layer cannot be noted"):
        if reasons:
            write_text(note_path(name), json.dumps(reasons))
        else:
            remove_file(note_path(name))
