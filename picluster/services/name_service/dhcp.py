"""The key `dhcp_range`: a single-instance dnsmasq service gives out addresses in place of the router (man 8 dnsmasq).

It is a service of its own, since the DNS service runs on every Pi and moves within milliseconds, while leases need one
writer. It names the DNS service's floating address, and that service asks it for the names of devices.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.services import RunMode, Service
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.value_reader import Table, quote_value
from picluster.services.name_service.name_records import add_dnsmasq_file, is_dns_server, is_pihole

KEY = "dhcp_range"
SETTINGS = "/etc/dhcp-service/inventory.conf"
STATIC_LEASES = "/var/lib/pihole-static-leases"
"""The place where the recipe `pihole` keeps the static leases that were entered on its web page."""
OWN_ADDRESS_CHECK = "dhcp-own-address"
"""The service of the recipe `dhcp` that is unhealthy on a Pi without a static address."""
NAMES_PORT = 8067
"""The port at which the DHCP service answers DNS queries for the names of its clients."""


def parse_dhcp_range(text: str) -> tuple[IPv4Address, IPv4Address] | None:
    """Return the first and last address of a text like `192.168.1.100-192.168.1.199`, or None if it is no such range."""
    try:
        first, last = (IPv4Address(address.strip()) for address in text.split("-"))
    except ValueError:
        return None
    return (first, last) if first <= last else None


def propose_dhcp_range(inventory: Inventory) -> str:
    """Return a DHCP range for the inventory's subnet (in a /24, from 100 to 199), or an empty string without IPv4."""
    subnet = inventory.subnet
    if not isinstance(subnet, IPv4Network):
        return ""
    return "-".join(str(subnet[subnet.num_addresses * position // 256]) for position in (100, 199))


def add_dhcp_settings(inventory: Inventory, specs: Mapping[str, ServiceSpec], sections: Mapping[str, Table]) -> Inventory:
    """Return the inventory with the dnsmasq files that `dhcp_range` requires, for the DHCP and the DNS service.

    Mistakes are recorded in `sections`. Without a valid `dhcp_range`, the inventory is returned unchanged. `specs` has each
    service's settings by name; the first service with a `dhcp_range` becomes the server.
    """
    servers = [service for service in inventory.services if specs[service.name].dhcp_range is not None]
    for extra_server in servers[1:]:
        sections[extra_server.name].add(KEY, f"{servers[0].name} already serves DHCP", "Delete one of the two")
    if not servers or (text := specs[servers[0].name].dhcp_range) is None:
        return inventory
    server = servers[0]
    address_range = parse_dhcp_range(text)
    addresses = {floating.name: floating.address for floating in inventory.configuration.addresses}
    service_addresses = {service.name: addresses[service.address] for service in inventory.services if service.address}
    dns = next((other for other in inventory.services if other.name in service_addresses and is_dns_server(other)), None)
    if problem := next(_find_dhcp_problems(inventory, server, text, dns), None):
        sections[server.name].add(KEY, *problem)
    if problem or not (address_range and dns and inventory.subnet and server.name in service_addresses):
        return inventory
    domain = specs[dns.name].local_domain or "lan"
    lines = (
        f"listen-address={service_addresses[server.name]}",
        f"port={NAMES_PORT}",
        f"dhcp-range={address_range[0]},{address_range[1]},{inventory.subnet.netmask},12h",
        f"dhcp-option=option:router,{inventory.gateway}",
        f"dhcp-option=option:dns-server,{service_addresses[dns.name]}",
        f"domain={domain}",
        f"local=/{domain}/in-addr.arpa/",
        *_format_reservations(inventory),
        *([f"dhcp-hostsfile={STATIC_LEASES}"] if is_pihole(dns) else []),
    )
    names_server = f"{service_addresses[server.name]}#{NAMES_PORT}"
    # The star makes it more specific than the DNS service's `local=/lan/`, which would win in newer versions of dnsmasq.
    forwarding_rules = f"server=/*.{domain}/{names_server}\nrev-server={inventory.subnet},{names_server}\n"
    changed_services = {
        server.name: replace(server, made_files=(*server.made_files, (SETTINGS, "".join(f"{line}\n" for line in lines)))),
        dns.name: add_dnsmasq_file(dns, "picluster-dhcp.conf", forwarding_rules),
    }
    return replace(inventory, services=tuple(changed_services.get(service.name, service) for service in inventory.services))


def _format_reservations(inventory: Inventory) -> Iterator[str]:
    """Return `dhcp-host` lines for the IPv4 addresses of the cluster, so that dnsmasq gives them to no other device."""
    owners = {floating.address: f"id:picluster-{floating.name}" for floating in inventory.configuration.addresses}
    owners |= {node.address: node.name for node in inventory.nodes if node.address}
    return (f"dhcp-host={owner},{address}" for address, owner in owners.items() if address.version == 4)


def _find_dhcp_problems(
    inventory: Inventory, server: Service, range_text: str, dns: Service | None
) -> Iterator[tuple[str, str]]:
    """Yield each reason why `server` cannot serve this DHCP range, with its fix. The caller reports only the first.

    DHCP needs an IPv4 subnet, a router outside the range, a DNS service, a single-instance service with its own IPv4
    address, and a fixed address for each member, unless the recipe's check looks at the Pis for that.
    `range_text` is the unparsed value of `dhcp_range`.
    """
    subnet = inventory.subnet
    address_range = parse_dhcp_range(range_text)
    if not isinstance(subnet, IPv4Network) or inventory.gateway is None:
        yield "DHCP needs the IPv4 subnet and the router", "Add subnet and gateway to [network]"
        return
    if address_range is None or not subnet[0] < address_range[0] <= address_range[1] < subnet[-1]:
        yield (
            f"{quote_value(range_text)} is not a range in {subnet}",
            f"Use a range such as {quote_value(propose_dhcp_range(inventory))}",
        )
    elif isinstance(inventory.gateway, IPv4Address) and address_range[0] <= inventory.gateway <= address_range[1]:
        yield f"the range contains the router, {inventory.gateway}", "Choose a range that excludes it"
    if dns is None:
        yield "no service in the cluster is a DNS server", "First run picluster services add dns, or pihole"
    elif server.run is not RunMode.ONCE or server.address == dns.address:
        yield "DHCP needs a single-instance service with its own address", "See picluster services add dhcp --dry-run"
    for floating in inventory.configuration.addresses:
        if floating.address.version == 6 and dns and floating.name in (server.address, dns.address):
            yield f"DHCP is for IPv4, and the address {floating.name} is IPv6", "Give it an IPv4 address"
    is_checked_on_nodes = any(service.name == OWN_ADDRESS_CHECK for service in inventory.services)
    for node in () if is_checked_on_nodes else inventory.nodes:
        if node.role is Role.MEMBER and node.address is None:
            yield f"{node.name} would need DHCP in order to serve DHCP", f"Add its fixed address to [nodes.{node.name}]"
