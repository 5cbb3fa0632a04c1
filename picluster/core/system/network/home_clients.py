"""Keeps a page without a login from the internet: from its clients, and from its web pages in a browser at home.

Such a web page can give its own name an address of the home (DNS rebinding), but the request then carries that name.
The kernel's files are read for each unusual request, since a provider may change the home's IPv6 prefix at any time.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.home_network import PRIVATE_NETWORKS, is_in_domains, is_private_name, parse_socket_address
from picluster.core.model.inventory import IPNetwork

RTF_GATEWAY = 0x2
RTF_REJECT = 0x200
SHORTEST_PREFIX = {4: 16, 6: 48}
"""A wider route without a gateway leads into a tunnel or a modem, and not to neighbours."""


@frozen_dataclass
class HomeClients:
    """Admits private and on-link clients, under addresses, private names and the node's search domains."""

    networks: Sequence[IPNetwork] = ()
    """Further clients."""
    domains: Sequence[str] = ()
    """Further names, each with all below it."""
    resolver_file: Path = Path("/etc/resolv.conf")

    def admits(self, client: str) -> bool:
        address = parse_socket_address(client)
        is_listed = any(address in network for network in (*PRIVATE_NETWORKS, *self.networks))
        return is_listed or any(address in network for network in _list_attached_networks())

    def knows(self, host: str) -> bool:
        """`host` is the value of a request's header `Host`."""
        name = host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
        if host.count(":") > 1 and not host.startswith("["):  # scripts forget the brackets; browsers never do
            return True
        name = name.lower().removesuffix(".")
        return is_private_name(name) or is_in_domains(name, self.domains) or is_in_domains(name, self._list_search_domains())

    def _list_search_domains(self) -> Iterator[str]:
        """The router hands these out. A top-level domain among them may be open to anybody."""
        for words in _read_table(self.resolver_file):
            if words[0] in ("search", "domain"):
                yield from (domain for word in words[1:] if "." in (domain := word.lower().strip(".")))


def _list_attached_networks() -> Iterator[IPNetwork]:
    """Yield the networks that this machine reaches without a router (net/ipv4/fib_trie.c, net/ipv6/route.c)."""
    routes: list[tuple[IPNetwork, str]] = []
    for _, start, _, flags, _, _, _, mask, *_ in _read_table(Path("/proc/thread-self/net/route"))[1:]:
        packed = int(start, 16).to_bytes(4, sys.byteorder)
        routes.append((IPv4Network((packed, int(mask, 16).bit_count()), strict=False), flags))
    for row in _read_table(Path("/proc/thread-self/net/ipv6_route")):
        routes.append((IPv6Network((int(row[0], 16), int(row[1], 16)), strict=False), row[8]))
    for network, flags in routes:
        if not int(flags, 16) & (RTF_GATEWAY | RTF_REJECT) and network.prefixlen >= SHORTEST_PREFIX[network.version]:
            yield network


def _read_table(file: Path) -> list[list[str]]:
    try:
        return [line.split() for line in file.read_text(encoding="ascii", errors="replace").splitlines() if line.strip()]
    except OSError:
        return []
