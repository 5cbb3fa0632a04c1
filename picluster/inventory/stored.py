"""The inventory as nodes store it. It is read into values, changed as values, and written by `write_toml`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from copy import deepcopy
from dataclasses import field, replace
from functools import lru_cache
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError
from picluster.inventory.loader import APP_FILES, FORMAT_LINE, load
from picluster.inventory.migrations import format_app_comments, parse_app_comments
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import write_toml

SOURCE = "the inventory of the Pis"
Table = Mapping[str, Any]


@frozen_dataclass
class StoredInventory:
    """The tables of an inventory, or of a part of one."""

    tables: Table
    app_files: Mapping[str, Table] = field(default_factory=dict)
    """The sections of `APP_FILES`."""
    is_typed: bool = field(default=False, compare=False)
    """Whether it was read in format 2. Otherwise it keeps format 1 until it gets a typed service."""

    @classmethod
    @lru_cache(maxsize=4)
    def read(cls, text: str) -> StoredInventory:
        """Parse the text of an inventory as nodes store it. Raises InventoryError. Callers share the tables, and must not
        change them."""
        text = normalize_toml_text(text)
        tables = parse_toml(text, SOURCE)
        app_files = parse_app_comments(text) | tables.pop(APP_FILES, {})
        return cls(tables, app_files, text.startswith(FORMAT_LINE))

    def to_text(self) -> str:
        if self.is_typed or any("container" in keys for keys in self.services.values()):
            return FORMAT_LINE + write_toml({**self.tables, **({APP_FILES: self.app_files} if self.app_files else {})})
        return write_toml(self.tables) + format_app_comments(self.app_files)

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
        app_files = {app: files for app, files in source.app_files.items() if app in apps}
        return replace(self, app_files={**self.app_files, **app_files})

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
def read_app_files(text: str) -> Mapping[str, Table]:
    """Return the sections of `APP_FILES` in a node's inventory; none if that is damaged."""
    try:
        return StoredInventory.read(text).app_files
    except InventoryError:
        return {}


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
