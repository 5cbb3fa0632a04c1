"""Finds the apps that are DNS servers, and which of their links work while only one end has left Docker."""

from __future__ import annotations

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.services.links.peers import MovedPort, get_links
from picluster.services.old_addresses.ports import find_given_up_address, list_passed_ports

DNS_PORT = 53


def list_name_servers(inventory: Inventory) -> set[str]:
    """Return the names of the apps that publish the port of DNS, or had it in the network of their old machine."""
    return {
        service.app
        for service in inventory.services
        if DNS_PORT in (*(port.number for port in service.ports), *get_links(service).old_ports)
    }


def is_address_of_node(inventory: Inventory, address: str) -> bool:
    """Tell whether a Pi has or had this address, so that it passes the ports of moved apps on."""
    given_up = (find_given_up_address(inventory, node.name) for node in inventory.nodes)
    return any(str(owner.address) == address for owner in (*inventory.nodes, *given_up) if owner)


def may_span_move(inventory: Inventory, caller: Service, port: MovedPort) -> bool:
    """Tell whether this is a link of a DNS server that reaches the port at its old address, wherever its app runs."""
    apps = {caller.app, port.service.app}
    if len(apps) == 1 or apps.isdisjoint(list_name_servers(inventory)):
        return False
    return is_address_of_node(inventory, port.old_address) and any(
        (passed.old_address, passed.protocol, passed.numbers) == (port.old_address, port.protocol, port.numbers)
        for passed in list_passed_ports(inventory)
        if passed.senders is None  # Docker's containers may not be among them
    )
