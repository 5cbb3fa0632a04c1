"""Exports an inventory as JSON for other programs, with all defaults."""

from __future__ import annotations

import json
from typing import Any, cast

from picluster.core.frozen import replace
from picluster.core.model.inventory import AUTO, FORMER_INTERFACE, Inventory
from picluster.core.model.serialization import to_plain
from picluster.features import load_feature_parts
from picluster.inventory.section import Section


def export_inventory_json(inventory: Inventory) -> str:
    """Return the inventory as JSON text, with all defaults filled in.

    `interface` of an address is always a name. If each node finds its own interface, `finds_interface` is true, and the name
    is `FORMER_INTERFACE`. A service's `volumes` are those that it mounts.
    """
    document = cast("Any", to_plain(replace(inventory, settings=())))
    del document["settings"]
    for part in load_feature_parts("inventory", Section):
        if part.kind is not None and (part.read is not None or part.complete is not None):
            document[part.exported] = to_plain(inventory.setting(part.kind))
        if part.amend_export is not None:
            part.amend_export(inventory, document)
    for node, section in zip(inventory.nodes, document["nodes"], strict=True):
        section.pop("settings")
        for part in load_feature_parts("inventory", Section):
            if part.kind is not None and part.read_node is not None:
                section[part.exported] = to_plain(node.setting(part.kind))
    for service, section in zip(inventory.services, document["services"], strict=True):
        section["volumes"] = to_plain(service.mounted_volumes)
    for floating in document["configuration"]["addresses"]:
        floating["finds_interface"] = floating["interface"] == AUTO
        if floating["finds_interface"]:
            floating["interface"] = FORMER_INTERFACE
    return json.dumps(document, indent=2)
