"""The edits of the inventory by which an old address begins and ends to float."""

from __future__ import annotations

import json
from collections.abc import Iterable

from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.inventory.toml.editor import TomlEditor

NAME = "house"


def add_floating(text: str, inventory: Inventory, address: str, node: Node | None, *, leads_to_sites: bool) -> str:
    """`node` is the Pi that has the address now. Its `new_address` becomes its `address`."""
    editor = TomlEditor(text)
    name = f"{NAME}-{address.rpartition('.')[2]}" if inventory.configuration.find_address(NAME) else NAME
    editor.add_table(("addresses", name), {"address": address})
    if node is not None:
        editor.set(("addresses", name, "was"), json.dumps(node.name))
        editor.set(("nodes", node.name, "address"), json.dumps(str(node.new_address)))
        editor.remove_path(("nodes", node.name, "new_address"))
    return set_sites(editor.text, name, leads_to_sites=leads_to_sites)


def set_sites(text: str, name: str, *, leads_to_sites: bool) -> str:
    editor = TomlEditor(text)
    if leads_to_sites:
        editor.set(("addresses", name, "sites"), "true")
    else:
        editor.remove_path(("addresses", name, "sites"))
    return editor.text


def remove_floating(text: str, inventory: Inventory, floating: FloatingAddress) -> str:
    editor = TomlEditor(text)
    editor.remove_path(("addresses", floating.name))
    if inventory.node(floating.was):
        editor.set(("nodes", floating.was, "address"), json.dumps(str(floating.address)))
    return editor.text


def remove_old_address(text: str, apps: Iterable[str]) -> str:
    editor = TomlEditor(text)
    for app in apps:
        editor.remove_path(("apps", app, "old_address"))
        editor.remove_path(("apps", app, "old_ports"))
    return editor.text
