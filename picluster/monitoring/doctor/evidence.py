"""What was observed, before the checks judge it.

A node reports its `Facts` (as for `picluster up`), its `Signs` (for these checks only), and its agent's status. The
controller adds what it receives on its own network, and how the secrets are stored. None: not available; the checks that
need it report that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypeVar

from picluster.agent.install.agent import CONFIGURATION
from picluster.core.model.backup import RECORDS
from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import Ear, is_container_bridge
from picluster.core.model.serialization import Plain, rebuilt
from picluster.core.model.service_notes import ports_stamp
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.model.status import read_status
from picluster.core.model.vitals import Vitals
from picluster.core.vitals.card_usage import CardUser
from picluster.discovery.scan.hosts import Host
from picluster.discovery.scan.matching import found_among
from picluster.errors import ControlError
from picluster.provision.facts import Facts, Question
from picluster.provision.node_context import LOOKED_AT

AGENT = "picluster.service"
COPY = f"{CONFIGURATION}/cluster.toml"
"""A node's own copy of the inventory."""
LIVED_BY = (f"{CONFIGURATION}/agent.toml", COPY, f"{CONFIGURATION}/cluster.key")
"""The files that an agent runs with, in the order in which its digest includes them."""
NODES = "{nodes}"
"""In a command, the nodes that a finding is about."""
FILE_PORTS = (445, 2049)
"""SMB and NFS."""
FIREWALLS = ("firewalld.service", "nftables.service", "netfilter-persistent.service")
UFW = "/etc/ufw/ufw.conf"
QUESTION = Question(
    files=(*LOOKED_AT.files, UFW, RECORDS),
    secrets=LIVED_BY,
    packages=LOOKED_AT.packages,
    units=(*LOOKED_AT.units, AGENT, *FIREWALLS),
    modules=("loop", "btrfs", "drbd"),
    ports=("all",),
    stamps=(ports_stamp("front-door"),),
)
"""Which of a node's facts the checks need."""


@dataclass(frozen=True, slots=True)
class Speaker:
    """An answer by ARP: the machine that claims an address."""

    address: str
    mac: str


@dataclass(frozen=True, slots=True)
class Questioning:
    """Which addresses were asked for by ARP on one link, and the answers."""

    interface: str
    asked: tuple[str, ...]
    heard: tuple[Speaker, ...]


@dataclass(frozen=True, slots=True)
class Wishes:
    """What the DHCP server offered when a node requested a floating address, or its neighbours."""

    address: str
    """The floating address."""
    wished: tuple[str, ...]
    offered: tuple[str, ...]
    """In the same order; empty where no answer came."""


@dataclass(frozen=True, slots=True)
class PowerSaving:
    """Whether a Wi-Fi interface saves power; None: unknown."""

    interface: str
    on: bool | None


@dataclass(frozen=True, slots=True)
class Fixed:
    """A configuration file that gives a node a floating address permanently."""

    file: str
    address: str


@dataclass(frozen=True, slots=True)
class SecurityUpdates:
    """How many wait on a node, and how long ago apt counted them."""

    count: int
    age_s: float


@dataclass(frozen=True, slots=True)
class Signs:
    """What `picluster.provision.remote.diagnostics` found."""

    answers: tuple[Questioning, ...] | None = None
    """None: it may not send ARP there."""
    wishes: tuple[Wishes, ...] | None = ()
    """From the one node that asked the DHCP server; None as above."""
    power_saving: tuple[PowerSaving, ...] = ()
    bootloader: str | None = None
    """The settings in a Pi's EEPROM, a line `NAME=value` each; None where the firmware does not report them."""
    network_manager: str | None = None
    """NetworkManager's configuration, all its files joined."""
    fixed: tuple[Fixed, ...] = ()
    resolver: str = ""
    """The DNS servers that the node asks, as a resolv.conf (man 5 resolv.conf)."""
    dns_by_ipv6: str | None = None
    """Those that NetworkManager got by IPv6, a line `IP6.DNS[1]:ADDRESS` each; None where it does not run."""
    dns_devices: str | None = None
    """The MACs of devices that asked the node for names, as `nft` lists them; None where nobody counts."""
    databases: tuple[str, ...] = ()
    """SQLite databases on folders that the node shares at the moment."""
    card_users: tuple[CardUser, ...] = ()
    """The largest ones, if its card is nearly full."""
    card_written_bytes: int | None = None
    """What was written to its SD card since the boot; None if it has none."""
    security_updates: SecurityUpdates | None = None
    """None if apt has not counted them."""


@dataclass(frozen=True, slots=True)
class ExaminedNode:
    """One node that was examined."""

    node: str
    """Its name in the inventory; where there is none, its host name."""
    facts: Facts
    signs: Signs = Signs()
    snapshot: ClusterSnapshot | None = None
    """The cluster as its agent sees it."""
    asked_s: float | None = None
    """When the controller asked it, by the controller's clock, in seconds since 1970; None where a node examines itself."""
    vitals: Vitals = Vitals()
    """The board's sensor readings."""
    sensed: bool = False
    """Whether a companion reads its sensors. Otherwise its vitals are the few that its facts contain."""
    gaps: tuple[str, ...] | None = None
    """What its kernel lacks to enforce a lease, tested by a separate process; None where only the agent can tell."""

    @property
    def own_view(self) -> NodeView | None:
        """What its agent reports about itself."""
        nodes = self.snapshot.nodes if self.snapshot is not None else ()
        return next((node for node in nodes if self.facts.agent is not None and node.name == self.facts.agent.node), None)

    @property
    def macs(self) -> frozenset[str]:
        return frozenset(interface.mac for interface in self.facts.interfaces)

    @property
    def addresses(self) -> Mapping[str, str]:
        """The addresses at which other machines reach it, without prefix lengths, each with the MAC of its interface."""
        return {
            address.partition("/")[0]: interface.mac
            for interface in self.facts.interfaces
            if not is_container_bridge(interface.name)
            for address in interface.addresses
        }


