"""Finds the files and secrets that an app needs and this machine lacks."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from picluster.inventory.apps import AppSource
from picluster.provision.secrets import locate_secrets

APPLIED = "applied.json"
"""The secret in which the controller notes what it has applied (`picluster.controller.edits.outdated_copies`)."""


def list_missing_files(app: AppSource, source: str) -> tuple[str, ...]:
    """Return their paths from the folder of the inventory, which is at `source`."""
    folder, secrets = Path(source).parent, locate_secrets(Path(source))
    places = {path: folder / path for spec in app.specs for _, path in spec.files if path not in app.files}
    names = (name for spec in app.specs for _, name in spec.secrets if name not in app.secrets)
    places |= {f"{secrets.name}/{name}": secrets / name for name in names}
    return tuple(name for name, place in places.items() if not _may_exist(place))


def was_deployed(app: AppSource, source: str) -> bool:
    """Tell whether the secrets of the inventory at `source` show that the Pis have the app."""
    with suppress(OSError, ValueError, TypeError, KeyError):
        digests = json.loads((locate_secrets(Path(source)) / APPLIED).read_bytes())["digests"]
        return any(f"[services.{spec.name}]\t" in digests for spec in app.specs)
    return False


def _may_exist(path: Path) -> bool:
    try:
        return path.exists()
    except OSError:  # `up` says why it cannot be read
        return True
