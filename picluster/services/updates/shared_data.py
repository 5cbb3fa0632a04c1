"""Finds whose data an undo leaves as it is, and whose it takes back, if apps keep data in each other."""

from __future__ import annotations

import re

from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.groups import ServiceGroup
from picluster.services.links.calls import list_called_apps
from picluster.services.links.peers import find_held_address, find_network_owner, list_peers


def list_outside_data(inventory: Inventory, group: ServiceGroup) -> list[str]:
    """Return the names of the other apps and of the network shares in which the group may have changed data."""
    members = {service.app_name for service in group.services}
    apps_with_data = {service.app_name for service in inventory.services if service.mounted_volumes}
    used_apps = {app for service in group.services for app in _find_used_apps(inventory, service)}
    shares = {share for service in group.services for share in _list_written_shares(service)}
    return [*sorted(used_apps & apps_with_data - members), *sorted(shares)]


def list_data_users(inventory: Inventory, group: ServiceGroup) -> list[str]:
    """Return the names of the other apps that may keep data in the group, as in a shared database."""
    members = {service.app_name for service in group.services if service.mounted_volumes}
    users = {service.app_name for service in inventory.services if members & _find_used_apps(inventory, service)}
    return sorted(users - members)


def _find_used_apps(inventory: Inventory, service: Service) -> set[str]:
    """Return the apps that the service may use: those that it waits for, calls, or names by their address.

    A container without clients in a shared network counts even if no setting names it, since many apps keep the name of
    their database among their data.
    """
    used_apps = {other.app_name for other in inventory.services if other.name in service.after}
    if service.container is None:
        return used_apps
    peers = (peer.service for peer in list_peers(inventory, find_network_owner(inventory, service)))
    used_apps.update(peer.app_name for peer in peers if not peer.is_used_by_clients)
    used_apps.update(list_called_apps(inventory, service.app))
    settings = " ".join((*dict(service.container.environment).values(), *service.container.command))
    addresses = set(re.findall(r"\d+(?:\.\d+){3}", settings))
    used_apps.update(other.app_name for other in inventory.services if find_held_address(inventory, other) in addresses)
    return used_apps


def _list_written_shares(service: Service) -> list[str]:
    """Return the network shares in which the service's container has a writable mount."""
    if service.container is None:
        return []
    sources = [mount.source for mount in service.container.mounts if not mount.read_only]
    return [share for share in service.container.shares if any(is_within(source, share) for source in sources)]
