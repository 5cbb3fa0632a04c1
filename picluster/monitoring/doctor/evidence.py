"""What was observed, before the checks judge it.

A node reports its `Facts` (as for `picluster up`), its `Signs` (for these checks only), and its agent's status. The
controller adds what it receives on its own network, and how the secrets are stored. None: not available; the checks that
need it report that.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from pathlib import Path
from typing import TypeVar

from picluster import __version__
from picluster.agent.install.agent import CONFIGURATION
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.backup import BACKUP_RECORDS_PATH
from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import MdnsReception, is_container_bridge
from picluster.core.model.serialization import to_plain
from picluster.core.model.service_notes import ports_stamp_name
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.model.status import read_status
from picluster.core.model.vitals import Vitals
from picluster.discovery.scan.hosts import Host
from picluster.discovery.scan.matching import classify_hosts
from picluster.errors import ControlError
from picluster.monitoring.doctor.signs import ArpProbe, Examination, ProbeTargets, Signs
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import CONTEXT_QUERY
from picluster.provision.nodes.shell import Shell

AGENT = "picluster.service"
EXECUTOR = "picluster-executor.service"
COPY = f"{CONFIGURATION}/cluster.toml"
"""A node's own copy of the inventory."""
AGENT_CONFIGURATION_FILES = (f"{CONFIGURATION}/agent.toml", COPY, f"{CONFIGURATION}/cluster.key")
"""The files that an agent runs with, in the order in which its digest includes them."""
NODES = "{nodes}"
"""The placeholder in a command for the nodes that a finding is about."""
FILE_PORTS = (445, 2049)
"""The ports of SMB and NFS."""
FIREWALLS = ("firewalld.service", "nftables.service", "netfilter-persistent.service")
UFW = "/etc/ufw/ufw.conf"
QUESTION = FactsQuery(
    files=(*CONTEXT_QUERY.files, UFW, BACKUP_RECORDS_PATH),
    secrets=AGENT_CONFIGURATION_FILES,
    devices=CONTEXT_QUERY.devices,
    packages=CONTEXT_QUERY.packages,
    units=(*CONTEXT_QUERY.units, AGENT, EXECUTOR, *FIREWALLS),
    modules=("loop", "btrfs", "drbd"),
    ports=("all",),
    stamps=(ports_stamp_name("front-door"),),
)
"""Which of a node's facts the checks need."""


@frozen_dataclass
class ExaminedNode:
    node: str
    """The node's name in the inventory, or its host name if there is no inventory."""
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
    gathered: tuple[object, ...] = ()
    """What the controller has found there for the checks of features."""

    @property
    def own_view(self) -> NodeView | None:
        """What the node's agent reports about this node itself; None if no agent reports."""
        nodes = self.snapshot.nodes if self.snapshot is not None else ()
        return next((node for node in nodes if self.facts.agent is not None and node.name == self.facts.agent.node), None)

    @property
    def macs(self) -> frozenset[str]:
        return frozenset(interface.mac for interface in self.facts.interfaces)

    @property
    def addresses(self) -> Mapping[str, str]:
        """The node's IP addresses without prefix lengths, each with its interface's MAC. Container bridges are left out."""
        return {
            address.partition("/")[0]: interface.mac
            for interface in self.facts.interfaces
            if not is_container_bridge(interface.name)
            for address in interface.addresses
        }


@frozen_dataclass
class Unreached:
    why: str
    distrusted: bool = False
    """Whether something answers there, with another host key than the node's."""
    is_offline: bool = False
    """Whether this machine has no network."""
    has_refused: bool = False
    """Whether the login has worked, and the node has said why it cannot be examined."""


@frozen_dataclass
class Network:
    """What this machine observes on its own network."""

    hosts: tuple[Host, ...] = ()
    ears: tuple[MdnsReception, ...] = ()
    ssh_addresses: frozenset[str] = frozenset()
    """The addresses of Pis that accept SSH but do not announce themselves by mDNS."""
    failure: tuple[str, ...] = ()
    """Why mDNS does not work on this machine; empty where it does."""


@frozen_dataclass
class SecretsState:
    directory: str
    problem: str = ""
    """Why the secrets cannot be used as they are; empty if they can."""
    newest: str = ""
    """The secret that was changed last."""
    changed_s: float = 0.0
    """When the newest secret was changed, in seconds since 1970."""
    copied_s: float | None = None
    """When a backup of the secrets was last noted; None if never."""
    looked_s: float = 0.0
    """When this was checked."""


Gathered = TypeVar("Gathered")


@frozen_dataclass
class Gatherer:
    """Finds on the controller what the checks of a feature need."""

    gather: Callable[[Path, Inventory, SecretsState], object | None] = lambda *_: None
    """Gets the inventory with its path, and the state of its secrets. Returns None where the feature is not used."""
    look_at_node: Callable[[Inventory, ExaminedNode, Shell], object | None] = lambda *_: None
    """Runs while the controller is logged in to a node that it has examined."""


