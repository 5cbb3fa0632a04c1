"""Which addresses and names belong to a home, and cannot be had by anybody on the internet."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address, ip_network

from picluster.core.model.inventory import IPAddress

PRIVATE_NETWORKS = tuple(
    map(
        ip_network,
        (
            *("10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16"),
            *("::1/128", "fc00::/7", "fe80::/10"),
        ),
    )
)
"""RFC 6890. Tailscale uses the second."""
PRIVATE_DOMAINS = ("home.arpa", "home", "lan", "internal", "intranet", "private", "corp")
"""The domains from RFC 8375, and from RFC 6762, appendix G."""
LOCAL_DOMAINS = ("local", "localhost", "localdomain", "fritz.box")
"""Those that mDNS, the client itself or a common router answers."""


def parse_socket_address(text: str) -> IPAddress:
    """Drop the zone, and return the IPv4 address for which a socket of IPv6 shows a mapped one."""
    address = ip_address(text.partition("%")[0])
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def is_in_domains(name: str, domains: Iterable[str]) -> bool:
    return any(f".{name}".endswith(f".{domain}") for domain in domains)


def is_private_name(name: str) -> bool:
    """Tell whether this host of a URL, in lower case, is an address or a name that public DNS gives to nobody."""
    try:
        parse_socket_address(name)
    except ValueError:
        return "." not in name or is_in_domains(name, (*PRIVATE_DOMAINS, *LOCAL_DOMAINS))
    return True
