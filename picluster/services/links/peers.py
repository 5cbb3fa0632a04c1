"""Finds the containers of other apps that a container can reach, by name or at the address that they had under Docker."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Host, Links, Network, PortRange
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.runtime.places import GATEWAY
from picluster.services.containers.name_server import has_name_server

DOCKER_GATEWAY = "172.17.0.1"
"""The machine, as the containers in Docker's default network see it."""


@frozen_dataclass
class Peer:
    """A container of another app in a shared network."""

    service: Service
    names: tuple[str, ...]
    address: str
    """The address for its names. It is empty if there is no way to it."""
    tunnel_end: str = ""
    """The floating address to which its packets are sent. It is empty if they need no tunnel."""


@frozen_dataclass
class MovedPort:
    """Consecutive ports that a service had at the address of its old machine. They keep their numbers."""

    service: Service
    old_address: str
    new_address: str
    number: int
    protocol: str = "tcp"
    count: int = 1
    is_private: bool = False
    """Whether they were only for programs on the machine itself."""

    @property
    def numbers(self) -> range:
        return range(self.number, self.number + self.count)

    def is_open_to(self, caller: Service) -> bool:
        """Tell whether the caller reaches the ports wherever it runs. Some are only for the same node."""
        return not (self.is_private or self.new_address == GATEWAY) or caller.address == self.service.address

    def format_numbers(self) -> str:
        """Return the ports as `80`, or as `8000-8010` if there are several."""
        return str(self.number) if self.count == 1 else f"{self.number}-{self.numbers[-1]}"


def get_network(service: Service) -> Network:
    return service.container.network if service.container else Network()


def get_links(service: Service) -> Links:
    """Return the service's settings for links to other apps: its names in shared networks, its calls and its old
    address."""
    return get_network(service).links


def find_network_owner(inventory: Inventory, service: Service) -> Service:
    """Return the service whose network this one uses. Usually that is the service itself."""
    owner = get_network(service).owner
    return next((other for other in inventory.services if other.name == owner), service)


def find_held_address(inventory: Inventory, service: Service) -> str:
    """Return the floating IPv4 address that is on the service's node whenever it runs, or an empty string."""
    floating = inventory.configuration.find_address(service.address or "")
    return str(floating.address) if floating and floating.address.version == 4 and service.run is RunMode.ONCE else ""


def find_calling_address(inventory: Inventory, service: Service) -> str:
    """Return the floating address from which the container calls the sites, so that an access rule knows it on every node.

    There is none for a container that shares the sites' address: it runs beside the reverse proxy, which sees its own
    address.
    """
    address = find_held_address(inventory, service) if service.container and get_network(service).is_default_bridge else ""
    return "" if any(other.answers_at == address for other in inventory.services) else address


def list_peers(inventory: Inventory, service: Service) -> list[Peer]:
    """Return the containers of other apps that share a network with the service, each with its names and its route.

    A name leads to one container: to that of the service's own app, else to one at its address, else to the first.
    """
    network = get_network(service)
    shared_networks = {name for name, _ in network.links.names}
    if not shared_networks or not network.is_default_bridge:
        return []
    taken_names = {host.name for host in network.all_hosts} if has_name_server(service) else set()
    peers = []
    for other in sorted(inventory.services, key=lambda other: other.address != service.address):
        aliases = dict.fromkeys(alias for name, alias in get_links(other).names if name in shared_networks)
        if aliases and other.app != service.app:
            names = tuple(alias for alias in aliases if alias not in taken_names)
            taken_names.update(names)
            peers.append(Peer(other, names, *_choose_route(inventory, service, other)))
    return peers


def _choose_route(inventory: Inventory, caller: Service, callee: Service) -> tuple[str, str]:
    """Return the address at which the caller reaches the callee, and the floating address at the far end of the tunnel.

    The first is empty if there is no route, and the second if no tunnel is needed.
    """
    network = get_network(callee)
    held_address = find_held_address(inventory, callee)
    if caller.address == callee.address and network.is_default_bridge:
        return network.address, ""
    if held_address and find_held_address(inventory, caller) and has_name_server(caller) and has_name_server(callee):
        return network.address, held_address
    return (held_address if any(port.number == port.inside for port in callee.ports) else ""), ""


def list_linked_hosts(inventory: Inventory, service: Service) -> list[Host]:
    """Return the names of other apps' containers that the service can resolve."""
    peers = list_peers(inventory, find_network_owner(inventory, service))
    return [Host(name, peer.address) for peer in peers if peer.address for name in peer.names]


def list_moved_ports(inventory: Inventory) -> list[MovedPort]:
    """Return the published ports of all apps that have an `old_address`."""
    moved_ports = []
    for service in inventory.services:
        old_address = get_links(service).old_address
        new_address = old_address and find_held_address(inventory, service)
        if new_address and new_address != old_address:
            for ports in dict.fromkeys(list_published_ports(service)):
                place = ports.at or new_address
                moved_ports.append(MovedPort(service, old_address, place, ports.number, ports.protocol, ports.count))
    return moved_ports


def list_published_ports(service: Service) -> Iterator[PortRange]:
    """Yield the ports that the service publishes, or published under Docker, except those that only the reverse proxy
    uses."""
    network = get_network(service)
    door_ports = service.container.door_ports if service.container else ()
    yield from (
        PortRange(port.number, port.inside, 1, port.protocol) for port in service.ports if port.number not in door_ports
    )
    yield from filter(can_be_called, network.unmanaged_ports)
    yield from (PortRange(number, number) for number in network.links.old_ports)


def can_be_called(ports: PortRange) -> bool:
    """Tell whether other containers may reach these ports by an old address, if only those on the same node."""
    return ports.can_be_redirected or (ports.at == GATEWAY and bool(ports.number))


def can_translate(service: Service) -> bool:
    """Tell whether this service's calls to old Docker addresses can be redirected to the new ones."""
    return has_name_server(service) or bool(service.app and service.container and service.container.uses_host_network)
