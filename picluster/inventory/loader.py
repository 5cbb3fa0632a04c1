"""Turns the text of an inventory into its value, or into a list of all its mistakes.

A mistake does not end the reading: its default is used instead, so that the sections can still be checked against each
other. Only a text that is not valid TOML ends it early.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache, reduce
from operator import getitem
from typing import Any

from picluster import features
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.inventory import MAX_INVENTORY_BYTES, Configuration, Inventory
from picluster.core.private_values import Hider, replace_in_section
from picluster.errors import InventoryError, Mistake
from picluster.features import load_feature_parts
from picluster.inventory.addresses import check_old_addresses, check_unique_addresses, read_addresses
from picluster.inventory.apps import apps_of
from picluster.inventory.failover import read_timing
from picluster.inventory.keys import collect_inventory_keys
from picluster.inventory.network import read_network
from picluster.inventory.nodes import read_access, read_nodes
from picluster.inventory.quorum import read_quorum
from picluster.inventory.section import Expansion, Section
from picluster.inventory.system import read_system
from picluster.inventory.toml.positions import scan_statements
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import format_value, write_section
from picluster.inventory.value_reader import Findings, Table, check_name

HIGHEST_EPOCH = 2**32 - 1
LOGIN_SECTIONS = ("cluster", "network", "access", "nodes", "quorum")
FORMAT_LINE = "format = 2\n"
"""The first line of a node's inventory that has `APP_FILES`, or a service with the key `container`."""
APP_FILES = "app_files"
"""For each app, the path of its Compose file as `compose`, and its `OptionalFiles.present` as `files`."""
KEPT_TEXTS = 8
_KEPT: ContextVar[dict[tuple[str, str], LoadedInventory] | None] = ContextVar("kept", default=None)


def load(text: str, source: str) -> Inventory:
    """Parse and validate the text of an inventory, and return its value. `source` is the file's name for messages.

    The Compose files of `[apps]` are read from beside `source`. Raises InventoryError with every mistake of the text, in the
    order of their lines.
    """
    return load_or_reuse(text, source).inventory


def load_nodes(text: str, source: str) -> Inventory | None:
    """Load only what a login needs. Return None if that would not be quicker than `load`, since there is no app, or if an
    app is being migrated, which may take long before a node is needed. Raises InventoryError."""
    text = normalize_toml_text(text)
    content = parse_toml(text, source)
    apps = content.get("apps")
    if not isinstance(apps, dict) or any(isinstance(keys, dict) and "from" in keys for keys in apps.values()):
        return None
    sections: dict[str, object] = {key: content[key] for key in LOGIN_SECTIONS if key in content}
    return _read_sections(Table(Findings(source, text, collect_inventory_keys()), sections), ())


def load_for_nodes(text: str, source: str) -> tuple[Inventory, bytes]:
    """Return the inventory, and its text as nodes get it, with its apps expanded. Raises InventoryError like `load`.
    `source` is the inventory's path, which mistakes name and from which apps' files are found."""
    reading = load_or_reuse(text, source)
    return reading.inventory, reading.write_for_nodes()


def list_inventory_warnings(text: str, source: str) -> list[Mistake]:
    """Return a warning for each accepted setting that has no effect or cannot work. Raises InventoryError like `load`.
    `source` is the inventory's path, which mistakes name and from which apps' files are found."""
    return load_or_reuse(text, source).warnings


