"""The sections `[nodes.NAME]`: the machines of the cluster, and their addresses. `[access]` has their usual SSH login."""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.core.model.inventory import AUTO, Access, IPAddress, Node, Role
from picluster.features import load_feature_parts
from picluster.inventory.network import Network, read_interface
from picluster.inventory.power import read_power
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value

MOST_NODES = 100
LONGEST_LABEL = 64
SERIAL = re.compile(r"[0-9A-Za-z._:-]{1,64}")
MAC_DIGITS = 12
MAC = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,31}")
"""Names that useradd(8) accepts on Debian and its relatives, without those that need quotes in a shell."""
ROLES = (Role.MEMBER.value, Role.WITNESS.value)


def read_nodes(sections: Mapping[str, Table], network: Network, access: Access, root: Table) -> dict[str, Node]:
    """Read all sections `[nodes.NAME]`, and return the nodes by name in the order of the file. Mistakes are recorded, not
    raised; having no node or too many is recorded on `root`, the file's top-level table."""
    if not sections:
        root.add("nodes", "no nodes are defined", "Add a section such as [nodes.pi1] for each Pi; it may be empty")
    if len(sections) > MOST_NODES:
        root.add("nodes", f"{len(sections)} nodes is too many", f"Use at most {MOST_NODES}, or create two clusters")
    nodes = {name: _read_node(name, section, network, access) for name, section in sections.items()}
    _check_boards_differ(sections, nodes)
    return nodes


def _read_node(name: str, section: Table, network: Network, access: Access) -> Node:
    """Read one section `[nodes.NAME]`, with defaults from `[network]` and `[access]`."""
    return Node(
        name=name,
        role=Role(section.read_choice("role", ROLES, Role.MEMBER.value)),
        address=_read_address(section, network),
        port=section.read_integer("port", 1, 65_535, network.port),
        serial=_read_serial(section),
        mac=_read_mac(section),
        interface=read_interface(section, AUTO) if "interface" in section else None,
        power=read_power(section),
        switch=_read_label(section, "switch", "desk"),
        power_strip=_read_label(section, "power_strip", "shelf"),
        access=read_node_access(section, access),
        settings=read_node_feature_settings(section),
        new_address=_read_new_address(section, network),
    )


def read_node_feature_settings(section: Table) -> tuple[object, ...]:
    settings = (part.read_node(section) for part in load_feature_parts("inventory", Section) if part.read_node is not None)
    return tuple(setting for setting in settings if setting is not None)


def _read_address(section: Table, network: Network) -> IPAddress | None:
    """Return a node's fixed IP address, or None if it is missing or does not fit the network."""
    address = section.read_ip_address("address", network.example_host)
    if address is None or not network.accepts(section, "address", address):
        return None
    return address


def _read_new_address(section: Table, network: Network) -> IPAddress | None:
    address = section.read_ip_address("new_address", network.example_host)
    if address is None or not network.accepts(section, "new_address", address):
        return None
    if address.version != 4 or "address" not in section:
        section.add("new_address", "it must be an IPv4 address, and needs `address` too", "Delete the line")
        return None
    return address


def _read_serial(section: Table) -> str | None:
    """Return a node's serial number in lower case and without `0x`, as the kernel prints it, or None if it is missing or
    invalid. An invalid one is recorded as a mistake."""
    example = '"10000000abcdef01"'
    serial = section.read_string("serial", example)
    if serial is None:
        return None
    if not SERIAL.fullmatch(serial):
        fix = f"Use the contents of /proc/device-tree/serial-number on that Pi, such as serial = {example}"
        section.add("serial", f"{quote_value(serial)} is not a serial number", fix)
        return None
    return serial.lower().removeprefix("0x")


def _read_mac(section: Table) -> str | None:
    """Return a node's MAC in lower case with colons, as the kernel prints it, or None if it is missing or invalid. An
    invalid one is recorded as a mistake."""
    example = '"dc:a6:32:01:02:03"'
    text = section.read_string("mac", example)
    if text is None:
        return None
    mac = text.lower().replace("-", ":")
    if not MAC.fullmatch(mac):
        digits = re.sub(r"[^0-9a-f]", "", mac)
        corrected = quote_value(":".join(re.findall("..", digits))) if len(digits) == MAC_DIGITS else ""
        fix = (
            f"Set mac = {corrected}"
            if corrected
            else f"Use the address that `ip link` shows on that Pi, such as mac = {example}"
        )
        section.add("mac", f"{quote_value(text)} is not a MAC address", fix)
        return None
    return mac


def _read_label(section: Table, key: str, example: str) -> str | None:
    """Return the user's label of a switch or power strip, or None if it is missing or invalid.

    A label is only compared and shown.
    """
    label = section.read_string(key, quote_value(example))
    if label is None or (label.strip() and label.isprintable() and len(label) <= LONGEST_LABEL):
        return label
    section.add(
        key,
        f"{quote_value(label)} is not a valid name",
        f"Set {key} = {quote_value(example)}, using the same name for all nodes that share it",
    )
    return None


def _check_boards_differ(sections: Mapping[str, Table], nodes: Mapping[str, Node]) -> None:
    """Record a mistake for each serial number and each MAC that two nodes have."""
    serials = {name: node.serial for name, node in nodes.items() if node.serial is not None}
    macs = {name: node.mac for name, node in nodes.items() if node.mac is not None}
    hint = "Every board has its own. On that Pi, check"
    _report_duplicates(sections, "serial", "serial number", serials, f"{hint} /proc/device-tree/serial-number")
    _report_duplicates(sections, "mac", "MAC", macs, f"{hint} `ip link`")


def _report_duplicates(sections: Mapping[str, Table], key: str, label: str, values: Mapping[str, str], fix: str) -> None:
    owners: dict[str, str] = {}
    for name, value in values.items():
        if value in owners:
            sections[name].add(key, f"{owners[value]} has the same {label}", fix)
        owners.setdefault(value, name)


def read_access(section: Table) -> Access:
    """Read the SSH login in `[access]`, which is the default for each node."""
    sudo_password = section.read_flag("sudo_password", default=True) if "sudo_password" in section else None
    return _read_login(section, "port", Access(sudo_password=sudo_password))


def read_node_access(section: Table, common: Access) -> Access:
    """Read the SSH login of one node, with `common` as the default. Its port is `ssh_port`, since `port` is the agent's."""
    return _read_login(section, "ssh_port", common)


def _read_login(section: Table, port_key: str, default: Access) -> Access:
    return Access(
        _read_user(section, default.user), section.read_integer(port_key, 1, 65_535, default.port), default.sudo_password
    )


def _read_user(section: Table, default: str) -> str:
    """Return the key `user`, or the default if it is missing or invalid. An invalid name is recorded as a mistake."""
    user = section.read_string("user", quote_value(default))
    if user is None:
        return default
    if not USER.fullmatch(user):
        rule = "up to 32 letters, digits, dots, hyphens and underscores, starting with a letter or underscore"
        section.add("user", f"{quote_value(user)} is not a valid user name", f"Use the user name set on the card: {rule}")
        return default
    return user
