"""Finds whose data an undo leaves as it is, and whose it takes back, if apps keep data in each other."""

from __future__ import annotations

import re

from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.groups import ServiceGroup
from picluster.inventory.images.known_images import ImageRole, KnownImage, find_related_image
from picluster.services.links.calls import list_links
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
    """Return the apps that the service may keep data in: those that it waits for or calls, by name or at their address.

    A known database without clients in a shared network counts even if no setting names it, since many apps keep the name of
    their database among their data. A proxy only forwards to the other apps that it calls.
    """
    used_apps = {other.app_name for other in inventory.services if other.name in service.after}
    if service.container is None:
        return used_apps
    called = [link.callee for link in list_links(inventory) if link.caller.name == service.name]
    settings = " ".join((*dict(service.container.environment).values(), *service.container.command))
    for address, port in re.findall(r"(\d+(?:\.\d+){3})(?::(\d{1,5}))?", settings):
        there = (other for other in inventory.services if find_held_address(inventory, other) == address)
        called += (other for other in there if (_may_listen(other, int(port)) if port else _is_store(other)))
    used_apps.update(other.app_name for other in called if _is_store(other) or not _find_image(service).may_be_proxy)
    peers = (peer.service for peer in list_peers(inventory, find_network_owner(inventory, service)))
    return used_apps | {peer.app_name for peer in peers if _is_store(peer) and not peer.is_used_by_clients}


def _find_image(service: Service) -> KnownImage:
    return find_related_image(service.container.image if service.container else "")


def _is_store(service: Service) -> bool:
    return _find_image(service).role in (ImageRole.DATABASE, ImageRole.STORE)


def _may_listen(service: Service, port: int) -> bool:
    return port in service.open_tcp_ports or bool(service.container and service.container.uses_host_network)


def _list_written_shares(service: Service) -> list[str]:
    """Return the network shares in which the service's container has a writable mount."""
    if service.container is None:
        return []
    sources = [mount.source for mount in service.container.mounts if not mount.read_only]
    return [share for share in service.container.shares if any(is_within(source, share) for source in sources)]
