"""The floating addresses at which clients cannot reach a container's published ports."""

from __future__ import annotations

from ipaddress import ip_network

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.runtime.places import CONTAINERS


def explain_unusable_address(inventory: Inventory, service: Service) -> tuple[str, str] | None:
    """Return why the service does not answer at its floating address, and the fix. None if it does."""
    floating = inventory.configuration.find_address(service.address or "")
    if floating is None or service.container is None or not service.container.network.is_default_bridge:
        return None
    if floating.address.version == 6 and service.ports:
        problem = f"containers publish their ports on IPv4 only, so {service.app_name} is unreachable at {floating.address}"
        return problem, "Give it an IPv4 address, and add a site for IPv6 clients. Or use the Pi's own network (host)"
    if floating.address in ip_network(CONTAINERS):
        problem = f"containers use the network {CONTAINERS}, so their replies would not reach your network"
        return problem, "Give your network a different subnet, or let the container use the Pi's own network (host)"
    return None
