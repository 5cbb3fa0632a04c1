"""The inventory for verbs that must not apply all of the owner's edits, such as `recover`, `node` and `up NAME`.

The owner's file may be an old copy, or have edits that nobody has seen in a plan. So these verbs take the nodes, the votes
and the logins from that file, and all that is about services from the Pis.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import field, replace

from picluster.controller.edits.holdings import Holdings, find_newest_values
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.private_values import Values
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.stored import StoredInventory, Table, read_installed
from picluster.inventory.toml.positions import KeyPath
from picluster.services.containers.private_values import collect_all_values, load_revealed, reveal_inventory
from picluster.services.migrations import spell_containers
from picluster.sites.settings import Sites

SERVICE_TABLES = ("addresses", "services", "volumes", "backup", "sites", "certificates")
"""The top-level tables of an inventory that are about services."""
WAITING_TABLES = (*SERVICE_TABLES, "old_addresses", "network", "failover", "system", "http", "nightly")
"""All but those about the nodes, their votes and their logins."""
WITH_EDITS_ADVICE = "Use the computer with the newest inventory, or add --with-edits to install this one"


@frozen_dataclass
class InstalledServices:
    """The services that the Pis run, if they differ from those in the owner's inventory."""

    text: str = ""
    """The inventory that the Pis run. If it is empty, the owner's file is used unchanged."""
    differences: tuple[str, ...] = ()
    """The sections in which the file differs, such as `services.notes`."""
    edited: frozenset[KeyPath] = frozenset()
    """Sections that come from the owner's file nevertheless."""
    tables: tuple[str, ...] = SERVICE_TABLES
    """The top-level tables that come from the Pis."""
    values: Mapping[str, Values] = field(default_factory=dict, repr=False)
    """What `text` hides, by service. As with other secrets, the owner's stand in for those that no Pi has told."""

    def merge_into(self, inventory: Inventory, content: bytes) -> tuple[Inventory, bytes]:
        """Return the owner's inventory with its services replaced by those that the Pis run, both parsed and as the text for
        the nodes. Raises PiclusterError.

        `content` is the owner's inventory as nodes would get it. The sections in `edited` stay the owner's. If this object
        has no text, both arguments are returned as they are.
        """
        if not self.text:
            return inventory, content
        on_nodes = StoredInventory.read(self.text)
        from_owner = StoredInventory.read(content.decode(errors="surrogateescape"))
        merged = replace(on_nodes, tables=self._merge_tables(from_owner.tables, on_nodes.tables))
        edited_apps = {
            keys.get("app", "") for name, keys in from_owner.services.items() if ("services", name) in self.edited
        }
        merged = merged.with_files_of(edited_apps, from_owner)
        own = collect_all_values(inventory.services)
        values = _add_values(own, {name: one for name, one in self.values.items() if ("services", name) not in self.edited})
        if merged == from_owner and reveal_inventory(merged, values) == reveal_inventory(merged, own):
            return inventory, content
        text = self.text if merged == on_nodes else merged.to_text()
        try:
            loaded = load_revealed(text, values)
        except InventoryError as error:
            fix = "Run picluster up without an app name" if self.edited else WITH_EDITS_ADVICE
            raise PiclusterError(f"the services on the Pis do not match this inventory:\n{error}\n{fix}") from error
        settings = (*loaded.settings, *apps_of(inventory).values())
        return replace(loaded, settings=settings), text.encode(errors="surrogateescape")

    def _merge_tables(self, from_owner: Table, on_nodes: Table) -> Table:
        """Return the owner's tables, with the sections about services taken from the nodes unless they are in `edited`."""
        tables = {kind: table for kind, table in from_owner.items() if kind not in self.tables}
        for kind in self.tables:
            edited = {name: keys for name, keys in from_owner.get(kind, {}).items() if (kind, name) in self.edited}
            entries = {**on_nodes.get(kind, {}), **edited}
            entries = {name: keys for name, keys in entries.items() if name in edited or (kind, name) not in self.edited}
            if entries or on_nodes.get(kind) == {}:
                tables[kind] = entries
        if addresses := tables.get("addresses"):
            removed = {*on_nodes.get("nodes", ())} - {*tables.get("nodes", ())}
            tables["addresses"] = {name: _drop_removed_nodes(keys, removed) for name, keys in addresses.items()}
        return tables

    def without_table(self, kind: str) -> InstalledServices:
        """Return a copy by which this top-level table comes from the owner's file."""
        differences = tuple(name for name in self.differences if name != kind)
        return replace(self, differences=differences, tables=tuple(name for name in self.tables if name != kind))

    def list_waiting_sections(self) -> list[str]:
        """Return the headings of the sections whose edits are not installed."""
        edited = {".".join(map(str, path)) for path in self.edited}
        return [f"[{name}]" for name in self.differences if name not in edited]

    @property
    def notices(self) -> tuple[str, ...]:
        """A line that tells the owner in which sections the file differs from what the Pis run; no line if it does not."""
        if not self.text:
            return ()
        headings = ", ".join(f"[{name}]" for name in self.differences)
        return (f"This inventory differs from the one on the Pis in {headings}. To apply it, run picluster up.",)


