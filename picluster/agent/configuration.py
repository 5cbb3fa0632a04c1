"""The agent's own configuration file: which node of which inventory this machine is, and the path of the cluster's key.

The inventory is the same file on every node; this file has what differs between nodes. This module reads three files
(configuration, inventory, key) and reports the mistakes of all three at once.

    node = "pi1"                  # the name of this node; the only key without a default
    inventory = "cluster.toml"    # paths are relative to this file
    key_file = "cluster.key"      # the cluster's secret, mode 0600
    run_dir = "/run/picluster"    # control socket and boot record
    mode = "kernel"               # or "loopback": a floating address is a UDP port on 127.0.0.1
    hosts = []                    # own addresses to listen on and to announce; empty: all
    [loopback]
    ports = { web = 18080 }       # with mode = "loopback", the port in place of each floating address
    switch = 18000                # optional: send all datagrams through a relay on this port of 127.0.0.1

`picluster.failover.wire.keys` describes the key file.
"""

from __future__ import annotations

import enum
import hashlib
import ipaddress
from collections.abc import Callable, Mapping
from dataclasses import field, fields
from pathlib import Path
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.text_encoding import decode
from picluster.core.portable.permissions import is_private, suggest_make_private_command
from picluster.errors import InventoryError, Mistake
from picluster.failover.wire.keys import Keyring
from picluster.inventory.files import build_unreadable_error, read_file, read_inventory
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.value_reader import Findings, Schema, Table, quote_value, suggest_option

Value = TypeVar("Value")

CONFIGURATION_KEYS: Schema = {
    "": ("node", "inventory", "key_file", "run_dir", "mode", "hosts", "loopback"),
    "loopback": ("ports", "switch"),
}
LARGEST_KEY_FILE = 4_096
"""The most bytes that are read of a key file. Two keys take 130; the rest is for comments."""
LARGEST_FILE = 1 << 20
"""The most bytes of a file that its digest covers."""


class Mode(enum.Enum):
    """How an agent implements floating addresses."""

    KERNEL = "kernel"
    """An address on an interface of this machine."""
    LOOPBACK = "loopback"
    """A UDP port on 127.0.0.1 that only the holder binds: for tests and demos without privileges."""


@frozen_dataclass
class NodeSettings:
    """This machine's node and inventory, and how its programs reach each other."""

    node: Node
    """The node that this machine is."""
    inventory: Inventory
    run_dir: Path
    mode: Mode = Mode.KERNEL
    hosts: tuple[str, ...] = ()
    """This machine's addresses to listen on and to announce, IPv6 ones with their zone if needed; empty: all."""
    loopback_ports: Mapping[str, int] = field(default_factory=dict, hash=False)
    """UDP port by floating address; empty unless the mode is loopback."""
    switch: int | None = None
    """UDP port on 127.0.0.1 of the relay for all datagrams; None: they go directly to the peers."""
    inventory_file: Path = Path("cluster.toml")
    """The path of the inventory."""
    directory: Path = Path("/etc/picluster")
    """The directory of the configuration file."""


@frozen_dataclass
class AgentConfiguration(NodeSettings):
    """The whole configuration of an agent."""

    keyring: Keyring = field(kw_only=True)
    """The cluster's secret."""
    digest: str = ""
    """The digest of the three files. Other programs compare it to see whether the agent runs with the present files."""
    public_digest: str = ""
    """The same without the key, which the companion cannot read."""

    @property
    def fixed_at_start(self) -> dict[str, object]:
        """The settings that an agent cannot change while it runs, by their names for users."""
        return {
            **list_fixed_settings(self.inventory, self.node),
            "mode": self.mode,
            "hosts": self.hosts,
            "run_dir": self.run_dir,
            "loopback.ports": tuple(sorted(self.loopback_ports.items())),
            "loopback.switch": self.switch,
        }


def list_fixed_settings(inventory: Inventory, node: Node) -> dict[str, object]:
    """Return what a node's agent takes from the inventory only at its start. It refuses a reload that changes any of it, so
    `up` restarts it."""
    return {
        "the cluster's name": inventory.cluster,
        "this node's name": node.name,
        "its role": node.role.value,
        "its port": node.port,
        "its serial number": node.serial,
    }


def read_configuration(path: Path) -> AgentConfiguration:
    """Read the agent's configuration file, and the inventory and the key file that it names.

    Raises InventoryError with every mistake of the three; a key is never quoted.
    """
    root = _read_root_table(path)
    other_mistakes: list[Mistake] = []
    inventory_file = _read_path(root, "inventory", "cluster.toml", path)
    key_file = _read_path(root, "key_file", "cluster.key", path)
    # Before the files are read: if one changes meanwhile, the digest is out of date, and a comparison shows that they have
    # to be read again.
    digest = compute_files_digest(path, inventory_file, key_file)
    public_digest = compute_files_digest(path, inventory_file)
    inventory = _read_collecting_mistakes(other_mistakes, read_inventory, inventory_file)
    keyring = _read_collecting_mistakes(other_mistakes, read_keyring, key_file)
    settings = _build_node_settings(root, path, inventory, inventory_file)
    if root.findings.mistakes or other_mistakes or settings is None or keyring is None:
        raise InventoryError([*root.findings.mistakes, *other_mistakes])
    shared_fields = {attribute.name: getattr(settings, attribute.name) for attribute in fields(NodeSettings)}
    return AgentConfiguration(**shared_fields, keyring=keyring, digest=digest, public_digest=public_digest)


