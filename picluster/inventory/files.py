"""Reads an inventory from its file, in whatever encoding the user saved it."""

from __future__ import annotations

from pathlib import Path

from picluster.core.model.encoding import Document, decode
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, Mistake
from picluster.inventory import load
from picluster.inventory.loader import load_for_nodes

__all__ = ["read_document", "read_file", "read_for_nodes", "read_inventory", "unreadable"]


def read_inventory(path: Path) -> Inventory:
    """Reads an inventory from its file. Raises InventoryError, also where the file cannot be read."""
    return load(read_document(path).text, str(path))


def read_for_nodes(path: Path) -> tuple[Inventory, bytes]:
    """The inventory, and its text as nodes get it. Raises InventoryError."""
    return load_for_nodes(read_document(path).text, str(path))


def read_document(path: Path) -> Document:
    """The text of an inventory, for programs that edit or copy it. Raises InventoryError."""
    return read_file(path, "Name the inventory of the cluster; docs/reference/inventory.md shows how to write one")


def read_file(path: Path, mend: str) -> Document:
    """The text of a file that a user saved. Raises InventoryError with the advice `mend` if it cannot be read."""
    try:
        return decode(path.read_bytes(), str(path))
    except OSError as error:
        raise unreadable(path, error, mend) from error


def unreadable(path: Path, error: OSError, mend: str) -> InventoryError:
    return InventoryError([Mistake(str(path), None, "", f"cannot be read: {error.strerror or error}", mend)])
