"""The sections `[nodes.NAME]`: the machines of the cluster, and their addresses. `[access]` has their usual SSH login.

`[nodes.NAME.power]` is the device that can switch a node's power. An inventory contains no passwords, since every node
gets a copy of it: `secret` names a file on the controller.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence

from picluster.core.model.inventory import AUTO, Access, IPAddress, Node, Role
from picluster.core.model.power import DEFAULT_USER, Commands, FenceAgent, Plug, PlugKind, Power
from picluster.features import load_feature_parts
from picluster.inventory.network import Network, read_interface
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value, suggest_option

PLUG_KEYS = ("host", "port", "outlet", "user", "secret")
KINDS: Mapping[str, Sequence[str]] = {
    "shelly": PLUG_KEYS,
    "tasmota": PLUG_KEYS,
    "fence": ("agent", "options", "secret"),
    "command": ("off", "on", "status"),
}
"""The keys of each kind."""
OUTLETS = {PlugKind.SHELLY: (0, 15), PlugKind.TASMOTA: (1, 32)}
"""The first outlet, which is the default, and the last one that the firmware supports."""
HTTP_PORT = 80

HOST = re.compile(r"(?=.{1,253}$)[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*")
"""A host name (RFC 1123)."""
DEVICE_USER = re.compile(r"[!#-9;-\[\]-~]{1,64}")
"""Visible characters, except those with a special meaning in HTTP user names (RFC 7617, RFC 7616)."""
SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
AGENT = re.compile(r"(?:/(?:[^/\x00-\x1f]+/)*)?fence_[A-Za-z0-9_.-]+")
OPTION = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
ACTIONS = ("action", "option")
"""The option for the action: its present and its old name."""
PASSWORD = re.compile(r".*(?:passwd|password)")
"""Options that end like this contain a password; others, such as `password_script`, do not."""
MOST_NODES = 100
LONGEST_LABEL = 64
SERIAL = re.compile(r"[0-9A-Za-z._:-]{1,64}")
MAC_DIGITS = 12
MAC = re.compile(r"[0-9a-f]{2}(?::[0-9a-f]{2}){5}")
USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,31}")
"""Names that useradd(8) accepts on Debian and its relatives, without those that need quotes in a shell."""
ROLES = (Role.MEMBER.value, Role.WITNESS.value)


def read_power(section: Table) -> Power | None:
    """Read the plug, fence agent or commands in a node's section, and record any mistakes. Return None if it has no power
    device, or if a required key is missing or invalid."""
    power = section.find_section("power")
    if power is None:
        return None
    kind = power.read_string("kind", '"shelly"', required=True)
    if kind is None:
        return None
    if kind not in KINDS:
        power.add("kind", f"{quote_value(kind)} is not a valid value", suggest_option(kind, tuple(KINDS)))
        return None
    _refuse_foreign_keys(power, kind)
    match kind:
        case "fence":
            return _read_fence_agent(power)
        case "command":
            return _read_commands(power)
    return _read_plug(power, PlugKind(kind))


def _refuse_foreign_keys(power: Table, kind: str) -> None:
    """Record a mistake for each key that belongs to another kind of power device."""
    for key in dict.fromkeys(key for keys in KINDS.values() for key in keys):
        if key in power and key not in KINDS[kind]:
            other_kinds = " and ".join(quote_value(other_kind) for other_kind, keys in KINDS.items() if key in keys)
            power.add(key, f"belongs to {other_kinds}, not to {quote_value(kind)}", "Delete it")


def _read_plug(power: Table, kind: PlugKind) -> Plug | None:
    """Read the keys of a Shelly or Tasmota plug, and record any mistakes. Return None only if its host is missing or
    invalid."""
    host = power.read_string("host", '"192.168.1.41"', required=True)
    if host is not None and not _is_host(host):
        power.add(
            "host",
            f"{quote_value(host)} is neither an address nor a host name",
            'Use a value such as "192.168.1.41", without http://',
        )
        host = None
    first_outlet, last_outlet = OUTLETS[kind]
    outlet = power.read_integer("outlet", first_outlet, last_outlet, first_outlet)
    port = power.read_integer("port", 1, 65_535, HTTP_PORT)
    user = power.read_string("user", quote_value(DEFAULT_USER))
    if user is not None and not DEVICE_USER.fullmatch(user):
        power.add(
            "user",
            f"{quote_value(user)} is not a valid user name",
            "Use the device's user name, without spaces or colons",
        )
    secret = _read_secret_name(power)
    return None if host is None else Plug(kind, host, outlet, port, user or DEFAULT_USER, secret)


def _is_host(text: str) -> bool:
    """Return whether the text is an IP address or a valid host name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        # No domain name ends in a number (RFC 1123 section 2.1): that is a mistyped address.
        return HOST.fullmatch(text) is not None and not text.rpartition(".")[2].isdigit()
    return True


def _read_secret_name(power: Table) -> str | None:
    """Return the name of the file with the device's password, or None if `secret` is missing or no file name."""
    file_name = power.read_string("secret", '"plugs"')
    if file_name is None or SECRET.fullmatch(file_name):
        return file_name
    power.add("secret", f"{quote_value(file_name)} is not a file name", "Use letters, digits, dots, hyphens and underscores")
    return None


def _read_fence_agent(power: Table) -> FenceAgent | None:
    """Read the keys of a fence agent, and record any mistakes. Return None only if the agent's name is missing or
    invalid."""
    agent = power.read_string("agent", '"fence_ipmilan"', required=True)
    if agent is not None and not AGENT.fullmatch(agent):
        power.add(
            "agent",
            f"{quote_value(agent)} is not a fence agent",
            'Use the agent\'s name, such as "fence_ipmilan", or its full path',
        )
        agent = None
    options = power.read_string_table("options", '{ ip = "192.168.1.2", plug = "3" }')
    for name, value in options.items():
        _check_option(power, name, value)
    secret = _read_secret_name(power)
    return None if agent is None else FenceAgent(agent, tuple(options.items()), secret)


def _check_option(power: Table, name: str, value: str) -> None:
    """Record a mistake if an option of a fence agent is malformed, sets the action, or contains a password.

    Options are passed as lines `name=value` (FenceAgentAPI).
    """
    if not OPTION.fullmatch(name):
        power.add("options", f"{quote_value(name)} is not an option name", "See the agent's manual page")
    elif name.lower() in ACTIONS:
        power.add("options", "picluster sets the action itself", f"Delete {name}")
    elif PASSWORD.fullmatch(name.lower()):
        fix = f"Put {name}=… into a file in the cluster's secrets, and set `secret` to its name"
        power.add("options", "every node gets a copy of this file, so it must not contain a password", fix)
    elif not value.isprintable():
        power.add("options", f"{name} contains a newline or another control character", "Delete it")


def _read_commands(power: Table) -> Commands | None:
    """Read the user's commands `off`, `on` and `status`. Return None if one is missing or invalid."""
    off, on = (power.read_strings(key, f'["my-plug", "pi1", "{key}"]') for key in ("off", "on"))
    status = power.read_strings("status", '["my-plug", "pi1", "status"]')
    return Commands(off, on, status) if off and on and status else None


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