@frozen_dataclass
class Evidence:
    patients: Sequence[ExaminedNode]
    """The nodes that were examined."""
    inventory: Inventory | None = None
    digest: str = ""
    """SHA-256 of the inventory's text, hexadecimal; empty where it is the node's own copy."""
    place: str = ""
    """The inventory, as people name it; empty where this machine examines itself."""
    unreached: Mapping[str, Unreached] = field(default_factory=dict)
    network: Network | None = None
    keeping: SecretsState | None = None
    """The state of the secrets; None where a node examines itself."""
    gathered: tuple[object, ...] = ()
    """What the controller has found for the checks of features."""
    program: str = "picluster"
    """How root calls picluster on this machine."""

    def find_gathered(self, kind: type[Gathered]) -> Gathered | None:
        """Return the value of this type that a feature gathered on the controller, or None."""
        return next((value for value in self.gathered if isinstance(value, kind)), None)

    def find_node_by_mac(self, mac: str) -> str:
        """Return the name of the node that has this MAC, or an empty string for a machine outside the cluster."""
        return next((examined.node for examined in self.patients if mac in examined.macs), "")

    def arp_probes(self) -> Iterator[tuple[ExaminedNode, ArpProbe]]:
        """Yield each ARP probe with the node that made it, except probes on container bridges."""
        for examined in self.patients:
            for probe in examined.signs.answers or ():
                if not is_container_bridge(probe.interface):
                    yield examined, probe

    # ── commands that fix ───────────────────────────────────────────────────────────────────────────────────────────────

    def build_root_command(self, command: str, nodes: str = NODES) -> str:
        """Return the command that runs a shell line as root on nodes, by default on those that the finding is about."""
        return f"picluster run -i {self.place} -l {nodes} --root -- {command}" if self.place else f"sudo {command}"

    def build_up_command(self, *options: str, nodes: str = NODES) -> str:
        """Return the `picluster up` command with these options, by default for the nodes that the finding is about."""
        return " ".join(["picluster up", *([self.place] if self.place else ()), "--limit", nodes, *options])


def list_probe_targets(inventory: Inventory | None, network: Network | None = None) -> ProbeTargets:
    """Return what all nodes should probe, which leaves out the DHCP server."""
    if inventory is None:
        return ProbeTargets()
    floating = [floating.address for floating in inventory.configuration.addresses]
    inventory_addresses = [node.address for node in inventory.nodes if node.address is not None]
    matches = classify_hosts(network.hosts, inventory)[0] if network is not None else ()
    discovered_addresses = [host for match in matches if match.node for host in match.host.addresses]
    all_addresses = dict.fromkeys(map(str, (*inventory_addresses, *discovered_addresses, *floating)))
    return ProbeTargets(
        addresses=tuple(address for address in all_addresses if ":" not in address),
        floating=tuple(str(address) for address in floating if address.version == 4),
        shared=list_shared_folders(inventory),
    )


def list_shared_folders(inventory: Inventory) -> tuple[str, ...]:
    """Return the volume paths of the services that listen at the ports of SMB or NFS."""
    file_servers = (service for service in inventory.services if any(port.number in FILE_PORTS for port in service.ports))
    return tuple(dict.fromkeys(volume.path for service in file_servers for volume in service.volumes))


def hash_question() -> str:
    """Two programs get the same digest if they have the same version and ask for the same facts."""
    return hashlib.sha256(json.dumps([__version__, to_plain(QUESTION)]).encode()).hexdigest()


def build_examined_node(node: str, examination: Examination) -> ExaminedNode:
    """It has no snapshot if no agent answers, or one whose status cannot be read."""
    facts = examination.facts
    snapshot = None
    with suppress(ControlError):
        snapshot = read_status(examination.signs.status).cluster
    examined = ExaminedNode(node, facts, examination.signs, snapshot)
    vitals = examined.own_view.vitals if examined.own_view is not None else None
    return replace(examined, vitals=_update_disk_usage(vitals or _extract_vitals(facts), facts), sensed=vitals is not None)


def _extract_vitals(facts: Facts) -> Vitals:
    return Vitals(disk_read_only=facts.read_only, clock_synchronised=facts.synchronised, uptime_s=int(facts.uptime_s))


def _update_disk_usage(vitals: Vitals, facts: Facts) -> Vitals:
    """Return the vitals with the disk usage from the facts, which are newer.

    Readings may be half a minute old, and a disk can fill up in less.
    """
    total_bytes = facts.used_bytes + facts.free_bytes
    return replace(vitals, disk_percent=-(-100 * facts.used_bytes // total_bytes)) if total_bytes else vitals