@frozen_dataclass
class LoadedInventory:
    """An inventory together with its warnings, and with what is needed to write its text for the nodes."""

    inventory: Inventory
    _text: str
    _findings: Findings
    _expansion: Expansion | None

    @property
    def warnings(self) -> list[Mistake]:
        return [*self._findings.warnings, *(self._expansion.warnings if self._expansion else ())]

    def write_for_nodes(self) -> bytes:
        """Return the inventory as nodes get it: the owner's text, with each app replaced by the sections that it stands
        for, and without the values of variables. Raises InventoryError if that is too large."""
        text = hide_variables(self._text, self._findings.source)
        apps = apps_of(self.inventory)
        if apps or _has_typed_services(text):
            files = {app.name: {"compose": app.compose, "files": app.optional_files.present} for app in apps.values()}
            sections = [*(app.node_sections for app in apps.values())]
            sections += (write_section((APP_FILES, name), keys) for name, keys in files.items())
            text = "\n".join([FORMAT_LINE + _remove_apps(normalize_toml_text(text), apps).strip("\n") + "\n", *sections])
        content = text.encode(errors="surrogateescape")
        if len(content) > MAX_INVENTORY_BYTES:
            problem = f"is larger than {MAX_INVENTORY_BYTES >> 20} MiB with the settings of its apps"
            fix = "Move long values from their Compose files into mounted files"
            raise InventoryError([Mistake(self._findings.source, None, "", problem, fix)])
        return content


@contextmanager
def reusing_loads() -> Iterator[None]:
    """Within the block, a recent text is not loaded again, which would convert all Compose files. Only the caller knows that
    none of them changes: after writing a file that apps depend on, it has to call `forget_loads`."""
    kept = _KEPT.get()
    token = _KEPT.set({} if kept is None else kept)
    try:
        yield
    finally:
        _KEPT.reset(token)


def forget_loads() -> None:
    if kept := _KEPT.get():
        kept.clear()


def load_or_reuse(text: str, source: str) -> LoadedInventory:
    if (kept := _KEPT.get()) is None:
        return load_with_details(text, source)
    kept[text, source] = reading = kept.pop((text, source), None) or load_with_details(text, source)
    if len(kept) > KEPT_TEXTS:
        del kept[next(iter(kept))]
    return reading


def load_with_details(text: str, source: str) -> LoadedInventory:
    """Load an inventory's text, and return it with its warnings and its form for nodes. Raises InventoryError. `source` is
    the inventory's path, which mistakes name and from which apps' files are found."""
    reading = _read_text(text, source)
    amended = text
    for part in load_feature_parts("inventory", Section):
        amended = part.amend(reading.inventory, amended, source) if part.amend else amended
    if amended == text:
        return reading
    try:
        return replace(reading, inventory=_read_text(amended, source).inventory, _text=amended)
    except InventoryError as error:  # the owner's file has other lines
        raise InventoryError([replace(mistake, line=None) for mistake in error.mistakes]) from None


def hide_variables(text: str, source: str) -> str:
    """Return the text of a valid inventory without the values of the variables in `[services]`, nor those of a
    container's `private_settings`. All else keeps its line."""
    normalized = normalize_toml_text(text)
    tables = parse_toml(normalized, source)
    hidden = {
        "services": {
            name: replace_in_section(keys, Hider(keys.get("container", {}).get("private_settings", ())))
            for name, keys in tables.get("services", {}).items()
        }
    }
    if hidden["services"] == tables.get("services", {}):
        return text
    for statement in reversed(scan_statements(normalized)):
        if statement.header is not None and statement.path[0] == "services":
            value = reduce(getitem, statement.path, hidden)
            if value != reduce(getitem, statement.path, tables):
                written = format_value(value, is_one_line=True) + "\n" * normalized.count(
                    "\n", statement.value, statement.end
                )
                normalized = normalized[: statement.value] + written + normalized[statement.end :]
    return normalized


def _read_text(text: str, source: str) -> LoadedInventory:
    if reading := _read_without_apps(text, source, features.FEATURES):
        return reading
    content = _parse_settings(text, source)
    [expand] = [part.expand for part in load_feature_parts("inventory", Section) if part.expand]
    expansion = expand(Table(Findings(source, normalize_toml_text(text), collect_inventory_keys()), content), content)
    findings = Findings(source, normalize_toml_text(text), collect_inventory_keys(), expansion.origins)
    _refuse_inline_tables(findings, normalize_toml_text(text), {path[0] for path in expansion.origins})
    return LoadedInventory(_read_sections(Table(findings, expansion.content), expansion.settings), text, findings, expansion)


