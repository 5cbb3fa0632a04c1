"""The input for the wanted state: one node of an inventory, the controller's files for it, and its facts.

The kind of machine is read from its facts and not from the inventory: whether it is a Pi, has Wi-Fi, runs NetworkManager.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.services import Service
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.steps import Blob

Supply = TypeVar("Supply")

COMMAND_LINE = "/boot/firmware/cmdline.txt"
"""The kernel's command line on a Pi, at the same path in Raspberry Pi OS, Debian and Ubuntu."""
CONTROLLERS = "/sys/fs/cgroup/cgroup.controllers"
OLD_CONTROLLERS = "/proc/cgroups"
WATCHDOG = "/sys/class/watchdog/watchdog0/state"
"""Raspberry Pi's kernels have this file since May 2025 (raspberrypi/linux, pull request 6875)."""
WATCHDOG_DEVICE = "/dev/watchdog0"
VENDOR_WATCHDOG = "/usr/lib/systemd/system.conf.d/40-rpi-enable-watchdog.conf"
NETWORK_MANAGER = "NetworkManager.service"
NETPLAN_PACKAGE = "netplan.io"
UDEV = "systemd-udevd.service"
SSHD_CONFIG = "/etc/ssh/sshd_config"
DEFAULT_AUTHORIZED_KEYS = frozenset({".ssh/authorized_keys", "%h/.ssh/authorized_keys"})
TIME_SERVERS = {"chrony": "chrony.service", "ntpsec": "ntpsec.service", "openntpd": "openntpd.service"}
"""Packages that set the clock, and their units, where the user chose another one than systemd's."""
CONTEXT_QUERY = FactsQuery(
    files=("/etc/passwd", "/etc/group", COMMAND_LINE, CONTROLLERS, OLD_CONTROLLERS, WATCHDOG, VENDOR_WATCHDOG, SSHD_CONFIG),
    devices=(WATCHDOG_DEVICE,),
    packages=("raspberrypi-sys-mods", "rpi-swap", "dphys-swapfile", "tzdata", NETPLAN_PACKAGE, *TIME_SERVERS),
    units=(NETWORK_MANAGER, UDEV, "ssh.service", "avahi-daemon.service"),
)
"""The facts that decide which resources a node gets."""


@frozen_dataclass
class SourceFile:
    """A file beside the inventory, which is copied to nodes."""

    content: bytes = field(repr=False)
    mode: int


@frozen_dataclass
class BackupMaterial:
    """What nodes need to make backups; all empty where nothing is backed up."""

    password: bytes = field(default=b"", repr=False)
    """The password of the repository."""
    key: bytes = field(default=b"", repr=False)
    """The private key by which nodes log in where the repository is."""
    public_key: str = ""
    environment: bytes = field(default=b"", repr=False)
    """Credentials for a repository elsewhere, a line `NAME=value` each."""
    cluster: bytes = field(default=b"", repr=False)
    """The inventory and the cluster's secrets, encrypted with a password that nodes do not have."""
    host_keys: Callable[[str], str] = field(default=lambda _node: "", repr=False, hash=False, compare=False)
    """The known host keys of a node, as lines of known_hosts. It is called when the node is planned, since the first login
    may have been a moment ago."""
    paper_key: str = ""
    """The public key by which a new controller reads `cluster` from the node with the repository."""
    is_first_setup: bool = False
    """Whether the password is that of a cluster which is still being set up, and so has no backups."""


@frozen_dataclass
class Material:
    """The controller's files for a node."""

    cluster_key: bytes = field(repr=False)
    """The content of the cluster's key file: `picluster.failover.wire.keys`."""
    inventory_text: bytes = field(repr=False)
    """The inventory exactly as the user wrote it."""
    authorized_key: str
    """The controller's public key, a line of authorized_keys (man 8 sshd)."""
    units: Mapping[str, str] = field(repr=False, hash=False)
    """Texts of the systemd units by name, such as `picluster.service`."""
    sysusers: str = field(repr=False)
    """sysusers.conf, which describes the agent's user."""
    wheels: tuple[Blob, ...] = ()
    """The agent's software for this node. Questions do not need it."""
    software: str = ""
    """A hexadecimal digest of those wheels."""
    service_files: Mapping[str, SourceFile] = field(default_factory=dict, repr=False, hash=False)
    """Files of services, by path relative to the inventory."""
    service_secrets: Mapping[str, bytes] = field(default_factory=dict, repr=False, hash=False)
    """Secrets of services, by name."""
    images: Mapping[str, NodeImage | str] | None = field(default=None, repr=False, hash=False)
    """The images of containers for this node, by their references; a text is the reason why one is not available. None:
    they have not been looked up yet."""
    volume_key: bytes = field(default=b"", repr=False)
    """The key and certificate of the nodes that copy volumes; empty where none are copied."""
    plug_secrets: Mapping[str, str] = field(default_factory=dict, repr=False, hash=False)
    """Passwords of the plugs of other nodes, by the secret's name."""
    backup: BackupMaterial = BackupMaterial()
    erasable: frozenset[tuple[str, str]] = frozenset()
    """The disks whose content the user gave up, each as node and serial number: USB adapters often share a number."""
    supplies: tuple[object, ...] = field(default=(), repr=False)
    """What features have read on the controller (`Needs.supply`)."""

    def find_supply(self, kind: type[Supply]) -> Supply | None:
        """Return the value of this type that a feature has read on the controller, or None if there is none."""
        return next((supply for supply in self.supplies if isinstance(supply, kind)), None)


