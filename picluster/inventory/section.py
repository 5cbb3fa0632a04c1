"""The part of the inventory that belongs to a feature: its keys, and the functions that read them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import Mistake
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import Schema, Table


@frozen_dataclass
class Expansion:
    """An inventory whose apps were replaced by the sections that they stand for."""

    content: Mapping[str, Any]
    """The section of an app's service has only the keys that the owner has added. The rest is typed, in `settings`."""
    origins: Mapping[KeyPath, KeyPath] = field(default_factory=dict)
    """The key in the user's file from which each generated section, and some of its keys, came."""
    settings: tuple[object, ...] = ()
    warnings: tuple[Mistake, ...] = ()


@frozen_dataclass
class Section:
    """What a feature adds to the inventory: its keys, and the functions that read and export them."""

    keys: Schema
    """The feature's keys by section, as in `picluster.inventory.keys`. An existing section gets more keys."""
    kind: type[object] | None = None
    """The value's type, by which `Inventory.setting` and `Node.setting` find it; None if `Inventory` has a field."""
    exported: str = ""
    """The value's name in the JSON of `picluster check --json`."""
    read: Callable[[Table], object | None] | None = None
    """Reads the cluster's value from the whole file; returns None where the feature is not configured."""
    read_node: Callable[[Table], object | None] | None = None
    """Reads a node's value from its section `[nodes.NAME]`."""
    complete: Callable[[Table, Inventory], Inventory] | None = None
    """Completes the inventory. It replaces `read` if a value depends on the rest of the inventory, or adds services."""
    amend_export: Callable[[Inventory, dict[str, Any]], None] | None = None
    """Changes the JSON of the whole inventory, where its public form differs from the fields of the feature's values."""
    expand: Callable[[Table, Mapping[str, Any]], Expansion] | None = None
    """Replaces `[apps]`, before anything is read. It gets the whole file as a table, and parsed."""
    amend: Callable[[Inventory, str, str], str] | None = None
    """Gets the valid inventory, its text and its path, and returns the text with what the files beside it add."""
