"""The `[backup]` that an inventory gets with its first data, and the choice of the Pi for the repository."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from picluster.apps.recipes.commands.keep_choice import measure_free_bytes
from picluster.apps.recipes.question import list_member_names
from picluster.core.model.inventory import Inventory
from picluster.inventory.loader import load
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml

GIGABYTE = 1_000_000_000
LEAST_FREE_BYTES = 4 * GIGABYTE
"""A Pi with less is chosen only if no other has that much."""


def add_first_backup(path: Path, old_text: str, new_text: str) -> tuple[str, list[str]]:
    """Return the inventory's new text, with `[backup]` if it has gained data and lacks that section, and the line that says
    so."""
    if has_backup_section(new_text, path):
        return new_text, []
    inventory = load(new_text, str(path))
    old_names = {service.name for service in load(old_text, str(path)).services}
    if not any(service.volumes for service in inventory.services if service.name not in old_names):
        return new_text, []
    node = choose_backup_node(inventory, measure_free_bytes(inventory, path))
    return set_backup_node(new_text, node), [describe_backup_node(node)]


def has_backup_section(text: str, path: Path) -> bool:
    """A section with `to = ""` counts: the owner has declined."""
    return "backup" in parse_toml(normalize_toml_text(text), str(path))


def choose_backup_node(inventory: Inventory, free_bytes: Mapping[str, int]) -> str:
    """Return the member whose loss would take the least data along with the backups, among those that have room.

    `free_bytes` lacks the nodes that have not answered, which may not be set up yet. A witness may be a laptop, so it is
    never chosen.
    """
    volumes = {volume for service in inventory.services for volume in service.volumes}

    def measure_drawbacks(node: str) -> tuple[int, ...]:
        own = [volume for volume in volumes if node in volume.nodes]
        free = free_bytes.get(node, LEAST_FREE_BYTES)
        return (
            any(volume.nodes == (node,) for volume in own),
            free < LEAST_FREE_BYTES,
            len(own),
            sum(volume.nodes[0] == node for volume in own),
            -(free // GIGABYTE),
        )

    return min(reversed(list_member_names(inventory)), key=measure_drawbacks)


def set_backup_node(text: str, node: str) -> str:
    """Return the inventory's text with `[backup]` below its nodes. An empty `node` declines backups."""
    editor = TomlEditor(text)
    editor.set(("backup", "to"), f'"{node}"', below=("nodes",))
    return editor.text


def describe_backup_node(node: str) -> str:
    return f"Data is backed up to {node} every night. To change that, edit [backup] in the inventory."
