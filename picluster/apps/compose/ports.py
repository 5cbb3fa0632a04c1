"""The ports of a service (docs.docker.com/reference/compose-file/services, `ports`)."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_address

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import ConversionTarget, ServiceDraft, Stack
from picluster.apps.compose.network import find_port_address
from picluster.apps.compose.section import Section
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    Port,
    PortRange,
)
from picluster.inventory.apps import Weight
from picluster.inventory.toml.positions import KeyPath
from picluster.runtime.places import GATEWAY
from picluster.services.containers.option_reader import parse_port_numbers

WILDCARD_ADDRESSES = ("", "0.0.0.0", "[::]", "::", "*")  # noqa: S104  addresses to read, not to listen on
DOCKER_NETWORKS = IPv4Network("172.16.0.0/12")
DISCOVERY_PORTS = {
    137: "Samba",
    1900: "SSDP",
    5353: "mDNS",
    7359: "Jellyfin",
    10001: "UniFi",
    32410: "Plex",
    21027: "Syncthing",
}
"""UDP ports at which programs listen for broadcasts."""
SSH = 22
PRIVATE_PORT = "it is open only to"
MOST_SINGLE_PORTS = 32
"""The most ports of a range that are written one by one. More stay one `PortRange`."""
EXAMPLE = 'Specify the host port and the container port, as in "8080:80"'


def read_ports(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Add the entries of the service's `ports` to the draft, whether they have the short or the long syntax."""
    entries = []
    for number, entry in enumerate(section.read_entries("ports")):
        path = (*section.path_of("ports"), str(number))
        if isinstance(entry, str):
            mapping, _, protocol = entry.partition("/")
            host_side, _, inside = mapping.rpartition(":")
            host, _, published = host_side.rpartition(":")
        else:
            entry.skip("name", "mode", "app_protocol")
            parts = (entry.read_text(key) or "" for key in ("host_ip", "published", "target", "protocol"))
            host, published, inside, protocol = parts
        entries.append((path, host or find_port_address(path[1], stack), (published, inside, protocol or "tcp")))
    open_ports = {port for _, host, port in entries if _is_open_to_the_home(host, stack.target)}
    for path, host, port in entries:
        # The floating address also takes the place of a second address, such as the machine's IPv6 or VPN address.
        if port not in open_ports or _is_open_to_the_home(host, stack.target) or _is_within_the_machine(host):
            _add_port(stack, draft, path, (host, *port))
    draft.network = replace(draft.network, unmanaged_ports=tuple(dict.fromkeys(draft.network.unmanaged_ports)))
    draft.ports = list(dict.fromkeys(draft.ports))


def _add_port(stack: Stack, draft: ServiceDraft, path: KeyPath, fields: tuple[str, str, str, str]) -> None:
    """Check one published port or range, add it to the draft, and note how it differs from Docker.

    `fields` are the host's address, the published port, the port in the container, and the protocol. An invalid port, or the
    node's SSH port, is only recorded as a mistake.
    """
    host, published, inside, protocol = fields
    protocol = protocol.lower()
    node_ports = parse_port_numbers(published or inside)
    container_ports = parse_port_numbers(inside)
    if not container_ports or not node_ports or (len(node_ports) != len(container_ports) and len(container_ports) != 1):
        stack.notes.add_mistake(path, "this is not a port", EXAMPLE)
        return
    stack.notes.count_towards_limits(
        path,
        0,
        len(container_ports) if len(container_ports) <= MOST_SINGLE_PORTS else len(container_ports) // MOST_SINGLE_PORTS,
    )
    if protocol == "tcp" and SSH in (container_ports if draft.host_network else node_ports[: len(container_ports)]):
        stack.notes.add_mistake(
            path, "port 22 is used by the Pi's SSH server, which picluster needs", 'Choose another, such as "2222:22"'
        )
        return
    if draft.host_network:
        listed_ports = (
            container_ports if protocol in ("tcp", "udp") and len(container_ports) <= MOST_SINGLE_PORTS else ()
        )  # they are open anyway
        draft.ports += [Port(port, port, protocol) for port in listed_ports]
        draft.published.update({(port, protocol): port for port in container_ports})
        return
    if not published:
        stack.notes.add_difference(path, "Compose would choose any free port", f"It now uses {inside}")
    if len(node_ports) != len(container_ports):
        stack.notes.add_difference(path, "Compose would choose one of these ports", f"It now uses {node_ports[0]}")
        node_ports = node_ports[:1]
    draft.published.update({(port, protocol): number for number, port in zip(node_ports, container_ports, strict=True)})
    ports = PortRange(node_ports[0], container_ports[0], len(container_ports), protocol)
    _publish(stack, draft, path, host, ports)


