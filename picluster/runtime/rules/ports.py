"""What the node's network needs for a container's published ports."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

PRIVATE_TABLE = "ip picluster_private"


class UdpPorts(NamedTuple):
    address: str
    """Empty for all addresses of the node."""
    first: int
    last: int

    def include(self, address: str, port: int) -> bool:
        return self.address in ("", address) and self.first <= port <= self.last


ALL_UDP_PORTS = UdpPorts("", 1, 65_535)


def list_udp_ports(podman_words: Iterable[str]) -> Iterator[UdpPorts]:
    for word in (word for word in podman_words if word.endswith("/udp")):
        if match := re.fullmatch(r"--publish=(?:([\d.]+):)?(\d+)(?:-(\d+))?:[\d-]+/udp", word):
            yield UdpPorts(match[1] or "", int(match[2]), int(match[3] or match[2]))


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
