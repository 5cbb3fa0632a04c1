"""From the text of an inventory to its value, or to a list of all its mistakes.

A mistake does not end the reading: its default is used instead, so that the sections can still be checked against each
other. Only a text that is not valid TOML ends it early.
"""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import Configuration, Inventory
from picluster.errors import Mistake
from picluster.features import parts
from picluster.inventory.access import read_access
from picluster.inventory.addresses import check_unique_addresses, read_addresses
from picluster.inventory.failover import read_timing
from picluster.inventory.keys import all_keys
from picluster.inventory.network import read_network
from picluster.inventory.nodes import read_nodes
from picluster.inventory.quorum import read_quorum
from picluster.inventory.section import Expansion, Section
from picluster.inventory.system import read_system
from picluster.inventory.toml.syntax import parse, plain
from picluster.inventory.value_reader import Findings, Table, check_name

HIGHEST_EPOCH = 2**32 - 1


def load(text: str, source: str) -> Inventory:
    """The inventory that the text describes; `source` is the file's name for messages.

    The Compose files of `[apps]` are read from beside `source`. Raises InventoryError with every mistake of the text, in the
    order of their lines.
    """
    return _checked(text, source)[0]


def load_for_nodes(text: str, source: str) -> tuple[Inventory, bytes]:
    """The inventory, and its text as nodes get it: with the sections that its apps stand for. Raises like `load`."""
    inventory, _, expansion = _checked(text, source)
    return inventory, expansion.text.encode(errors="surrogateescape")


def warnings_of(text: str, source: str) -> list[Mistake]:
    """The settings that are accepted, but have no effect or cannot work. Raises InventoryError like `load`."""
    _, findings, expansion = _checked(text, source)
    return [*findings.warnings, *expansion.warnings]


def _checked(text: str, source: str) -> tuple[Inventory, Findings, Expansion]:
    expansion, text = Expansion(text), plain(text)
    content = parse(text, source)
    if "apps" in content:
        [expand] = [part.expand for part in parts("inventory", Section) if part.expand]
        expansion = expand(Table(Findings(source, text, all_keys()), content), content, text)
        content = parse(expansion.text, source)
    findings = Findings(source, text, all_keys(), expansion.origins)
    inventory = _read(Table(findings, content))
    findings.raise_if_any()
    return replace(inventory, settings=(*inventory.settings, *expansion.settings)), findings, expansion


def _read(root: Table) -> Inventory:
    name, epoch = _read_cluster(root.section("cluster"))
    network = read_network(root.section("network"))
    node_sections = root.named_sections("nodes", "pi1")
    address_sections = root.named_sections("addresses", "web")
    nodes = read_nodes(node_sections, network, read_access(root.section("access")), root)
    floating = read_addresses(address_sections, network, nodes)
    check_unique_addresses(
        {name: (node, node_sections[name]) for name, node in nodes.items()},
        {address.name: (address, address_sections[address.name]) for address in floating},
        network.gateway,
    )
    voters, tie_breaker = read_quorum(root.section("quorum"), nodes, network, epoch)
    timing = read_timing(root.section("failover"))
    configuration = Configuration(epoch, voters, floating, timing, tie_breaker)
    system = read_system(root.section("system"))
    named, settings = tuple(nodes.values()), settings_of(root)
    inventory = Inventory(name, named, configuration, network.subnet, network.gateway, system, settings)
    for part in parts("inventory", Section):
        inventory = part.complete(root, inventory) if part.complete else inventory
    return inventory


def _read_cluster(section: Table) -> tuple[str, int]:
    name = section.text("name", '"home"', required=True)
    if name is not None:
        check_name(section.findings, (*section.path, "name"), name)
    return name or "", section.whole("epoch", 1, HIGHEST_EPOCH, 1)


def settings_of(root: Table) -> tuple[object, ...]:
    """The values of features, read from the whole file."""
    found = (part.read(root) for part in parts("inventory", Section) if part.read is not None)
    return tuple(item for item in found if item is not None)