def read_node_settings(path: Path) -> NodeSettings:
    """Read the agent's configuration file and the inventory, but not the key, for other programs of the node.

    Raises InventoryError with every mistake of the two files.
    """
    root = _read_root_table(path)
    other_mistakes: list[Mistake] = []
    inventory_file = _read_path(root, "inventory", "cluster.toml", path)
    settings = _build_node_settings(
        root, path, _read_collecting_mistakes(other_mistakes, read_inventory, inventory_file), inventory_file
    )
    if root.findings.mistakes or other_mistakes or settings is None:
        raise InventoryError([*root.findings.mistakes, *other_mistakes])
    return settings


def _read_root_table(path: Path) -> Table:
    """Parse the agent's configuration file, and return its top-level TOML table."""
    text = normalize_toml_text(read_file(path, "Specify the agent's config file with --config").text)
    return Table(Findings(str(path), text, CONFIGURATION_KEYS), parse_toml(text, str(path)))


def compute_files_digest(*files: Path) -> str:
    """Return the hexadecimal SHA-256 of the files' hexadecimal SHA-256 digests in a row; empty if one cannot be read."""
    combined = hashlib.sha256()
    for file in files:
        try:
            with file.open("rb") as stream:
                content = stream.read(LARGEST_FILE)
        except OSError:
            return ""
        combined.update(hashlib.sha256(content).hexdigest().encode())
    return combined.hexdigest()


def read_keyring(path: Path) -> Keyring:
    """Read the cluster's key file. Raises InventoryError, also if users other than its owner can read it."""
    try:
        with path.open("rb") as file:
            open_to_others = not is_private(path)
            content = file.read(LARGEST_KEY_FILE)
    except OSError as error:
        raise build_unreadable_error(path, error, "Copy the cluster's key file there, with mode 600") from error
    if open_to_others:
        fix = f"Run: {suggest_make_private_command(path)}. If others use this machine, also create a new key"
        raise InventoryError([Mistake(str(path), None, "", "users other than its owner can read the cluster key", fix)])
    return Keyring.parse(decode(content, str(path), lenient=True).text, str(path))


def _build_node_settings(root: Table, path: Path, inventory: Inventory | None, inventory_file: Path) -> NodeSettings | None:
    """Build this node's settings from the configuration's top-level table.

    Returns None if the node or the inventory is missing, which has been recorded as a mistake. `path` is the configuration's
    file. `inventory_file` is where `inventory` came from; it is only stored in the settings.
    """
    node = _read_node(root, inventory)
    mode = Mode(root.read_choice("mode", tuple(mode.value for mode in Mode), Mode.KERNEL.value))
    hosts = _read_hosts(root)
    section = root.section("loopback")
    ports = _read_loopback_ports(root, section, mode, inventory)
    switch = section.read_integer("switch", 1, 65_535, 18_000) if "switch" in section else None
    run_dir = _read_path(root, "run_dir", "/run/picluster", path)
    if node is None or inventory is None:
        return None
    return NodeSettings(node, inventory, run_dir, mode, hosts, ports, switch, inventory_file, path.parent)


def _read_node(root: Table, inventory: Inventory | None) -> Node | None:
    """Return the inventory's node that the key `node` names, or None, as always without an inventory. A missing or unknown
    name is recorded as a mistake."""
    name = root.read_string("node", '"pi1"', required=True)
    if name is None or inventory is None:
        return None
    node = inventory.node(name)
    if node is None:
        root.add("node", f"{quote_value(name)} is not in the inventory", suggest_option(name, inventory.node_names))
    return node


def _read_hosts(root: Table) -> tuple[str, ...]:
    """Return the IP addresses of the key `hosts` in the canonical form in which they are compared with this machine's.

    Invalid ones are recorded as mistakes.
    """
    hosts = []
    example = '["192.168.1.11"]'
    for host in root.read_names("hosts", example) or ():
        try:
            hosts.append(str(ipaddress.ip_address(host)))
        except ValueError:
            root.add(
                "hosts", f"{quote_value(host)} is not an IP address", f"Use this machine's addresses, such as {example}"
            )
    return tuple(hosts)


def _read_loopback_ports(root: Table, section: Table, mode: Mode, inventory: Inventory | None) -> Mapping[str, int]:
    """Return the loopback port of each floating address; empty in kernel mode.

    Unknown addresses, and missing or shared ports, are recorded as mistakes.
    """
    ports = section.read_integer_table("ports", 1, 65_535, "{ web = 18080 }")
    if mode is Mode.KERNEL:
        if "loopback" in root:
            root.add("loopback", 'it has no effect unless mode = "loopback"', "Remove it, or change the mode")
        return {}
    names = tuple(floating.name for floating in inventory.configuration.addresses) if inventory else tuple(ports)
    for name in ports:
        if name not in names:
            section.add(
                "ports", f"{quote_value(name)} is not a floating address of the inventory", suggest_option(name, names)
            )
    for name in names:
        if name not in ports:
            section.add("ports", f"floating address {name} has no port", f"Add one, such as ports = {{ {name} = 18080 }}")
    if len(set(ports.values())) < len(ports):
        section.add("ports", "two floating addresses share a port", "Give each its own port")
    return ports


def _read_path(root: Table, key: str, default: str, path: Path) -> Path:
    """Return the path under `key`, or else the default, relative to the directory of the configuration file at `path`."""
    configured_path = root.read_string(key, quote_value(default))
    if configured_path is not None and "\0" in configured_path:
        root.add(key, f"{quote_value(configured_path)} is not a path", f"Set {key} = {quote_value(default)}")
        configured_path = None
    return path.parent / (configured_path or default)


def _read_collecting_mistakes(mistakes: list[Mistake], read: Callable[[Path], Value], path: Path) -> Value | None:
    """Return `read(path)`. If that raises InventoryError, append its mistakes to `mistakes` and return None."""
    try:
        return read(path)
    except InventoryError as error:
        mistakes.extend(error.mistakes)
        return None
