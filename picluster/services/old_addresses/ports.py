"""Decides where each port of an old address leads."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import FloatingAddress, Inventory, Node, Role
from picluster.services.links.peers import MovedPort, find_held_address, get_links, list_moved_ports
from picluster.services.old_addresses.section import WEB_PORTS, ListedPorts, get_old_addresses

DISCARD_PORT = 9
MOST_ADDRESSES = 15
"""Packet marks have four bits for the number of an old address."""


@frozen_dataclass
class PassedPorts:
    """Ports of an old address, and the address that serves them under the same numbers."""

    old_address: str
    new_address: str
    protocol: str
    numbers: range
    app: str = ""
    """The app that has them for as long as the Pis have that app. It is empty for the sites."""
    is_awaited: bool = False
    """Whether the app counts as being with Docker until it has a mark."""
    senders: tuple[str, ...] | None = None
    """The networks that may use the ports, or None for everyone."""

    def format_numbers(self) -> str:
        return str(self.numbers[0]) if len(self.numbers) == 1 else f"{self.numbers[0]}-{self.numbers[-1]}"

    def format_key(self) -> str:
        """Return the key that lists these ports in the inventory."""
        return self.format_numbers() if self.protocol == "tcp" else f"{self.format_numbers()}/{self.protocol}"

    def find_overlap(self, listed: ListedPorts) -> range:
        if (listed.address, listed.protocol) != (self.old_address, self.protocol):
            return range(0)
        return range(max(self.numbers.start, listed.first), min(self.numbers.stop, listed.last + 1))


def list_passed_ports(inventory: Inventory) -> list[PassedPorts]:
    """Return the ports that old addresses forward. Of two entries with the same port, the first counts."""
    listed = get_old_addresses(inventory)
    passed = []
    for ports in list_candidate_ports(inventory):
        if ports.old_address not in listed.addresses:
            passed.append(ports)
        for entry in listed.ports:
            if numbers := ports.find_overlap(entry):
                passed.append(replace(ports, numbers=numbers, senders=entry.senders))
    return passed


def list_candidate_ports(inventory: Inventory) -> list[PassedPorts]:
    """Return the present ports of apps with an old address, and then those of the sites, whether they are listed or not."""
    passed = [ports for moved in list_moved_ports(inventory) for ports in _convert_moved_port(inventory, moved)]
    reverse_proxies = [
        service.answers_at for service in inventory.services if service.answers_at and ":" not in service.answers_at
    ]
    passed += [
        PassedPorts(str(floating.address), reverse_proxy, "tcp", range(number, number + 1))
        for floating in inventory.configuration.addresses
        for reverse_proxy in reverse_proxies
        for number in WEB_PORTS
        if floating.leads_to_sites and reverse_proxy != str(floating.address)
    ]
    return list(dict.fromkeys(passed))


def _convert_moved_port(inventory: Inventory, moved: MovedPort) -> Iterator[PassedPorts]:
    service = moved.service
    is_login = moved.protocol == "tcp" and any(
        node.access.port in moved.numbers and str(node.address) == moved.old_address for node in inventory.nodes
    )
    if is_login or moved.new_address != find_held_address(inventory, service) or moved.protocol not in ("tcp", "udp"):
        return
    # Only the TCP ports of an app in the machine's network are known. A DNS server needs the same number for UDP.
    protocols = ("tcp", "udp") if moved.number in get_links(service).old_ports else (moved.protocol,)
    for protocol in protocols:
        yield PassedPorts(moved.old_address, moved.new_address, protocol, moved.numbers, service.app_name, service.is_held)


def find_floating(inventory: Inventory, address: str) -> FloatingAddress | None:
    return next((floating for floating in inventory.configuration.addresses if str(floating.address) == address), None)


def find_given_up_address(inventory: Inventory, node: str) -> FloatingAddress | None:
    """Return the floating address that was this node's own."""
    return next((floating for floating in inventory.configuration.addresses if node and floating.was == node), None)


def find_owner(inventory: Inventory, address: str) -> Node | None:
    return next((node for node in inventory.nodes if str(node.address) == address), None)


def list_holder_ports(inventory: Inventory) -> list[int]:
    """Return the ports that stay with the holder of an old address, since picluster asks there whether it is held."""
    return sorted({DISCARD_PORT, *(node.port for node in inventory.nodes)})


def list_awaited_apps(inventory: Inventory, old_address: str) -> list[str]:
    """Return the apps that are still to move in from this address."""
    awaited = (service for service in inventory.services if service.is_held)
    return list(dict.fromkeys(service.app_name for service in awaited if get_links(service).old_address == old_address))


def is_only_passed_on(inventory: Inventory, floating: FloatingAddress) -> bool:
    """Tell whether this is an old address at which the holder itself serves nothing."""
    return str(floating.address) in list_old_addresses(inventory) and not inventory.services_of(floating.name)


def list_old_addresses(inventory: Inventory) -> list[str]:
    """Return the addresses that were those of machines with Docker."""
    of_apps = (get_links(service).old_address for service in inventory.services)
    floating = (str(one.address) for one in inventory.configuration.addresses if one.was or one.leads_to_sites)
    return sorted({*of_apps, *floating, *get_old_addresses(inventory).addresses} - {""})


def list_served_addresses(inventory: Inventory) -> list[str]:
    """Return the old addresses that need packet rules, because they forward ports or float."""
    floating = (one for one in inventory.configuration.addresses if one.leads_to_sites or is_only_passed_on(inventory, one))
    forwarding = (ports.old_address for ports in list_passed_ports(inventory))
    return list(dict.fromkeys((*forwarding, *(str(one.address) for one in floating))))


def explain_too_many_addresses(inventory: Inventory) -> tuple[str, str] | None:
    """Return the problem and its fix if the packet rules cannot cover all old addresses."""
    if (
        len(list_old_addresses(inventory)) <= MOST_ADDRESSES
        or len(served := list_served_addresses(inventory)) <= MOST_ADDRESSES
    ):
        return None
    problem = f"{len(served)} old addresses float or forward ports, but at most {MOST_ADDRESSES} can"
    return problem, f"Give up one such as {served[-1]}: delete the sections and old_address lines that name it"


def can_do_without(inventory: Inventory, node: Node) -> bool:
    """Tell whether the other nodes can hold an address while this one is off."""
    others = [other for other in inventory.nodes if other.name != node.name]
    has_majority = inventory.configuration.has_quorum(other.name for other in others)
    return has_majority and any(other.role is Role.MEMBER for other in others)
