"""The inventory as nodes store it. It is read into values, changed as values, and written by `write_toml`."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from copy import deepcopy
from dataclasses import field, replace
from functools import lru_cache
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError
from picluster.inventory.apps import (
    format_compose_comment,
    format_files_comment,
    parse_compose_comments,
    parse_files_comments,
)
from picluster.inventory.loader import load
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import write_toml

SOURCE = "the inventory of the Pis"
Table = Mapping[str, Any]


@frozen_dataclass
class StoredInventory:
    """The tables of an inventory, or of a part of one. They keep the owner's keys, which earlier releases can read."""

    tables: Table
    compose_files: Mapping[str, str] = field(default_factory=dict)
    """The path of each app's Compose file."""
    app_files: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The files that each app was made from."""

    @classmethod
    def read(cls, text: str) -> StoredInventory:
        """Parse the text of an inventory as nodes store it. Raises InventoryError."""
        text = normalize_toml_text(text)
        return cls(parse_toml(text, SOURCE), parse_compose_comments(text), parse_files_comments(text))

    def to_text(self) -> str:
        """Return the TOML text that nodes store, with comments that name each app's files."""
        comments = [format_compose_comment(app, path) for app, path in self.compose_files.items()]
        comments += [format_files_comment(app, files) for app, files in self.app_files.items()]
        return write_toml(self.tables) + "".join(comments)

    @property
    def services(self) -> Mapping[str, Table]:
        """The keys of each section `[services.NAME]`, by name."""
        services: Mapping[str, Table] = self.tables.get("services", {})
        return services

    def with_services(self, services: Mapping[str, Table], without: Collection[str] = ()) -> StoredInventory:
        """Return a copy with these services added or replaced, and with those in `without` removed."""
        remaining_services = {name: keys for name, keys in self.services.items() if name not in without}
        return replace(self, tables={**self.tables, "services": {**remaining_services, **services}})

    def with_files_of(self, apps: Collection[str], source: StoredInventory) -> StoredInventory:
        """Return a copy that names those files for these apps that `source` names."""
        compose_files = {app: path for app, path in source.compose_files.items() if app in apps}
        app_files = {app: files for app, files in source.app_files.items() if app in apps}
        return replace(
            self, compose_files={**self.compose_files, **compose_files}, app_files={**self.app_files, **app_files}
        )

    def with_volume_copy(self, volume: str, address: str, node: str) -> StoredInventory:
        """Return an inventory with the node added to the volume's `nodes` and the address's `candidates`. A list that is
        missing is not created."""
        tables = deepcopy(self.tables)
        for kind, name, key in (("volumes", volume, "nodes"), ("addresses", address, "candidates")):
            nodes = tables.get(kind, {}).get(name, {}).get(key)
            if nodes is not None and node not in nodes:
                nodes.append(node)
        return replace(self, tables=tables)

    def extract_app(self, app: str) -> StoredInventory:
        """Return an inventory that has only the services of this app."""
        return StoredInventory({"services": {name: keys for name, keys in self.services.items() if keys.get("app") == app}})

    def with_app(self, app: str, source: StoredInventory) -> StoredInventory:
        """Return a copy in which the app's services are replaced by those that it has in `source`."""
        return self.with_services(source.extract_app(app).services, without=self.extract_app(app).services)


@lru_cache(maxsize=16)
def load_installed(text: str) -> Inventory:
    """Load a node's inventory, or raise InventoryError. Each text is parsed once, since most nodes have the same."""
    return load(text, SOURCE)


@lru_cache(maxsize=16)
def read_installed(text: str) -> Inventory | None:
    """Load a node's inventory. Returns None if it has none, or one that is not valid."""
    try:
        return load_installed(text) if text else None
    except InventoryError:
        return None
