"""Remembers which notes on Compose files the owner has seen, so that `up` shows each new one once.

The record is in the user's cache. Without it, the notes are only shown again.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.core.portable.atomic import write_atomically
from picluster.core.system.user_cache import locate_cache
from picluster.errors import Mistake
from picluster.inventory.apps import apps_of


def list_new_notes(path: Path, inventory: Inventory) -> list[Mistake]:
    """Return the differences from Docker that no earlier `add` or `up` has shown for the inventory at `path`."""
    shown = _read_record(path)
    apps = apps_of(inventory).values()
    return [note for app in apps for note in app.changed if _digest_note(note) not in shown.get(app.name, ())]


def record_shown_notes(path: Path, inventory: Inventory, names: Collection[str] | None = None) -> None:
    """Record the present notes of these apps, or of all. A note that has gone is new again when it returns."""
    before = _read_record(path)
    record = {
        name: list(map(_digest_note, app.changed)) if names is None or name in names else before.get(name, [])
        for name, app in apps_of(inventory).items()
    }
    record = {name: digests for name, digests in record.items() if digests}
    if record != before:
        with suppress(OSError, RuntimeError):
            _locate_record(path).parent.mkdir(parents=True, exist_ok=True)
            write_atomically(_locate_record(path), json.dumps(record).encode(), 0o600)


def _digest_note(note: Mistake) -> str:
    """A note that has only moved to another line is not new."""
    return hashlib.sha256(json.dumps([note.key, note.wrong]).encode()).hexdigest()[:16]


def _read_record(path: Path) -> dict[str, list[str]]:
    with suppress(OSError, ValueError, TypeError, RuntimeError):
        return {name: list(digests) for name, digests in dict(json.loads(_locate_record(path).read_bytes())).items()}
    return {}


def _locate_record(path: Path) -> Path:
    return locate_cache("notes") / f"{hashlib.sha256(os.fsencode(path.resolve())).hexdigest()[:16]}.json"
