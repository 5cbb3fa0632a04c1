"""The lines of a plan for apps and services that no node has yet."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache

from picluster.agent.install.agent import INVENTORY
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.errors import InventoryError
from picluster.inventory.stored import StoredInventory
from picluster.provision.facts import Facts
from picluster.provision.versions import stamp_name

MOST_LINES = 3


def find_new_apps(inventory: Inventory, facts: Mapping[str, Facts]) -> dict[str, list[Service]]:
    """Return the apps that no node has yet, each with its containers.

    The result is empty if no node has answered, or if a node's inventory was too long to be sent. `facts` has, for each node
    that answered, what is installed there.
    """
    installed = [node_facts.files[INVENTORY].content for node_facts in facts.values() if INVENTORY in node_facts.files]
    if not facts or None in installed:  # too long to be sent
        return {}
    new_names = {service.name for service in inventory.services}.difference(
        *(_read_service_names(text or b"") for text in {*installed})
    )
    # The reverse proxy has no section in an inventory.
    versioned = {name for name in new_names for node_facts in facts.values() if node_facts.stamps.get(stamp_name(name))}
    new_names -= {service.name for service in inventory.services if service.answers_at and service.name in versioned}
    apps: dict[str, list[Service]] = {}
    for service in inventory.services:
        apps.setdefault(service.app_name, []).append(service)
    return {name: services for name, services in apps.items() if all(service.name in new_names for service in services)}


def describe_new_apps(inventory: Inventory, facts: Mapping[str, Facts], *, verbose: bool = False) -> Iterator[str]:
    """Yield a line for each app that no node has yet. Many share a line, unless `verbose` is set."""
    apps = find_new_apps(inventory, facts)
    for is_held, verb in () if verbose else ((True, "migrate"), (False, "start")):
        names = [name for name, services in apps.items() if services[0].is_held == is_held]
        if len(names) > MOST_LINES:
            yield f"{len(names)} apps {verb}: {', '.join(names)}"
            apps = {name: services for name, services in apps.items() if name not in names}
    for name, services in apps.items():
        floating = inventory.configuration.find_address(services[0].address or "")
        data_nodes = list(dict.fromkeys(node for service in services for volume in service.volumes for node in volume.nodes))
        count = f" with {len(services)} containers" if len(services) > 1 else ""
        place = f" at {floating.address}" if floating else ""
        yield f"{name} {'migrates' if services[0].is_held else 'starts'}{count}{place}" + (
            f", and keeps its data on {join_with_and(data_nodes)}" if data_nodes else ""
        )


@lru_cache(maxsize=4)
def _read_service_names(text: bytes) -> frozenset[str]:
    """Return the names of the services in the text of a stored inventory; none if it is invalid."""
    with suppress(InventoryError):
        return frozenset(StoredInventory.read(text.decode(errors="replace")).services)
    return frozenset()
