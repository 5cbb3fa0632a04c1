"""Finds a floating address that neither the inventory nor another machine uses."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import IPv4Address

from picluster.core.address_choice import choose_subnet, list_unused_addresses
from picluster.core.model.inventory import Inventory
from picluster.discovery.system.local_network import find_occupied_addresses, find_uplink, own_networks

PROBE_S = 0.6
"""The seconds to wait for machines that use a candidate address."""


def find_free_floating_address(inventory: Inventory, taken: Collection[str] = ()) -> str:
    """Return a high address of the subnet that the inventory does not use, or "" if there is none or the subnet is unknown.
    If this machine is in that subnet, it probes the network and skips addresses that answer, as it does `taken`."""
    if (subnet := choose_subnet(inventory, own_networks())) is None:
        return ""
    candidates = list_unused_addresses(inventory, subnet, taken)
    local_uplink = find_uplink()
    occupied_addresses = frozenset[IPv4Address]()
    if local_uplink is not None and local_uplink.address.network == subnet:
        occupied_addresses, _ = find_occupied_addresses(local_uplink.interface, candidates, PROBE_S)
    return next((str(candidate) for candidate in candidates if candidate not in occupied_addresses), "")
