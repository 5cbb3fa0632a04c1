"""The section `[network]`: common values of all nodes, and the check whether an address fits into the network.

The subnet has one family, IPv4 or IPv6. The addresses of nodes and gateway must be inside it, and so must a floating address
of the same family. An IPv6 floating address is allowed with an IPv4 subnet, since routers advertise IPv6 prefixes to Pis
that the inventory does not know.
"""

from __future__ import annotations

import ipaddress
import re
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import AUTO, DEFAULT_PORT, IPAddress, IPNetwork
from picluster.inventory.value_reader import Table, quote_value

INTERFACE = re.compile(r"[^\s/:]{1,15}")
"""Interface names that Linux accepts (net/core/dev.c, dev_valid_name): under 16 bytes, no blank, slash or colon."""
EXAMPLE_HOST = "192.168.1.11"
EXAMPLE_SUBNET = '"192.168.1.0/24"'


@frozen_dataclass
class Network:
    """The values of the section `[network]`."""

    subnet: IPNetwork | None
    gateway: IPAddress | None
    interface: str
    port: int
    names_gateway: bool = False
    """Whether the key `gateway` exists, valid or not."""

    @property
    def example_host(self) -> str:
        """An example of an address in this subnet, for messages."""
        if self.subnet is None or self.subnet.num_addresses <= 16:
            return EXAMPLE_HOST
        return str(self.subnet[11])

    def accepts(self, section: Table, key: str, address: IPAddress) -> bool:
        """Return whether a machine in this network may have the address. If not, record a mistake at the key."""
        return _is_unicast(section, key, address) and (
            self.subnet is None or _is_host_in_subnet(section, key, address, self.subnet)
        )

    def accepts_floating(self, section: Table, key: str, address: IPAddress) -> bool:
        """Return whether the address is usable as a floating address in this network. If not, record a mistake at the
        key."""
        if address.is_loopback or address.is_link_local:
            problem = (
                "a loopback address, which no other machine can reach" if address.is_loopback else "valid on one link only"
            )
            section.add(key, f"{address} is {problem}", "Use a free address in the subnet, outside the DHCP range")
            return False
        if self.subnet is not None and self.subnet.version == 4 and address.version == 6:
            return _is_unicast(section, key, address)
        return self.accepts(section, key, address)


def read_network(section: Table) -> Network:
    """Read the section `[network]`. An invalid gateway is recorded as a mistake, and left out."""
    interface = read_interface(section, AUTO)
    port = section.read_integer("port", 1, 65_535, DEFAULT_PORT)
    without_gateway = Network(_read_subnet(section), None, interface, port, "gateway" in section)
    gateway = section.read_ip_address("gateway", "192.168.1.1")
    if gateway is None or not without_gateway.accepts(section, "gateway", gateway):
        return without_gateway
    return replace(without_gateway, gateway=gateway)


def read_interface(section: Table, default: str) -> str:
    """Return the key `interface` or the default, and record a mistake if Linux would not accept the name."""
    interface = section.read_string("interface", quote_value("eth0"))
    if interface is None:
        return default
    if not INTERFACE.fullmatch(interface) or interface in {".", ".."} or len(interface.encode()) > 15:
        section.add(
            "interface",
            f"{quote_value(interface)} is not an interface name",
            'Use a name from "ip link", such as "eth0" or "wlan0"',
        )
    return interface


def _read_subnet(section: Table) -> IPNetwork | None:
    """Return the subnet in the key `subnet`, or None if it is missing or unusable."""
    text = section.read_string("subnet", EXAMPLE_SUBNET)
    return None if text is None else parse_subnet(section, "subnet", text)


def parse_subnet(section: Table, key: str, text: str) -> IPNetwork | None:
    """Parse a subnet such as `192.168.1.0/24`. Record any mistake at the key, and return None if the text is unusable."""
    try:
        # An address may have a zone, `%eth0`, but a subnet must not; ipaddress would accept it.
        interface = ipaddress.ip_interface("" if "%" in text else text)
    except ValueError:
        section.add(key, f"{quote_value(text)} is not a subnet", f"Use a subnet such as {EXAMPLE_SUBNET}")
        return None
    if "/" not in text:
        section.add(
            key,
            f"{quote_value(text)} is missing its prefix length",
            f"Use a subnet such as {EXAMPLE_SUBNET}; home networks usually have /24",
        )
        return None
    if interface.ip != interface.network.network_address:
        section.add(key, f"{quote_value(text)} is an address, not a subnet", f"Use {quote_value(str(interface.network))}")
    return interface.network


def _is_unicast(section: Table, key: str, address: IPAddress) -> bool:
    """Return whether the address can be that of a single machine. If not, record a mistake at the key."""
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    if mapped is not None:
        section.add(key, f"{address} is an IPv4 address in IPv6 notation", f"Use {quote_value(str(mapped))}")
    elif address.is_multicast:
        section.add(key, f"{address} is a multicast address", "Use a valid host address")
    elif address.is_unspecified or address == ipaddress.IPv4Address("255.255.255.255"):
        section.add(key, f"{address} cannot be assigned to a machine", "Use a valid host address")
    else:
        return True
    return False


def _is_host_in_subnet(section: Table, key: str, address: IPAddress, subnet: IPNetwork) -> bool:
    """Return whether the address is a usable host address of the subnet. If not, record a mistake at the key."""
    if address.version != subnet.version:
        problem = f"{address} is an IPv{address.version} address, but network.subnet {subnet} is IPv{subnet.version}"
        section.add(key, problem, f"Use an address in {subnet}, or set network.subnet to an IPv{address.version} subnet")
    elif address not in subnet:
        problem = f"{address} is outside network.subnet {subnet}"
        section.add(
            key,
            problem,
            f"Use an address in that subnet, such as {subnet[subnet.num_addresses // 2]}, or correct network.subnet",
        )
    elif subnet.num_addresses > 2 and address == subnet[0]:
        role = (
            "is the address of the subnet itself"
            if subnet.version == 4
            else "is reserved for the subnet's routers (RFC 4291 section 2.6.1)"
        )
        section.add(key, f"{address} {role}", f"Use a higher address, such as {subnet[2]}")
    elif subnet.num_addresses > 2 and subnet.version == 4 and address == subnet[-1]:
        section.add(key, f"{address} is the broadcast address of {subnet}", f"Use a lower address, such as {subnet[-2]}")
    else:
        return True
    return False