def _publish(stack: Stack, draft: ServiceDraft, path: KeyPath, host: str, ports: PortRange) -> None:
    """Add the ports to the draft, no more open than the host's address has made them under Docker."""
    target = stack.target
    address = _parse_host_address(host)
    loopback = str(address) if address and address.is_loopback else ""
    is_private = not loopback and not _is_open_to_the_home(host, target)
    has_site = (target.name, ports.number) in target.site_ports or ports.number in stack.list_site_ports(draft.name)
    if (loopback or is_private) and (ports.count, ports.protocol) == (1, "tcp") and has_site and target.own_ports:
        draft.ports.append(Port(ports.number, ports.inside))
        draft.private_ports.add(ports.number)
        return
    if loopback or is_private:
        fix = f"To reach port {ports.number} from other machines, remove {host} from it"
        fix += ", or see picluster docs sites" if ports.protocol == "tcp" and target.is_app and not has_site else ""
        if not target.subnet and isinstance(address, IPv4Address) and not _is_within_the_machine(host):
            fix += f". If {host} is in your network, set subnet in [network] instead"
        callers = "containers on the same Pi" if is_private else "programs on the Pi itself"
        stack.notes.add_difference(path, f"{PRIVATE_PORT} {callers}, not at the floating address", fix)
        if not _is_within_the_machine(host):
            stack.notes.verdict_warnings.append((Weight.DOUBTFUL, f"port {ports.number} is no longer open at {host}"))
        ports = replace(ports, at=loopback or GATEWAY)
    elif ports.protocol == "udp" and ports.number in DISCOVERY_PORTS and target.is_app:
        stack.notes.add_documented_difference(path, Difference.NO_BROADCASTS)
    elif ":" in host and target.is_app:
        stack.notes.add_documented_difference(path, Difference.NO_IPV6)
    if ports.at or ports.count > MOST_SINGLE_PORTS or ports.protocol not in ("tcp", "udp"):
        draft.network = replace(draft.network, unmanaged_ports=(*draft.network.unmanaged_ports, ports))
        return
    if host not in WILDCARD_ADDRESSES:
        place = "its floating address" if target.own_ports or target.home else "all addresses of the node"
        stack.notes.add_difference(path, f"it was open at {host} only", f"It is now open at {place}")
    draft.ports += [Port(ports.number + offset, ports.inside + offset, ports.protocol) for offset in range(ports.count)]


def _parse_host_address(host: str) -> IPv4Address | IPv6Address | None:
    with suppress(ValueError):
        address = ip_address("127.0.0.1" if host == "localhost" else host.strip("[]"))
        return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address
    return None


def _is_open_to_the_home(host: str, target: ConversionTarget) -> bool:
    """Tell whether the home's devices are known to reach a port that is bound to this address."""
    address = _parse_host_address(host)
    if address is None:
        return host in WILDCARD_ADDRESSES
    is_at_home = str(address) == target.address or (target.subnet is not None and address in target.subnet)
    return address.is_unspecified or (is_at_home and not address.is_loopback)


def _is_within_the_machine(host: str) -> bool:
    address = _parse_host_address(host)
    return address is not None and (address.is_loopback or address in DOCKER_NETWORKS)
