"""Searches the apps' files of settings beside the inventory for IP addresses."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.apps.links.tasks import OwnFile, find_addresses
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import apps_of, services_named

LARGEST_BYTES = 1 << 20


def read_own_files(inventory_path: Path, inventory: Inventory) -> list[OwnFile]:
    """Return the Compose files, and those that containers only read."""
    found = []
    for name, app in apps_of(inventory).items():
        seeds = (seed for service in services_named(inventory, name) for seed in service.seeds if seed.read_only)
        roots = [*map(Path, app.sources), *(inventory_path.parent / seed.source for seed in seeds)]
        files = (file.absolute() for root in roots for file in (sorted(root.rglob("*")) if root.is_dir() else [root]))
        for file in dict.fromkeys(files):
            with suppress(OSError, ValueError), file.open("rb") as stream:
                addresses = find_addresses(stream.read(LARGEST_BYTES).decode(errors="replace"))
                found.append(OwnFile(name, os.path.relpath(file), addresses))
    return found
