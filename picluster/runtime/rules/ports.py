"""What the node's network needs for a container's published ports."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from picluster.runtime.unit_settings import Ports

PRIVATE_TABLE = "ip picluster_private"


class UdpPorts(NamedTuple):
    address: str
    """Empty for all addresses of the node."""
    first: int
    last: int

    def include(self, address: str, port: int) -> bool:
        return self.address in ("", address) and self.first <= port <= self.last


ALL_UDP_PORTS = UdpPorts("", 1, 65_535)


def list_udp_ports(published: Iterable[Ports]) -> Iterator[UdpPorts]:
    """Ports of IPv6, and those that Podman chooses, are left out."""
    for ports in published:
        if ports.protocol == "udp" and ports.number and ":" not in ports.at:
            yield UdpPorts(ports.at, ports.number, ports.number + ports.length - 1)


def format_private_port_rules(invocation: str, proxy_address: str, endpoints: Iterable[str]) -> str:
    """Return the lines of `picluster.runtime.rules.rule_file` for one run of a container, after a line that names it."""
    lines = [
        f"start {invocation}",
        f"always - add table {PRIVATE_TABLE}",
        f"always - add chain {PRIVATE_TABLE} only {{ type filter hook prerouting priority -150; }}",
    ]
    for address, _, port in (endpoint.rpartition(":") for endpoint in endpoints):
        match = f"ip daddr {address} tcp dport {port} ip saddr != {proxy_address}"
        lines.append(f"always - add rule {PRIVATE_TABLE} only {match} drop")
    return "".join(f"{line}\n" for line in lines)
