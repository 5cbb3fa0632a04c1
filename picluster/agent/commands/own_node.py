"""Lets `logs` and `exec` work on a node, which has the inventory but no keys for the other nodes."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.agent.install.agent import INVENTORY
from picluster.inventory.commands.inventory_option import ENVIRONMENT, inventories

NODE_INVENTORY = Path(INVENTORY)


def is_on_node(given: Path | None) -> bool:
    """Tell whether only this node's copy of the inventory is at hand. `given` is the value of `--inventory`."""
    if given is not None:
        return given.resolve() == NODE_INVENTORY
    has_another = bool(os.environ.get(ENVIRONMENT)) or any(path.resolve() != NODE_INVENTORY for path in inventories())
    return not has_another and os.access(NODE_INVENTORY, os.F_OK)
