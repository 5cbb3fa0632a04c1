"""Tells the executor what has become of a container's layer. The codes are those of `picluster.core.conditions.reasons`."""

from __future__ import annotations

import hashlib
import json
import os

from picluster.runtime.layer_places import REASON, REPLACES
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.mounts.folders import read_link
from picluster.runtime.system.notes import complain, note_path, remove_file, write_text
from picluster.runtime.system.programs import report_failure

SUSPECTED = "layer-suspected"
NOT_KEPT = "layer-not-kept"
SKIPPED = "layer-skipped"
FIXES = {
    SUSPECTED: "the files of {} outside its mounts {}. To start without them, run picluster up --force-recreate",
    NOT_KEPT: 'the volume of {} {}. To reset its files outside its mounts at each start, set disposable = ["/"]',
}
CAUSES = {
    "crashes": "it kept exiting with them",
    "rehearsal": "a rehearsal did not start with them",
    "mount": "they could not be mounted",
    "size": "they did not fit into its volume",
    "replica": "their newest copy was on a Pi that is down",
}
"""Why 0.9.0 has replaced a layer, by the text of its link."""


def note_layer_state(name: str, layers: str, *, is_on_card: bool) -> None:
    """Tell that the layer is on the card, or name the one that 0.9.0 has replaced with it, for as long as that exists."""
    reason: tuple[str, ...] = (NOT_KEPT, "cannot hold them") if is_on_card else ()
    if replaced := read_link(f"{layers}/{CURRENT}/{REPLACES}"):
        aside = os.path.join(layers, replaced)  # one on the card has an absolute path
        if os.path.isdir(f"{aside}/files"):
            cause = CAUSES.get(read_link(f"{aside}/{REASON}"), "they kept it from starting")
            reason = ("fresh-layer", cause, _identify_layer(name, os.path.basename(replaced)))
    _write_note(name, reason)


def _identify_layer(name: str, layer: str) -> str:
    """Return the ID that `picluster.services.layers.remote.kept_layers` gives to it."""
    return hashlib.sha256(f"{name}/{layer}".encode(errors="replace")).hexdigest()[:8]


def note_fault(name: str, code: str, fault: str) -> None:
    """Write why the container cannot start with its layer."""
    complain(FIXES[code].format(name, fault))
    _write_note(f"{name}.layer", (code, fault))


def note_skipped_layer(name: str) -> None:
    complain(f"{name} starts without its files outside its mounts, since it has not started with them. They are kept")
    _write_note(name, (SKIPPED,))


def forget_fault(name: str) -> None:
    _write_note(f"{name}.layer", ())


def _write_note(name: str, reason: tuple[str, ...]) -> None:
    with report_failure("the state of its layer cannot be noted"):
        if reason:
            write_text(note_path(name), json.dumps([reason]))
        else:
            remove_file(note_path(name))
