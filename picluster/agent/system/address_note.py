"""Writes the note that `picluster.core.model.present_addresses` describes."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.core.model.present_addresses import NOTE_NAME, PresentAddresses
from picluster.core.model.services import RunMode
from picluster.core.portable.atomic import write_atomically


def write_address_note(run_dir: Path, inventory: Inventory) -> None:
    """If that fails, containers use the addresses in their units, and not those of an earlier note."""
    entries = {}
    for service in inventory.services:
        floating = inventory.configuration.find_address(service.address or "")
        if service.container and service.run is RunMode.ONCE and floating and floating.address.version == 4:
            fixed = [ports.at for ports in service.container.network.unmanaged_ports if ports.at]
            entries[service.name] = PresentAddresses(str(floating.address), service.container.door, fixed)
    with suppress(OSError):
        if entries:
            write_atomically(run_dir / NOTE_NAME, json.dumps(entries).encode(), 0o644)
            return
    with suppress(OSError):
        (run_dir / NOTE_NAME).unlink()
