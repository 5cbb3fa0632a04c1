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
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import TypeVar

from picluster.core.model.encoding import decode
from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.permissions import how_to_close, is_private
from picluster.errors import InventoryError, Mistake
from picluster.failover.wire.keys import Keyring
from picluster.inventory.files import read_file, read_inventory, unreadable
from picluster.inventory.toml.syntax import parse, plain
from picluster.inventory.value_reader import Findings, Schema, Table, quoted, suggestion

Value = TypeVar("Value")

CONFIGURATION_KEYS: Schema = {
    "": ("node", "inventory", "key_file", "run_dir", "mode", "hosts", "loopback"),
    "loopback": ("ports", "switch"),
}
LARGEST_KEY_FILE = 4_096
"""In bytes. Two keys take 130; the rest is for comments."""
LARGEST_FILE = 1 << 20
"""In bytes. The digest of a file covers at most so many."""


class Mode(enum.Enum):
    """How an agent implements floating addresses."""

    KERNEL = "kernel"
    """An address on an interface of this machine."""
    LOOPBACK = "loopback"
    """A UDP port on 127.0.0.1 that only the holder binds: for tests and demos without privileges."""


@dataclass(frozen=True, slots=True)
class Place:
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


@dataclass(frozen=True, slots=True)
class AgentConfiguration(Place):
    """The whole configuration of an agent."""

    keyring: Keyring = field(kw_only=True)
    """The cluster's secret."""
    digest: str = ""
    """`digest_of` the three files. Other programs compare it to see whether the agent runs with the present files."""

    @property
    def fixed_at_start(self) -> dict[str, object]:
        """The settings that an agent cannot change while it runs, by their names for users."""
        return {
            "the cluster's name": self.inventory.cluster,
            "this node's name": self.node.name,
            "its role": self.node.role,
            "its port": self.node.port,
            "its serial number": self.node.serial,
            "mode": self.mode,
            "hosts": self.hosts,
            "run_dir": self.run_dir,
            "loopback.ports": tuple(sorted(self.loopback_ports.items())),
            "loopback.switch": self.switch,
        }


def read_configuration(path: Path) -> AgentConfiguration:
    """Reads the agent's configuration file, the inventory and the key file that it names.

    Raises InventoryError with every mistake of the three; a key is never quoted.
    """
    root = _read_root(path)
    elsewhere: list[Mistake] = []
    inventory_file = _path(root, "inventory", "cluster.toml", path)
    key_file = _path(root, "key_file", "cluster.key", path)
    # Before the files are read: if one changes meanwhile, the digest is out of date, and a comparison shows that they have
    # to be read again.
    digest = digest_of(path, inventory_file, key_file)
    inventory = _collected(elsewhere, read_inventory, inventory_file)
    keyring = _collected(elsewhere, read_keyring, key_file)
    place = _place(root, path, inventory, inventory_file)
    if root.findings.mistakes or elsewhere or place is None or keyring is None:
        raise InventoryError([*root.findings.mistakes, *elsewhere])
    known = {part.name: getattr(place, part.name) for part in fields(Place)}
    return AgentConfiguration(**known, keyring=keyring, digest=digest)


def read_place(path: Path) -> Place:
    """The same without the key, for other programs of the node. Raises InventoryError with every mistake of the two
    files."""
    root = _read_root(path)
    elsewhere: list[Mistake] = []
    inventory_file = _path(root, "inventory", "cluster.toml", path)
    place = _place(root, path, _collected(elsewhere, read_inventory, inventory_file), inventory_file)
    if root.findings.mistakes or elsewhere or place is None:
        raise InventoryError([*root.findings.mistakes, *elsewhere])
    return place


def _read_root(path: Path) -> Table:
    text = plain(read_file(path, "Name the agent's configuration file with --config").text)
    return Table(Findings(str(path), text, CONFIGURATION_KEYS), parse(text, str(path)))