@lru_cache(maxsize=4)
def _read_without_apps(text: str, source: str, _features: tuple[str, ...]) -> LoadedInventory | None:
    """Load an inventory that has no `[apps]`, and cache the result. Return None if the text has apps. `_features` only
    serves as a part of the cache's key.

    Such an inventory depends on no other file, and `up` gets the same text from each node.
    """
    content = _parse_settings(text, source)
    if "apps" in content:
        return None
    findings = Findings(source, normalize_toml_text(text), collect_inventory_keys())
    return LoadedInventory(_read_sections(Table(findings, content), ()), text, findings, None)


def _parse_settings(text: str, source: str) -> dict[str, Any]:
    return {kind: table for kind, table in parse_toml(normalize_toml_text(text), source).items() if kind != APP_FILES}


def _has_typed_services(text: str) -> bool:
    """`services import` may write the key `container`, and a copy of a node's inventory has it."""
    tables = parse_toml(normalize_toml_text(text), "") if "container" in text or APP_FILES in text else {}
    return APP_FILES in tables or any("container" in keys for keys in tables.get("services", {}).values())


def _refuse_inline_tables(findings: Findings, text: str, kinds: set[str]) -> None:
    """Record a mistake for each top-level table of these kinds that is written in braces.

    TOML lets no section add to such a table, so nodes could not read the sections of the apps.
    """
    for statement in scan_statements(text):
        kind, *names = statement.path
        if kind in kinds and not names and statement.header is not None:
            findings.add(statement.path, "apps cannot add to an inline table", f"Use sections such as [{kind}.NAME]")


def _remove_apps(text: str, names: Collection[str]) -> str:
    """Return the text with its format and all that is about these apps blanked out."""
    pieces = []
    position = 0
    for statement in scan_statements(text):
        if statement.path[0] in ("apps", "format") or statement.path[:2] in [(APP_FILES, name) for name in names]:
            pieces.append(text[position : statement.begin] + "\n" * text.count("\n", statement.begin, statement.end))
            position = statement.end
    return "".join(pieces) + text[position:]


def _read_sections(root: Table, apps: tuple[object, ...]) -> Inventory:
    """Build the inventory from all sections, and let the features complete it. Raises InventoryError with all mistakes."""
    name, epoch = _read_cluster(root.section("cluster"))
    network = read_network(root.section("network"))
    node_sections = root.named_sections("nodes", "pi1")
    address_sections = root.named_sections("addresses", "web")
    nodes = read_nodes(node_sections, network, read_access(root.section("access")), root)
    floating_addresses = read_addresses(address_sections, network, nodes)
    check_unique_addresses(
        {name: (node, node_sections[name]) for name, node in nodes.items()},
        {address.name: (address, address_sections[address.name]) for address in floating_addresses},
        network.gateway,
    )
    voters, tie_breaker = read_quorum(root.section("quorum"), nodes, network, epoch)
    timing = read_timing(root.section("failover"))
    configuration = Configuration(epoch, voters, floating_addresses, timing, tie_breaker)
    system = read_system(root.section("system"))
    settings = (*read_feature_settings(root), *apps)
    inventory = Inventory(name, tuple(nodes.values()), configuration, network.subnet, network.gateway, system, settings)
    for part in load_feature_parts("inventory", Section):
        inventory = part.complete(root, inventory) if part.complete else inventory
    check_old_addresses(address_sections, inventory)
    root.findings.raise_if_any()
    return inventory


def _read_cluster(section: Table) -> tuple[str, int]:
    """Return (name, epoch) from the section `[cluster]`."""
    name = section.read_string("name", '"home"', required=True)
    if name is not None:
        check_name(section.findings, (*section.path, "name"), name)
    return name or "", section.read_integer("epoch", 1, HIGHEST_EPOCH, 1)


def read_feature_settings(root: Table) -> tuple[object, ...]:
    """Return the cluster-wide settings of each feature that the inventory configures."""
    settings = (part.read(root) for part in load_feature_parts("inventory", Section) if part.read is not None)
    return tuple(setting for setting in settings if setting is not None)
