"""Keeps other machines from the ports that containers do not publish.

Podman turns on IP forwarding, so a machine with a route through a Pi, or a device of the VPN, could reach every port of its
containers. Connections to published ports are those that Podman's rules have translated.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.containers import Port

TABLE = "inet picluster_containers"
RULES = (
    f"table {TABLE}; delete table {TABLE}; table {TABLE} {{ chain to_containers {{ type filter hook forward priority 0; "
    'oifname != "podman*" accept; iifname "podman*" accept; ct state { established, related } accept; '
    "ct status dnat accept; drop; }; }"
)
CLOSE_UNPUBLISHED = f"nft list table {TABLE} >/dev/null 2>&1 || nft '{RULES}'"
"""A line for the shell, before each start of a container: changing rules takes longer than looking at them."""


def door_rules(service: str, ports: Sequence[Port], door: str) -> str:
    """For nft: rules that leave these ports to the front door and to this node, before Podman translates them."""
    table = f"table ip picluster_door_{service.replace('-', '_')}"
    drops = "".join(f"ip daddr {port.at} tcp dport {port.number} ip saddr != {door or '127.0.0.1'} drop; " for port in ports)
    return f"{table}; delete {table}; {table} {{ chain only {{ type filter hook prerouting priority -150; {drops}}}; }}"
