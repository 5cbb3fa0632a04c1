"""Completes the service of the recipe `wireguard` with what follows from the rest of the inventory.

The tunnel's interface has no address, which would be the same on all nodes. Devices appear in the home's network with the
floating address, so no machine needs a route back, and none mistakes them for a Pi that it trusts.
"""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.services import Service
from picluster.core.unit_steps import UnitStep, format_step
from picluster.inventory.value_reader import Table
from picluster.sites.settings import HTTP_PORTS, Sites

INTERFACE = "picluster"
UNIT = f"wg-quick@{INTERFACE}.service"
CONFIGURATION = f"/etc/wireguard/{INTERFACE}.conf"
RULES = f"/etc/wireguard/{INTERFACE}.nft"
"""`picluster check --json` shows this file and its drop-in, so both keep their text. The node's packet rules include it."""
TEMPLATE = "/etc/wireguard/device.template"
"""The settings for new devices. They are a file of the service, so that backups have them."""
UNIT_TEXT = f"""\
[Service]
ExecStartPre=/usr/sbin/nft -f {RULES}
ExecStartPre=/bin/sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
ExecReload=/usr/sbin/nft -f {RULES}
# wg-quick adds routes to devices only when it starts.
ExecReload=/bin/sh -c 'wg show %i allowed-ips | grep -o "[0-9.]*/32" | xargs -r -n 1 ip route replace dev %i to'
ExecStopPost=-/usr/sbin/nft delete table ip picluster_vpn
"""
RULES_TEXT = """\
# Made by picluster from the inventory. `picluster up` replaces it.
table ip picluster_vpn
delete table ip picluster_vpn
table ip picluster_vpn {{
{proxy_chains}    chain to_this_node {{
        type nat hook input priority 100;
        iifname "{interface}" tcp dport {{ 80, 443 }} return
        iifname "{interface}" snat to {address}
    }}
    chain to_the_home {{
        type nat hook postrouting priority 90;
        iifname "{interface}" snat to {address}
    }}
    chain to_devices {{
        type filter hook forward priority 0;
        oifname "{interface}" ct state != {{ established, related }} drop
    }}
    # wireguard-go may answer from the node's own address, which the router does not expect. And a device follows its
    # server to any address, so it would stay with a node that has lost the floating one.
    chain from_the_server {{
        type filter hook output priority -300;
        udp sport {port} ip saddr set {address}
    }}
}}
"""
TO_PROXY = """\
    chain to_the_door {{
        type filter hook prerouting priority -300;
        iifname "{interface}" ip daddr {reverse_proxy} tcp dport {{ {ports} }} ip daddr set {address}
    }}
    chain from_the_door {{
        type filter hook postrouting priority 300;
        oifname "{interface}" ip saddr {address} tcp sport {{ {ports} }} ip saddr set {reverse_proxy}
    }}
"""
"""HAProxy runs on this node too, and here it sees the device's own address. The packets are rewritten outside of connection
tracking, since the gate drops translated connections to an address that another node holds (`failover.system.nat_rules`)."""
LIMIT_DROP_IN = f"/etc/systemd/system/{UNIT}.d/limit.conf"
LIMIT_TEXT = f"""\
[Service]
ExecStartPre={format_step(UnitStep.PREPARE_FIREWALL)}
ExecStartPre={{await_devices}}
Restart=on-failure
RestartSec=3
"""
"""The tunnel does not open without the rules that limit what devices reach, or with a list of devices that may be old."""
DEVICES_CONFIRMED = "/run/picluster/vpn-devices-confirmed"
"""The file without which the VPN does not start (`picluster.sites.missed_access_rules`)."""


def find_vpn_service(inventory: Inventory) -> Service | None:
    return next((service for service in inventory.services if service.unit == UNIT), None)


def add_vpn_rules(root: Table, inventory: Inventory) -> Inventory:
    """Return the inventory with nftables rules and drop-ins added to its WireGuard service, if it has one.

    A mistake is recorded if that service lacks a floating IPv4 address or a single UDP port.
    """
    service = find_vpn_service(inventory)
    if service is None:
        return inventory
    floating = inventory.configuration.find_address(service.address or "")
    ports = [port.number for port in service.ports if port.protocol == "udp"]
    if floating is None or floating.address.version != 4 or len(ports) != 1:
        fix = 'Set an IPv4 floating address, such as address = "wireguard", and ports = ["51820/udp"] to match ListenPort'
        root.findings.add(("services", service.name), "the VPN needs a floating IPv4 address and one UDP port", fix)
        return inventory
    rules = RULES_TEXT.format(
        interface=INTERFACE,
        address=floating.address,
        port=ports[0],
        proxy_chains=_render_reverse_proxy_chains(inventory, floating),
    )
    generated_files = ((RULES, rules), (f"/etc/systemd/system/{UNIT}.d/rules.conf", UNIT_TEXT))
    await_devices = format_step(UnitStep.AWAIT_ACCESS_RULES, service.name, DEVICES_CONFIRMED)
    firewall_files = ((LIMIT_DROP_IN, LIMIT_TEXT.format(await_devices=await_devices)),)
    completed = replace(service, made_files=(*service.made_files, *generated_files), firewall_files=firewall_files)
    return replace(inventory, services=tuple(completed if other is service else other for other in inventory.services))


def _render_reverse_proxy_chains(inventory: Inventory, vpn_address: FloatingAddress) -> str:
    """Return the nftables chains that lead VPN devices to the HAProxy of the node with the tunnel.

    The text is empty if a node may have the tunnel but no reverse proxy; sites then see the VPN's floating address.
    """
    sites = inventory.setting(Sites)
    reverse_proxy = inventory.configuration.find_address(sites.address) if sites else None
    if (
        reverse_proxy is None
        or reverse_proxy.address.version != 4
        or not set(vpn_address.candidate_names) <= set(reverse_proxy.candidate_names)
    ):
        return ""
    return TO_PROXY.format(
        interface=INTERFACE,
        reverse_proxy=reverse_proxy.address,
        ports=", ".join(map(str, HTTP_PORTS)),
        address=vpn_address.address,
    )
