"""Tells the runtime which layers to replace: those of a rehearsal's copies, and those that a takeover would fail on."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path

from picluster.core.system.durable import write_durably
from picluster.services.layers.places import BY_OWNER, FAILING_LAYERS, FRESH_REQUESTS


def request_fresh_layers(copies: Mapping[str, bool]) -> None:
    """Copies share their names with those of earlier rehearsals, so this also withdraws a request that was never used.

    The request is that of an owner, which a database does not hold back: the copy's layer is only a snapshot.
    """
    for name, is_fresh in copies.items():
        request = Path(FRESH_REQUESTS, name)
        request.unlink(missing_ok=True)
        if is_fresh:
            request.parent.mkdir(exist_ok=True)
            request.write_text(BY_OWNER, encoding="ascii")


def write_failing_layers(keys: Mapping[str, str], others: Collection[str], folder: Path = Path(FAILING_LAYERS)) -> None:
    """Note the keys of the layers that fail, by container. Of the earlier notes, only those for `others` stay."""
    for file in folder.glob("*"):
        if file.name not in (*keys, *others):
            file.unlink()
    for name, key in keys.items():
        folder.mkdir(exist_ok=True)
        write_durably(folder / name, key.encode(), 0o644)
