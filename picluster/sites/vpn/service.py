"""Completes the service of the recipe `wireguard` with what follows from the rest of the inventory."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.unit_steps import UnitStep, format_step
from picluster.inventory.value_reader import Table

INTERFACE = "picluster"
UNIT = f"wg-quick@{INTERFACE}.service"
CONFIGURATION = f"/etc/wireguard/{INTERFACE}.conf"
TEMPLATE = "/etc/wireguard/device.template"
"""The settings for new devices. They are a file of the service, so that backups have them."""
UNIT_TEXT = """\
[Service]
ExecStartPre=/bin/sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
# wg-quick adds routes to devices only when it starts.
ExecReload=/bin/sh -c 'wg show %i allowed-ips | grep -o "[0-9.]*/32" | xargs -r -n 1 ip route replace dev %i to'
"""
LIMIT_TEXT = f"[Service]\nExecStartPre={format_step(UnitStep.PREPARE_FIREWALL)}\n"
"""The tunnel does not open without the rules that limit what devices reach."""


def find_vpn_service(inventory: Inventory) -> Service | None:
    """Return the inventory's WireGuard service, or None if there is none."""
    return next((service for service in inventory.services if service.unit == UNIT), None)


def add_vpn_drop_ins(root: Table, inventory: Inventory) -> Inventory:
    """Return the inventory with drop-ins added to its WireGuard service, if it has one.

    A mistake is recorded if that service lacks a floating IPv4 address or a single UDP port.
    """
    service = find_vpn_service(inventory)
    if service is None:
        return inventory
    floating = inventory.configuration.find_address(service.address or "")
    ports = [port.number for port in service.ports if port.protocol == "udp"]
    if floating is None or floating.address.version != 4 or len(ports) != 1:
        fix = 'Write address = "wireguard" for one with IPv4, and ports = ["51820/udp"] as its ListenPort'
        root.findings.add(("services", service.name), "the VPN needs a floating IPv4 address and one UDP port", fix)
        return inventory
    drop_ins = f"/etc/systemd/system/{UNIT}.d"
    made_files = (*service.made_files, (f"{drop_ins}/rules.conf", UNIT_TEXT))
    completed = replace(service, made_files=made_files, firewall_files=((f"{drop_ins}/limit.conf", LIMIT_TEXT),))
    return replace(inventory, services=tuple(completed if other is service else other for other in inventory.services))
