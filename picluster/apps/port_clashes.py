"""Finds the ports that two services would both need on one Pi.

The inventory refuses a clash between two `ports` keys. A Compose file can publish more: ranges, other protocols, and ports
at a loopback or private address. Inventories with a clash among those have to keep loading, so it counts only in the
verdict.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import PortRange
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.survival import list_possible_hosts
from picluster.services.links.peers import get_network


@frozen_dataclass
class PortClash:
    apps: frozenset[str]
    is_certain: bool
    """Whether the two always run on one Pi. Otherwise the clash comes only when they meet."""
    text: str


def find_port_clashes(inventory: Inventory) -> Iterator[PortClash]:
    """Yield the first clash of each two services."""
    if not any(get_network(service).unmanaged_ports for service in inventory.services):
        return
    publishers = [(service, ports) for service in inventory.services if (ports := _list_published_ports(service))]
    for (first, first_ports), (second, second_ports) in combinations(publishers, 2):
        numbers = (_find_common_port(one, other) for one in first_ports for other in second_ports)
        if not (number := next(filter(None, numbers), 0)):
            continue
        second_hosts = list_possible_hosts(inventory, second)
        if not (nodes := [node for node in list_possible_hosts(inventory, first) if node in second_hosts]):
            continue
        apps = frozenset((first.app_name, second.app_name))
        if first.address == second.address and RunMode.EVERYWHERE not in (first.run, second.run):
            yield PortClash(apps, True, f"{first.name} and {second.name} would both use port {number}. Change one of them")
        else:
            problem = f"{first.name} and {second.name} both need port {number} on {join_with_and(nodes)}"
            yield PortClash(apps, False, f"{problem}, so one cannot start beside the other. Change or delete that port")


def _list_published_ports(service: Service) -> list[PortRange]:
    single_ports = (PortRange(port.number, port.inside, 1, port.protocol, port.at) for port in service.ports)
    return [*single_ports, *(ports for ports in get_network(service).unmanaged_ports if ports.number)]


def _find_common_port(first: PortRange, second: PortRange) -> int:
    """Return the lowest port that both would open at one address, or 0."""
    lowest = max(first.number, second.number)
    is_common = lowest < min(first.number + first.count, second.number + second.count)
    addresses_overlap = first.at == second.at or not first.at or not second.at
    return lowest if is_common and addresses_overlap and first.protocol == second.protocol else 0
