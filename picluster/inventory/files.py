"""Reads an inventory from its file, in whatever encoding the user saved it."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import TypeVar

from picluster.core.model.inventory import MAX_INVENTORY_BYTES, Inventory
from picluster.core.model.text_encoding import Document, decode
from picluster.errors import InventoryError, Mistake
from picluster.inventory import load
from picluster.inventory.loader import LoadedInventory, forget_loads, load_for_nodes, load_or_reuse

Loaded = TypeVar("Loaded")
_WARN: ContextVar[Callable[[InventoryError], None] | None] = ContextVar("warn", default=None)


@contextmanager
def tolerating_mistakes(warn: Callable[[InventoryError], None]) -> Iterator[None]:
    """Within the block, skip the wrong lines of inventories and call `warn`. Use it only in verbs that install none."""
    token = _WARN.set(warn)
    try:
        yield
    finally:
        _WARN.reset(token)


def _load_file(path: Path, loader: Callable[[str, str], Loaded]) -> Loaded:
    """Pass the text of an inventory file to `loader`. If mistakes are tolerated, warn and retry without the wrong lines."""
    text = read_document(path).text
    try:
        return loader(text, str(path))
    except InventoryError as error:
        if (warn := _WARN.get()) is None:
            raise
        from picluster.inventory.salvage import salvage_inventory_text  # noqa: PLC0415  daemons do not need it

        valid_text = salvage_inventory_text(text, str(path))
        warn(error)
        return loader(valid_text, str(path))


def read_inventory(path: Path) -> Inventory:
    """Read an inventory from its file. Raises InventoryError, also if the file cannot be read."""
    return _load_file(path, load)


def read_for_nodes(path: Path) -> tuple[Inventory, bytes]:
    """Read an inventory file, and return the inventory and its text as nodes get it. Raises InventoryError."""
    return _load_file(path, load_for_nodes)


def read_with_warnings(path: Path) -> LoadedInventory:
    """Return the inventory, its warnings and its text for nodes, from one new reading of all its files. Raises
    InventoryError."""
    forget_loads()
    return _load_file(path, load_or_reuse)


def read_images_beside(inventory: str) -> dict[str, str]:
    """Return the content of the file NAME.images.json beside the inventory.

    The result is empty if that file is missing or damaged. Each verb that installs images refuses a damaged one.
    """
    with suppress(OSError, ValueError, AttributeError):
        images = json.loads(Path(inventory).with_suffix(".images.json").read_bytes())
        return {str(key): str(value) for key, value in images.items()}
    return {}


class InventoryFolder:
    """The files beside an inventory, for the verdicts of `picluster.inventory.survival`."""

    def __init__(self, inventory: Path) -> None:
        self._inventory = inventory
        self.images = read_images_beside(str(inventory))

    def read_text(self, name: str) -> str | None:
        try:
            return read_file(self._inventory.resolve().parent / name, "").text
        except InventoryError:
            return None


def read_document(path: Path) -> Document:
    """Return the text and encoding of an inventory file, for programs that edit or copy it. Raises InventoryError."""
    return read_file(path, "Specify the cluster's inventory; docs/reference/inventory.md shows how to write one")


def read_file(path: Path, fix: str) -> Document:
    """Read and decode a text file that a user saved. Raises InventoryError with the advice `fix` if it cannot be read,
    or is larger than an inventory may be."""
    try:
        with path.open("rb") as file:
            content = file.read(MAX_INVENTORY_BYTES + 1)
    except OSError as error:
        raise build_unreadable_error(path, error, fix) from error
    if len(content) > MAX_INVENTORY_BYTES:
        raise InventoryError([Mistake(str(path), None, "", f"is larger than {MAX_INVENTORY_BYTES >> 20} MiB", fix)])
    return decode(content, str(path))


def build_unreadable_error(path: Path, error: OSError, fix: str) -> InventoryError:
    return InventoryError([Mistake(str(path), None, "", f"cannot be read: {error.strerror or error}", fix)])
