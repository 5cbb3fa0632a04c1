"""The packet rules of a node with the VPN.

The tunnel's interface has no address, which would be the same on all nodes. Devices appear in the home's network with the
floating address, so no machine needs a route back, and none mistakes them for a Pi that it trusts.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network

from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.services import Service
from picluster.provision.node_context import SourceFile
from picluster.services.firewall.rule_file import Table, pass_forward_filters
from picluster.sites.settings import HTTP_PORTS, Sites
from picluster.sites.vpn.service import INTERFACE, TEMPLATE, find_vpn_service

VPN = Table("ip picluster_vpn")
LIMIT = Table("ip picluster_vpn_limit")
FROM_DEVICES = f'iifname "{INTERFACE}"'
TO_DEVICES = f'oifname "{INTERFACE}"'
HOOKS = {
    "to_this_node": "nat hook input priority 100",
    "to_the_home": "nat hook postrouting priority 90",
    "to_devices": "filter hook forward priority 0",
    "from_the_server": "filter hook output priority -300",
}
DOOR_HOOKS = {"to_the_door": "filter hook prerouting priority -300", "from_the_door": "filter hook postrouting priority 300"}
WEB_PORTS = f"{{ {', '.join(map(str, HTTP_PORTS))} }}"


def list_vpn_rules(inventory: Inventory, services: Sequence[Service], files: Mapping[str, SourceFile]) -> Iterator[str]:
    """`services` are those of the node, and `files` has the content of theirs."""
    service = find_vpn_service(inventory)
    floating = inventory.configuration.find_address(service.address or "") if service else None
    if service is None or floating is None or service not in services:
        return
    [port] = (port.number for port in service.ports if port.protocol == "udp")
    yield pass_forward_filters(INTERFACE)
    yield from VPN.declare(HOOKS)
    yield VPN.rule("to_this_node", f"{FROM_DEVICES} tcp dport {WEB_PORTS} return")
    yield from (VPN.rule(chain, f"{FROM_DEVICES} snat to {floating.address}") for chain in ("to_this_node", "to_the_home"))
    yield VPN.rule("to_devices", f"{TO_DEVICES} ct state != {{ established, related }} drop")
    # wireguard-go may answer from the node's own address, which the router does not expect. And a device follows its server
    # to any address, so it would stay with a node that has lost the floating one.
    yield VPN.rule("from_the_server", f"udp sport {port} ip saddr set {floating.address}")
    yield from _list_front_door_rules(inventory, floating)
    template = files.get(dict(service.files).get(TEMPLATE, ""))
    yield from _list_limits(inventory, template.content if template else b"")


def _list_front_door_rules(inventory: Inventory, vpn: FloatingAddress) -> Iterator[str]:
    """Lead devices to the HAProxy of the node with the tunnel, which then sees their own addresses.

    That needs one on each such node. The packets are rewritten outside of connection tracking, since the gate drops
    translated connections to an address that another node holds (`failover.system.nat_rules`).
    """
    sites = inventory.setting(Sites)
    door = inventory.configuration.find_address(sites.address) if sites else None
    if door is None or door.address.version != 4 or not set(vpn.candidate_names) <= set(door.candidate_names):
        return
    yield from VPN.declare(DOOR_HOOKS)
    yield VPN.rule("to_the_door", f"{FROM_DEVICES} ip daddr {door.address} tcp dport {WEB_PORTS} ip daddr set {vpn.address}")
    yield VPN.rule("from_the_door", f"{TO_DEVICES} ip saddr {vpn.address} tcp sport {WEB_PORTS} ip saddr set {door.address}")


def _list_limits(inventory: Inventory, template: bytes) -> Iterator[str]:
    """Let devices reach only the home's network, and those in the template for new devices.

    AllowedIPs in a device's own settings limits nothing, since its user can change it.
    """
    home = [inventory.subnet] if inventory.subnet and inventory.subnet.version == 4 else []
    yield from LIMIT.declare({"from_devices": "filter hook forward priority 0"})
    for network in (*home, *_list_allowed_networks(template)):
        yield LIMIT.rule("from_devices", f"{FROM_DEVICES} ct original ip daddr {network} accept")
    yield LIMIT.rule("from_devices", f"{FROM_DEVICES} drop")


def _list_allowed_networks(template: bytes) -> Iterator[IPv4Network]:
    """A wrong one stays closed. The template may be in UTF-16."""
    text = template.replace(b"\0", b"").decode("ascii", errors="ignore")
    for values in re.findall(r"^[ \t]*AllowedIPs([^#\n]*)", text, re.MULTILINE | re.IGNORECASE):
        for word in re.findall(r"(?:[0-9]+[.]){3}[0-9]+(?:/[0-9]+)?", values):
            with suppress(ValueError):
                yield IPv4Network(word, strict=False)