@dataclass(frozen=True, slots=True)
class Unreached:
    """A node that could not be examined."""

    why: str
    distrusted: bool = False
    """Whether something answers there, with another host key than the node's."""


@dataclass(frozen=True, slots=True)
class Network:
    """What this machine observes on its own network."""

    hosts: tuple[Host, ...] = ()
    ears: tuple[Ear, ...] = ()
    open_doors: frozenset[str] = frozenset()
    """Addresses of silent Pis that take SSH."""
    failure: tuple[str, ...] = ()
    """Why mDNS does not work on this machine; empty where it does."""


@dataclass(frozen=True, slots=True)
class Keeping:
    """How the cluster's secrets are stored."""

    directory: str
    problem: str = ""
    """Why they cannot be used as they are."""
    newest: str = ""
    """The secret that was changed last."""
    changed_s: float = 0.0
    """When, in seconds since 1970."""
    copied_s: float | None = None
    """When a backup of them was last noted; None: never."""
    looked_s: float = 0.0
    """When this was checked."""


Found = TypeVar("Found")


@dataclass(frozen=True, slots=True)
class Gatherer:
    """Finds on the controller what the checks of a feature need."""

    gather: Callable[[Path, Inventory, Keeping], object | None]
    """Gets the inventory with its path, and the state of its secrets. Returns None where the feature is not used."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """Everything that the checks may use."""

    patients: Sequence[ExaminedNode]
    inventory: Inventory | None = None
    digest: str = ""
    """SHA-256 of the inventory's text, hexadecimal; empty where it is the node's own copy."""
    place: str = ""
    """The inventory, as people name it; empty where this machine examines itself."""
    unreached: Mapping[str, Unreached] = field(default_factory=dict)
    network: Network | None = None
    keeping: Keeping | None = None
    gathered: tuple[object, ...] = ()
    """What the controller has found for the checks of features."""
    program: str = "picluster"
    """How root calls picluster on this machine."""

    def found(self, kind: type[Found]) -> Found | None:
        """The gathered value of this type, if there is one."""
        return next((value for value in self.gathered if isinstance(value, kind)), None)

    def owner(self, mac: str) -> str:
        """The node whose interface that is; empty for machines outside the cluster."""
        return next((patient.node for patient in self.patients if mac in patient.macs), "")

    def questionings(self) -> Iterator[tuple[ExaminedNode, Questioning]]:
        """The nodes that asked by ARP, each with its answers."""
        for patient in self.patients:
            for probe in patient.signs.answers or ():
                if not is_container_bridge(probe.interface):
                    yield patient, probe

    # ── commands that fix ───────────────────────────────────────────────────────────────────────────────────────────────

    def there(self, command: str, nodes: str = NODES) -> str:
        """The command that runs a shell line as root on nodes, by default on those that the finding is about."""
        return f"picluster run -i {self.place} -l {nodes} --root -- {command}" if self.place else f"sudo {command}"

    def up(self, *options: str, nodes: str = NODES) -> str:
        """The command that sets up nodes as the inventory says."""
        return " ".join(["picluster up", *([self.place] if self.place else ()), "--limit", nodes, *options])


def asked_about(inventory: Inventory | None, network: Network | None = None) -> dict[str, tuple[str, ...]]:
    """The arguments of `picluster.provision.remote.diagnostics`: the IPv4 addresses of the cluster's machines, those that
    float, and the folders that it shares."""
    if inventory is None:
        return {"addresses": (), "floating": (), "shared": ()}
    floating = [floating.address for floating in inventory.configuration.addresses]
    written = [node.address for node in inventory.nodes if node.address is not None]
    found = found_among(network.hosts, inventory)[0] if network is not None else ()
    heard = [host for match in found if match.node for host in match.host.addresses]
    known = dict.fromkeys(map(str, (*written, *heard, *floating)))
    return {
        "addresses": tuple(address for address in known if ":" not in address),
        "floating": tuple(str(address) for address in floating if address.version == 4),
        "shared": shared_folders(inventory),
    }


def shared_folders(inventory: Inventory) -> tuple[str, ...]:
    """The data of services at the ports of SMB and NFS."""
    serving = (service for service in inventory.services if any(port.number in FILE_PORTS for port in service.ports))
    return tuple(dict.fromkeys(volume.path for service in serving for volume in service.volumes))


def read_examined(node: str, facts: Facts, data: Mapping[str, Plain]) -> ExaminedNode:
    """From what the node program reports besides the facts. Without a status no agent answers; an agent of another version
    may have no snapshot either. Raises TypeError or ValueError if `data` are no signs."""
    snapshot = None
    with suppress(ControlError):
        snapshot = read_status(data.get("status")).cluster
    patient = ExaminedNode(node, facts, rebuilt(Signs, dict(data)), snapshot)
    vitals = patient.own_view.vitals if patient.own_view is not None else None
    return replace(patient, vitals=_refreshed(vitals or _vitals_of(facts), facts), sensed=vitals is not None)


def _vitals_of(facts: Facts) -> Vitals:
    return Vitals(disk_read_only=facts.read_only, clock_synchronised=facts.synchronised, uptime_s=int(facts.uptime_s))


def _refreshed(vitals: Vitals, facts: Facts) -> Vitals:
    """Readings may be half a minute old, and a disk can fill up in less; the facts are newer."""
    room = facts.used_bytes + facts.free_bytes
    return replace(vitals, disk_percent=-(-100 * facts.used_bytes // room)) if room else vitals
