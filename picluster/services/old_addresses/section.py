"""The sections `[old_addresses."ADDRESS".ports]`: which ports an old address forwards, and for which senders."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network, collapse_addresses

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Configuration, FloatingAddress, Inventory
from picluster.inventory.site_paths import EVERYONE
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import Findings, Table, quote_value

KEY = "old_addresses"
KEYS = {f"{KEY}.*": ("ports",)}
WEB_PORTS = (80, 443)
PORTS = re.compile(r"([1-9][0-9]{0,4})(?:-([1-9][0-9]{0,4}))?(?:/(tcp|udp))?")
EXAMPLE = f'53 = ["192.168.1.0/24"] or 443 = ["{EVERYONE}"]'


@frozen_dataclass
class ListedPorts:
    address: str
    protocol: str
    first: int
    last: int
    senders: tuple[str, ...] | None
    """The networks that may use the ports, or None for everyone."""

    @property
    def numbers(self) -> range:
        return range(self.first, self.last + 1)


@frozen_dataclass
class OldAddresses:
    addresses: tuple[str, ...] = ()
    """The addresses with a section. One without forwards all published ports for everyone."""
    ports: tuple[ListedPorts, ...] = ()


def get_old_addresses(inventory: Inventory) -> OldAddresses:
    return inventory.setting(OldAddresses) or OldAddresses()


def read_old_addresses(root: Table) -> OldAddresses | None:
    example = f'[{KEY}."192.168.1.11".ports]'
    addresses = []
    ports: list[ListedPorts] = []
    for address, keys in root.read_table(KEY, f"Give each address a section, {example}").items():
        if not _is_ipv4_address(address) or not isinstance(keys, dict):
            root.findings.add((KEY, address), "expected a section for an IPv4 address", f"For example: {example}")
            continue
        addresses.append(address)
        section = Table(root.findings, keys, (KEY, address), f"{KEY}.*")
        ports += _read_ports(section, address)
    return OldAddresses(tuple(addresses), tuple(ports)) if addresses else None


def _is_ipv4_address(text: str) -> bool:
    try:
        IPv4Address(text)
    except ValueError:
        return False
    return True


def _read_ports(section: Table, address: str) -> Iterator[ListedPorts]:
    earlier: dict[str, ListedPorts] = {}
    for key, senders in section.read_table("ports", f"Add a line for each port, such as {EXAMPLE}").items():
        path = (*section.path, "ports", key)
        match = PORTS.fullmatch(key)
        if not match or not int(match[1]) <= int(match[2] or match[1]) < 65_536:
            section.findings.add(path, f"{quote_value(key)} is not a port", 'Write 443, "53/udp" or "8000-8010"')
            continue
        networks = _read_senders(section.findings, path, senders)
        ports = ListedPorts(address, match[3] or "tcp", int(match[1]), int(match[2] or match[1]), networks)
        for other_key, other in earlier.items():
            if other.protocol == ports.protocol and other.first <= ports.last and ports.first <= other.last:
                section.findings.add(path, f"it overlaps with {quote_value(other_key)}", "List each port once")
        earlier[key] = ports
        yield ports


def _read_senders(findings: Findings, path: KeyPath, senders: object) -> tuple[str, ...] | None:
    if not isinstance(senders, list) or not all(isinstance(sender, str) for sender in senders):
        findings.add(path, "expected a list of sources in quotes", f"Use a line such as {EXAMPLE}")
        return ()
    if senders == [EVERYONE]:
        return None
    if not senders:
        fix = f'List the sources, such as ["192.168.1.0/24"] or ["{EVERYONE}"]'
        findings.warn(path, f"no device can use this port at {path[1]}, or at its app's own address", fix)
    networks = []
    for sender in senders:
        try:
            networks.append(IPv4Network(sender))
        except ValueError:
            fix = f'Use an address, a network such as "192.168.1.0/24", or only "{EVERYONE}"'
            findings.add(path, f"{quote_value(sender)} is neither an IPv4 address nor a network", fix)
    return tuple(map(str, collapse_addresses(networks)))


def limit_sites_to_listed_ports(inventory: Inventory) -> Configuration:
    """Clear `leads_to_sites` of each old address that lists no web port, so that no site's name is pointed at it."""
    listed = get_old_addresses(inventory)
    web_ports = (ports for ports in listed.ports if ports.protocol == "tcp")
    with_sites = {ports.address for ports in web_ports if any(number in ports.numbers for number in WEB_PORTS)}

    def limit(floating: FloatingAddress) -> FloatingAddress:
        is_closed = str(floating.address) in listed.addresses and str(floating.address) not in with_sites
        return replace(floating, leads_to_sites=False) if is_closed else floating

    return replace(inventory.configuration, addresses=tuple(map(limit, inventory.configuration.addresses)))