def digest_of(*files: Path) -> str:
    """SHA-256, hexadecimal, of the hexadecimal SHA-256 digests of these files in a row; empty where one cannot be read."""
    whole = hashlib.sha256()
    for file in files:
        try:
            with file.open("rb") as stream:
                content = stream.read(LARGEST_FILE)
        except OSError:
            return ""
        whole.update(hashlib.sha256(content).hexdigest().encode())
    return whole.hexdigest()


def read_keyring(path: Path) -> Keyring:
    """Reads the cluster's key file. Raises InventoryError, also where users other than its owner can read it."""
    try:
        with path.open("rb") as file:
            open_to_others = not is_private(path)
            content = file.read(LARGEST_KEY_FILE)
    except OSError as error:
        raise unreadable(path, error, "Copy the cluster's key file there, with mode 600") from error
    if open_to_others:
        fix = f"Run: {how_to_close(path)}; and if others use this machine, make a new key"
        raise InventoryError([Mistake(str(path), None, "", "users other than its owner can read the cluster key", fix)])
    return Keyring.parse(decode(content, str(path), lenient=True).text, str(path))


def _place(root: Table, path: Path, inventory: Inventory | None, inventory_file: Path) -> Place | None:
    """The value; None where a part of it is missing, which has been recorded as a mistake."""
    node = _read_node(root, inventory)
    mode = Mode(root.choice("mode", tuple(mode.value for mode in Mode), Mode.KERNEL.value))
    hosts = _read_hosts(root)
    section = root.section("loopback")
    ports = _read_ports(root, section, mode, inventory)
    switch = section.whole("switch", 1, 65_535, 18_000) if "switch" in section else None
    run_dir = _path(root, "run_dir", "/run/picluster", path)
    if node is None or inventory is None:
        return None
    return Place(node, inventory, run_dir, mode, hosts, ports, switch, inventory_file, path.parent)


def _read_node(root: Table, inventory: Inventory | None) -> Node | None:
    name = root.text("node", '"pi1"', required=True)
    if name is None or inventory is None:
        return None
    node = inventory.node(name)
    if node is None:
        root.add("node", f"{quoted(name)} is not in the inventory", suggestion(name, inventory.node_names))
    return node


def _read_hosts(root: Table) -> tuple[str, ...]:
    """The addresses in their canonical form, in which they are compared with those of this machine."""
    hosts = []
    example = '["192.168.1.11"]'
    for host in root.names("hosts", example) or ():
        try:
            hosts.append(str(ipaddress.ip_address(host)))
        except ValueError:
            root.add("hosts", f"{quoted(host)} is not an IP address", f"Write addresses of this machine, such as {example}")
    return tuple(hosts)


def _read_ports(root: Table, section: Table, mode: Mode, inventory: Inventory | None) -> Mapping[str, int]:
    ports = section.numbers("ports", 1, 65_535, "{ web = 18080 }")
    if mode is Mode.KERNEL:
        if "loopback" in root:
            root.add("loopback", 'it has no effect unless mode = "loopback"', "Leave it out, or change the mode")
        return {}
    names = tuple(floating.name for floating in inventory.configuration.addresses) if inventory else tuple(ports)
    for name in ports:
        if name not in names:
            section.add("ports", f"{quoted(name)} is not a floating address of the inventory", suggestion(name, names))
    for name in names:
        if name not in ports:
            section.add("ports", f"floating address {name} has no port", f"Add one, such as ports = {{ {name} = 18080 }}")
    if len(set(ports.values())) < len(ports):
        section.add("ports", "two floating addresses share a port", "Give each its own")
    return ports


def _path(root: Table, key: str, default: str, path: Path) -> Path:
    named = root.text(key, quoted(default))
    if named is not None and "\0" in named:
        root.add(key, f"{quoted(named)} is not a path", f"Write {key} = {quoted(default)}")
        named = None
    return path.parent / (named or default)


def _collected(mistakes: list[Mistake], read: Callable[[Path], Value], path: Path) -> Value | None:
    """What was read, or None with its mistakes added to the others."""
    try:
        return read(path)
    except InventoryError as error:
        mistakes.extend(error.mistakes)
        return None
