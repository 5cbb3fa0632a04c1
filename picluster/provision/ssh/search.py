"""Looks for a node that is not at its address or its name. Anyone can answer, so only its host key says who it is."""

from __future__ import annotations

from ipaddress import ip_address

from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.network import neighbours
from picluster.discovery.scan.hosts import KINDS, merge_into_hosts
from picluster.discovery.scan.matching import Sign, match_host_to_node
from picluster.discovery.system.browser import browse
from picluster.discovery.system.local_network import fill_neighbour_table, list_nearby_addresses
from picluster.errors import KernelError

LISTEN_S = 1.5


def search_for_node(inventory: Inventory, node: Node) -> tuple[str, ...]:
    """Return other addresses at which mDNS or the neighbour table shows the node, those of IPv4 first."""
    if node.address is None and node.mac is not None:
        fill_neighbour_table(list_nearby_addresses(), 0)
    try:
        services = browse(KINDS, LISTEN_S, [node.name])
    except KernelError:
        services = []
    table = neighbours()
    found = [
        address
        for host in merge_into_hosts(services, table)
        if host.agent is None or host.agent.cluster == inventory.cluster
        if (match := match_host_to_node(host, inventory)) and match.node == node.name and match.sign is not Sign.ADDRESS
        for address in host.addresses
    ]
    found += [str(neighbour.address) for neighbour in table if neighbour.mac == node.mac]
    known = {str(node.address), *(str(floating.address) for floating in inventory.configuration.addresses)}
    return tuple(sorted(dict.fromkeys(one for one in found if one not in known), key=lambda one: ip_address(one).version))
