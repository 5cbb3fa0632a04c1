"""Decides which floating addresses a new app or site may get."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Network

from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import suggest_floating_addresses

CANDIDATE_ADDRESS_COUNT = 12
"""The number of addresses among which a free one is chosen."""


def choose_subnet(
    inventory: Inventory, local_networks: Iterable[IPv4Network | IPv6Network]
) -> IPv4Network | IPv6Network | None:
    """Return the inventory's subnet, or else the first of this machine's networks that has one of its floating addresses."""
    floating = [address.address for address in inventory.configuration.addresses]
    home_networks = (network for network in local_networks if any(address in network for address in floating))
    return inventory.subnet or next(home_networks, None)


def list_unused_addresses(
    inventory: Inventory, subnet: IPv4Network | IPv6Network, taken: Iterable[str] = ()
) -> Sequence[IPv4Address]:
    """Return some high addresses that are neither in the inventory nor `taken`. Other machines may have them."""
    floating = [address.address for address in inventory.configuration.addresses]
    of_nodes = (address for node in inventory.nodes for address in (node.address, node.new_address))
    taken_addresses = {str(address) for address in (inventory.gateway, *floating, *of_nodes, *taken) if address}
    return suggest_floating_addresses(str(subnet), tuple(taken_addresses), CANDIDATE_ADDRESS_COUNT)