def _add_values(own: Mapping[str, Values], installed: Mapping[str, Values]) -> dict[str, Values]:
    return {name: {**own.get(name, {}), **installed.get(name, {})} for name in {**own, **installed}}


def _drop_removed_nodes(address: Table, removed: Collection[str]) -> Table:
    """Return the keys of an address without these nodes among its candidates and priorities."""
    keys = dict(address)
    if "candidates" in keys:
        keys["candidates"] = [name for name in keys["candidates"] if name not in removed]
    if "priorities" in keys:
        keys["priorities"] = {name: priority for name, priority in keys["priorities"].items() if name not in removed}
    return keys


def find_installed_services(
    nodes: Iterable[Holdings], content: bytes, tables: tuple[str, ...] = SERVICE_TABLES, inventory: Inventory | None = None
) -> InstalledServices:
    """Return the services of the node that got its inventory last, or an empty value if they equal the owner's or no node
    has an inventory. After an undone update, the version that still runs counts.

    `content` is the owner's inventory, as nodes would get it, and `inventory` has the values that it hides. Only the
    `tables` are compared.
    """
    nodes = list(nodes)
    newest = max(
        (holdings for holdings in nodes if holdings.inventory), key=lambda holdings: holdings.installed_s, default=None
    )
    if newest is None:
        return InstalledServices()
    running = _read_running_inventory(newest)
    own = collect_all_values(inventory.services if inventory else ())
    values = find_newest_values(nodes)
    from_owner = reveal_inventory(StoredInventory.read(content.decode(errors="replace")), own)
    on_nodes = reveal_inventory(StoredInventory.read(running), _add_values(own, values))
    owner_sections = _extract_service_sections(spell_containers(from_owner).tables, tables)
    node_sections = _extract_service_sections(spell_containers(on_nodes).tables, tables)
    differences = tuple(
        name for name in {**owner_sections, **node_sections} if owner_sections.get(name) != node_sections.get(name)
    )
    return InstalledServices(running, differences, tables=tables, values=values) if differences else InstalledServices()


def find_installed_services_except(
    names: Collection[str], nodes: Iterable[Holdings], inventory: Inventory, content: bytes
) -> InstalledServices:
    """Return the services that the Pis run, except that the named apps or services, with their addresses, volumes and sites,
    come from the owner's file. `picluster up NAME` installs this."""
    installed = find_installed_services(nodes, content, inventory=inventory)
    edited: set[KeyPath] = {("sites", "address")}
    for version in filter(None, (inventory, read_installed(installed.text))):
        named_services = [service for service in version.services if {service.app_name, service.name} & {*names}]
        edited |= {("services", service.name) for service in named_services} | {
            ("addresses", service.address or "") for service in named_services
        }
        edited |= {("volumes", volume.name) for service in named_services for volume in service.volumes}
        for sites in (sites for sites in version.settings if isinstance(sites, Sites)):
            host_names = {site.name for site in sites.sites if ("services", site.service) in edited}
            edited |= {("sites", site.key) for site in sites.sites if site.name in host_names}  # a path may be a guard
            edited.add(("addresses", sites.address))
    return replace(installed, edited=frozenset(edited))


def collect_undone_sections(nodes: Iterable[Holdings], services: Collection[str], text: str) -> dict[str, list[str]]:
    """Return what nodes store after the update of these services has failed: the section that each has in `text`, and the
    one that it still runs by. `nodes` are as they were before the update.

    `text` is the new inventory. A service is left out if one of its two sections is missing, or if they are equal.
    """
    if not services:
        return {}
    newest = max(
        (holdings for holdings in nodes if holdings.inventory), key=lambda holdings: holdings.installed_s, default=Holdings()
    )
    failed = StoredInventory.read(text).services
    running = StoredInventory.read(_read_running_inventory(newest)).services
    return {
        name: [StoredInventory({"services": {name: keys}}).to_text() for keys in (failed[name], running[name])]
        for name in services
        if name in failed and name in running and failed[name] != running[name]
    }


def _read_running_inventory(holdings: Holdings) -> str:
    """Return the text of the node's inventory, with each failed update replaced by the version that still runs."""
    installed = StoredInventory.read(holdings.text)
    running = installed
    for name, (failed, earlier) in holdings.undone.items():
        if spell_containers(StoredInventory.read(failed)).services.get(name) == spell_containers(installed).services.get(
            name
        ):
            running = running.with_services(StoredInventory.read(earlier).services)
    if running != installed and read_installed(running.to_text()):
        return running.to_text()
    return holdings.text and f"{holdings.text.rstrip()}\n"  # nodes tell it without the end of its last line


def _extract_service_sections(tables: Table, kinds: Iterable[str]) -> dict[str, object]:
    """Return the sections of these kinds by their headings."""
    sections: dict[str, object] = {}
    for kind in (kind for kind in kinds if kind in tables):
        if kind in SERVICE_TABLES[:3]:
            sections |= {f"{kind}.{name}": keys for name, keys in tables[kind].items()}
        else:
            sections[kind] = tables[kind]
    return sections
