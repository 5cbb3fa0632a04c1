"""The sections `[nodes.NAME]`: the machines of the cluster, and their addresses."""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.core.model.inventory import AUTO, Access, IPAddress, Node, Role
from picluster.features import parts
from picluster.inventory.access import read_own_access
from picluster.inventory.network import Network, read_interface
from picluster.inventory.power import read_power
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quoted

MOST_NODES = 100
LONGEST_LABEL = 64
SERIAL = re.compile(r"[0-9A-Za-z._:-]{1,64}")
MAC_DIGITS = 12
MAC = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
ROLES = (Role.MEMBER.value, Role.WITNESS.value)


def read_nodes(sections: Mapping[str, Table], network: Network, access: Access, root: Table) -> dict[str, Node]:
    """All nodes by name, in the order of the file."""
    if not sections:
        root.add("nodes", "no node is named", "Add a section such as [nodes.pi1] for each Pi; it may be empty")
    if len(sections) > MOST_NODES:
        root.add("nodes", f"{len(sections)} nodes are too many", f"Use at most {MOST_NODES}, or make two clusters")
    nodes = {name: _read_node(name, section, network, access) for name, section in sections.items()}
    _check_unique(sections, nodes)
    return nodes


def _read_node(name: str, section: Table, network: Network, access: Access) -> Node:
    return Node(
        name=name,
        role=Role(section.choice("role", ROLES, Role.MEMBER.value)),
        address=_read_address(section, network),
        port=section.whole("port", 1, 65_535, network.port),
        serial=_read_serial(section),
        mac=_read_mac(section),
        interface=read_interface(section, AUTO) if "interface" in section else None,
        power=read_power(section),
        switch=_read_label(section, "switch", "desk"),
        power_strip=_read_label(section, "power_strip", "shelf"),
        access=read_own_access(section, access),
        settings=settings_of(section),
    )


def settings_of(section: Table) -> tuple[object, ...]:
    """The values of features, read from a node's section."""
    found = (part.read_node(section) for part in parts("inventory", Section) if part.read_node is not None)
    return tuple(node for node in found if node is not None)


def _read_address(section: Table, network: Network) -> IPAddress | None:
    address = section.address("address", network.example_host)
    if address is None or not network.accepts(section, "address", address):
        return None
    return address


def _read_serial(section: Table) -> str | None:
    """Pis have hexadecimal serial numbers; they are compared in lower case, as the kernel prints them."""
    example = '"10000000abcdef01"'
    value = section.text("serial", example)
    if value is None:
        return None
    if not SERIAL.fullmatch(value):
        fix = f"Write the content of /proc/device-tree/serial-number on that Pi, such as serial = {example}"
        section.add("serial", f"{quoted(value)} is not a serial number", fix)
        return None
    return value.lower().removeprefix("0x")


def _read_mac(section: Table) -> str | None:
    """MACs as the kernel prints them: in lower case, with colons."""
    example = '"dc:a6:32:01:02:03"'
    value = section.text("mac", example)
    if value is None:
        return None
    mac = value.lower().replace("-", ":")
    if not MAC.fullmatch(mac):
        digits = re.sub(r"[^0-9a-f]", "", mac)
        meant = quoted(":".join(re.findall("..", digits))) if len(digits) == MAC_DIGITS else ""
        fix = f"Write mac = {meant}" if meant else f"Write the one that `ip link` shows on that Pi, such as mac = {example}"
        section.add("mac", f"{quoted(value)} is no MAC", fix)
        return None
    return mac


def _read_label(section: Table, key: str, example: str) -> str | None:
    """A user's label of a device, which is only compared and shown."""
    value = section.text(key, quoted(example))
    if value is None or (value.strip() and value.isprintable() and len(value) <= LONGEST_LABEL):
        return value
    section.add(key, f"{quoted(value)} is not a name", f"Write {key} = {quoted(example)}, the same for all nodes on it")
    return None


def _check_unique(sections: Mapping[str, Table], nodes: Mapping[str, Node]) -> None:
    """Notes serial numbers and MACs that two nodes have."""
    serials = {name: node.serial for name, node in nodes.items() if node.serial is not None}
    macs = {name: node.mac for name, node in nodes.items() if node.mac is not None}
    where = "Every board has its own: on that Pi, see"
    _check_different(sections, "serial", "serial number", serials, f"{where} /proc/device-tree/serial-number")
    _check_different(sections, "mac", "MAC", macs, f"{where} `ip link`")


def _check_different(sections: Mapping[str, Table], key: str, what: str, values: Mapping[str, str], fix: str) -> None:
    owners: dict[str, str] = {}
    for name, value in values.items():
        if value in owners:
            sections[name].add(key, f"{owners[value]} has the same {what}", fix)
        owners.setdefault(value, name)