@frozen_dataclass
class Account:
    """The account with which the controller logs in."""

    name: str
    home: str
    owner: str
    """`user:group`."""


@frozen_dataclass
class NodeContext:
    """Everything from which the wanted state of one node is derived."""

    inventory: Inventory
    node: Node
    material: Material
    facts: Facts
    now_s: float
    """The controller's time."""

    @property
    def is_raspberry_pi(self) -> bool:
        return is_raspberry_pi(self.facts)

    @property
    def is_guest(self) -> bool:
        """Whether the node is a guest: a witness that is not a Pi, such as a laptop or a NAS. A guest only gets what it
        needs to vote."""
        return self.node.role is Role.WITNESS and not self.is_raspberry_pi

    @property
    def has_raspberry_pi_os(self) -> bool:
        """Whether the node runs Raspberry Pi OS. A package tells, since its 64-bit os-release has the ID `debian`."""
        return "raspberrypi-sys-mods" in self.facts.packages

    @property
    def is_candidate(self) -> bool:
        """Whether the node may hold any floating address."""
        return any(self.node.name in floating.candidate_names for floating in self.inventory.configuration.addresses)

    @property
    def wireless_interfaces(self) -> tuple[str, ...]:
        return tuple(interface.name for interface in self.facts.interfaces if interface.wireless)

    @property
    def has_network_manager(self) -> bool:
        return self.is_unit_active(NETWORK_MANAGER)

    @property
    def has_memory_accounting(self) -> bool:
        """Whether the memory controller of the kernel's control groups is enabled."""
        return has_memory_accounting(self.facts)

    @property
    def account(self) -> Account:
        """The login user's account, from /etc/passwd and /etc/group (man 5 passwd), or with the usual home and group if it
        is not listed."""
        user = self.node.access.user
        for fields in self._parse_account_file("/etc/passwd"):
            if fields[0] == user and len(fields) == 7:
                group = next(
                    (name for name, _, number, *_ in self._parse_account_file("/etc/group") if number == fields[3]), user
                )
                return Account(user, fields[5], f"{user}:{group}")
        return Account(user, "/root" if user == "root" else f"/home/{user}", f"{user}:{user}")

    @property
    def has_custom_authorized_keys(self) -> bool:
        """Whether sshd is set to ignore the users' own authorized_keys files, and so would ignore the controller's key."""
        lines = (line.split() for line in self.file_text(SSHD_CONFIG).splitlines())
        configured_paths = [fields[1:] for fields in lines if fields and fields[0].lower() == "authorizedkeysfile"]
        return any(not DEFAULT_AUTHORIZED_KEYS.intersection(paths) for paths in configured_paths)

    def is_unit_active(self, unit: str) -> bool:
        unit_fact = self.facts.units.get(unit)
        return unit_fact is not None and unit_fact.active == "active"

    def file_text(self, path: str) -> str:
        """Return the text of a file as the node has reported it, or an empty string if it has not."""
        return file_text_of(self.facts, path)

    def _parse_account_file(self, path: str) -> list[list[str]]:
        """Return the colon-separated fields of each line of the node's /etc/passwd or /etc/group."""
        return [fields for line in self.file_text(path).splitlines() if len(fields := line.split(":")) >= 4]


def is_raspberry_pi(facts: Facts) -> bool:
    """Return whether the node is a Raspberry Pi, judged by its model or its boot files."""
    return facts.model.startswith("Raspberry Pi") or COMMAND_LINE in facts.files


def has_memory_accounting(facts: Facts) -> bool:
    """Return whether the kernel's control groups count memory, according to the present or the older list of
    controllers."""
    old_controllers = (line.split() for line in file_text_of(facts, OLD_CONTROLLERS).splitlines())
    return "memory" in file_text_of(facts, CONTROLLERS).split() or ["memory", "1"] in (
        [*fields[:1], *fields[3:]] for fields in old_controllers
    )


def find_watchdog_state(facts: Facts) -> str:
    """Return `active`, `inactive` or `unknown`, or an empty string if the machine has no hardware watchdog."""
    return file_text_of(facts, WATCHDOG).strip() or facts.watchdog or ("unknown" if WATCHDOG_DEVICE in facts.devices else "")


def file_text_of(facts: Facts, path: str) -> str:
    """Return the text of a file as the node has reported it, or an empty string if it has not."""
    file = facts.files.get(path)
    return (file.content or b"").decode(errors="replace") if file else ""


@frozen_dataclass
class NodeImage:
    """The variant of an image for one node."""

    reference: str
    """The image's name as the inventory has it, with its registry."""
    number: str
    """Podman's ID of it: the SHA-256 of its configuration, hexadecimal."""
    manifest: bytes
    digest: str
    """The SHA-256 of its original manifest, hexadecimal. An image that a node has given is sent with another one."""
    parts: tuple[Blob, ...]
    """The image's configuration and layers."""
    volumes: tuple[str, ...] = ()
    """The paths that it declares as VOLUME."""
    health: tuple[str, ...] = ()
    """The command of its HEALTHCHECK."""
    release: str = ""
    """The digest that its tag had: the same for all kinds of boards."""


def list_planned_services(inventory: Inventory, node: Node) -> tuple[Service, ...]:
    """Return the services that the inventory plans for a node, regardless of its devices and memory."""
    return tuple(
        service
        for service in inventory.services
        if node.name in {candidate.name for candidate in inventory.candidates(service)}
    )
