"""Lets `logs` and `exec` work on a node, which has the inventory but no keys for the other nodes."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.inventory.commands.inventory_option import ENVIRONMENT, list_inventories
from picluster.provision.remote.places import INVENTORY

NODE_INVENTORY = Path(INVENTORY)


def is_on_node(inventory_path: Path | None) -> bool:
    """Return whether the command uses a node's installed inventory. `inventory_path` is the value of `--inventory`."""
    if inventory_path is not None:
        return inventory_path.resolve() == NODE_INVENTORY
    has_another = bool(os.environ.get(ENVIRONMENT)) or any(path.resolve() != NODE_INVENTORY for path in list_inventories())
    return not has_another and os.access(NODE_INVENTORY, os.F_OK)
