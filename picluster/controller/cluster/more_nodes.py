"""Lets apps run on a Pi that their `nodes` do not list yet, for `move`. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable

from picluster.controller.edits.holdings import runners
from picluster.core.balance import PlannedMove
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.services import RunMode, Service
from picluster.inventory.apps import apps_of
from picluster.inventory.toml.editor import TomlEditor, format_toml_value
from picluster.inventory.toml.positions import KeyPath


def list_further_nodes(inventory: Inventory, address: str) -> list[str]:
    """Return the members that lack nothing but a place in the `nodes` of the address's apps and volumes.

    There are none if the owner has chosen their Pis for a reason: a device, a share, a disk, a mirror, unreplicated data,
    priorities, or a single node.
    """
    floating = inventory.configuration.find_address(address)
    services = _list_services(inventory, address)
    if floating is None or not services or any(_is_tied(inventory, service) for service in services):
        return []
    if len({floating.priority_of(name) for name in floating.candidate_names}) > 1:
        return []
    possible = inventory.node_names if address in apps_of(inventory) else floating.candidate_names
    members = (node.name for node in inventory.nodes if node.role is Role.MEMBER and node.name in possible)
    return [name for name in members if not may_run_on(inventory, address, name)]


def may_run_on(inventory: Inventory, address: str, node: str) -> bool:
    return all(node in runners(inventory, service) for service in _list_services(inventory, address))


def list_node_keys(inventory: Inventory, address: str) -> dict[KeyPath, tuple[str, ...]]:
    """Return the keys of the inventory that decide where the address's services run, each with its present nodes."""
    apps = apps_of(inventory)
    keys: dict[KeyPath, tuple[str, ...]] = {}
    services = _list_services(inventory, address)
    for service in (service for service in services if service.app in apps):
        own = next((volume.nodes for volume in service.volumes if volume.name == apps[service.app].volume), ())
        if own or ("apps", service.app, "nodes") not in keys:
            keys["apps", service.app, "nodes"] = own or runners(inventory, service)
    of_apps = {name for app in apps.values() for kind, name in app.other_sections if kind == "volumes"}
    volumes = (volume for service in services for volume in service.volumes if volume.name not in of_apps)
    return keys | {("volumes", volume.name, "nodes"): volume.nodes for volume in volumes}


def add_targets(text: str, inventory: Inventory, moves: Iterable[PlannedMove]) -> str:
    """Return the inventory's text with each move's target appended to the `nodes` that its apps need."""
    editor = TomlEditor(text)
    for move in moves:
        for key, nodes in list_node_keys(inventory, move.address).items():
            if not any(statement.path == key for statement in editor.statements):
                editor.set(key, json.dumps(nodes))
            if move.target not in nodes:
                editor.add_item(key, format_toml_value(move.target))
    return editor.text


def list_sections(inventory: Inventory, address: str) -> set[KeyPath]:
    """Return the sections of the nodes' inventory that `add_targets` may change for this address."""
    volumes = (volume for service in _list_services(inventory, address) for volume in service.volumes)
    return {("addresses", address), *(("volumes", volume.name) for volume in volumes)}


def _list_services(inventory: Inventory, address: str) -> list[Service]:
    return [service for service in inventory.services if service.address == address and service.run is RunMode.ONCE]


def _is_tied(inventory: Inventory, service: Service) -> bool:
    needs_node = service.devices or (service.container and service.container.shares)
    has_fixed_data = any(not volume.is_copied or volume.mirrored or volume.disks for volume in service.volumes)
    return bool(needs_node) or has_fixed_data or len(runners(inventory, service)) < 2
