"""The inventory for verbs that change nodes and not services: `recover`, `node` for a new card, and `up NAME`.

The owner's file may be an old copy, or have edits that nobody has seen in a plan. So these verbs take the nodes, the votes
and the logins from that file, and all that is about services from the Pis.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from picluster.controller.edits.holdings import Holdings
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.stored import StoredInventory, Table, load_installed, read_installed
from picluster.inventory.toml.positions import KeyPath
from picluster.sites.settings import Sites

OF_SERVICES = ("addresses", "services", "volumes", "backup", "sites", "certificates")
WITH_EDITS = "Use the computer with the newest inventory, or add --with-edits to install this one"


@dataclass(frozen=True, slots=True)
class Installed:
    """What the Pis run."""

    text: str = ""
    """Empty: the owner's file counts."""
    differences: tuple[str, ...] = ()
    """The sections in which the file differs, such as `services.notes`."""
    edited: frozenset[KeyPath] = frozenset()
    """Sections that come from the owner's file nevertheless."""

    def merged(self, inventory: Inventory, content: bytes) -> tuple[Inventory, bytes]:
        """The owner's inventory, as nodes get it, with the services of the Pis. Raises PiclusterError."""
        if not self.text:
            return inventory, content
        theirs = StoredInventory.read(self.text)
        owners = StoredInventory.read(content.decode(errors="surrogateescape"))
        merged = replace(theirs, tables=self._merge_tables(owners.tables, theirs.tables))
        text = self.text if merged == theirs else merged.written()
        try:
            loaded = load_installed(text)
        except InventoryError as error:
            fix = "Run picluster up without a name" if self.edited else WITH_EDITS
            raise PiclusterError(f"the services of the Pis do not fit this inventory:\n{error}\n{fix}") from error
        settings = (*loaded.settings, *apps_of(inventory).values())
        return replace(loaded, settings=settings), text.encode(errors="surrogateescape")

    def _merge_tables(self, owners: Table, theirs: Table) -> Table:
        tables = {kind: table for kind, table in owners.items() if kind not in OF_SERVICES}
        for kind in OF_SERVICES:
            edited = {name: keys for name, keys in owners.get(kind, {}).items() if (kind, name) in self.edited}
            entries = {**theirs.get(kind, {}), **edited}
            entries = {name: keys for name, keys in entries.items() if name in edited or (kind, name) not in self.edited}
            if entries or theirs.get(kind) == {}:
                tables[kind] = entries
        return tables

    @property
    def told(self) -> tuple[str, ...]:
        listed = ", ".join(f"[{name}]" for name in self.differences)
        return (f"This inventory differs from what the Pis run, in {listed}. That is left to picluster up.",) * bool(
            self.text
        )


def installed_on(nodes: Iterable[Holdings], content: bytes) -> Installed:
    """From the node that got its inventory last. `content` is the owner's, as nodes would get it."""
    newest = max((has for has in nodes if has.inventory), key=lambda has: has.installed_s, default=None)
    if newest is None:
        return Installed()
    running = _running(newest)
    owners = _sections(StoredInventory.read(content.decode(errors="replace")).tables)
    theirs = _sections(StoredInventory.read(running).tables)
    differences = tuple(name for name in {**owners, **theirs} if owners.get(name) != theirs.get(name))
    return Installed(running, differences) if differences else Installed()


def installed_but(names: Collection[str], nodes: Iterable[Holdings], inventory: Inventory, content: bytes) -> Installed:
    """For `up NAME`: as `installed_on`, but these apps or services are the owner's, with their volumes and sites."""
    installed = installed_on(nodes, content)
    edited: set[KeyPath] = {("sites", "address")}
    for one in filter(None, (inventory, read_installed(installed.text))):
        own = [service for service in one.services if {service.app_name, service.name} & {*names}]
        edited |= {("services", service.name) for service in own} | {("addresses", service.address or "") for service in own}
        edited |= {("volumes", volume.name) for service in own for volume in service.volumes}
        for sites in (sites for sites in one.settings if isinstance(sites, Sites)):
            host_names = {site.name for site in sites.sites if ("services", site.service) in edited}
            edited |= {("sites", site.key) for site in sites.sites if site.name in host_names}  # a path may be a guard
            edited.add(("addresses", sites.address))
    return replace(installed, edited=frozenset(edited))


def undone_sections(nodes: Iterable[Holdings], services: Collection[str], text: str) -> dict[str, list[str]]:
    """Return what nodes store after the update of these services has failed: the section that each has in `text`, and the
    one that it still runs by. `nodes` are as they were before the update."""
    if not services:
        return {}
    newest = max((has for has in nodes if has.inventory), key=lambda has: has.installed_s, default=Holdings())
    failed = StoredInventory.read(text).services
    running = StoredInventory.read(_running(newest)).services
    return {
        name: [StoredInventory({"services": {name: keys}}).written() for keys in (failed[name], running[name])]
        for name in services
        if name in failed and name in running and failed[name] != running[name]
    }


def _running(has: Holdings) -> str:
    """Return the node's inventory with the versions that run, in the place of those that have failed."""
    installed = StoredInventory.read(has.text)
    running = installed
    for name, (failed, earlier) in has.undone.items():
        if StoredInventory.read(failed).services.get(name) == installed.services.get(name):
            running = running.with_services(StoredInventory.read(earlier).services)
    return running.written() if running != installed and read_installed(running.written()) else has.text


def _sections(tables: Table) -> dict[str, object]:
    """Return the sections about services by their headings."""
    sections: dict[str, object] = {}
    for kind in (kind for kind in OF_SERVICES if kind in tables):
        if kind in OF_SERVICES[:3]:
            sections |= {f"{kind}.{name}": keys for name, keys in tables[kind].items()}
        else:
            sections[kind] = tables[kind]
    return sections
