"""What the nodes have of volumes and services, and from that, where the data of a volume is."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field, fields
from functools import cached_property

from picluster.controller.edits.outdated_copies import AppliedSettings, LocalCopy, read_applied_settings
from picluster.core.app_marks import AppMark, find_latest_marks, parse_marks
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import Service
from picluster.core.node_stores import StoreEntry, identify_entry
from picluster.core.private_values import Values, parse_values
from picluster.inventory.stored import read_installed
from picluster.provision.nodes.requests import Call, call
from picluster.volumes.install.volume_space import COPIES
from picluster.volumes.remote.holdings import HoldingsReport, NodeData, report_holdings
from picluster.volumes.rules.admission import Need, Source, Unknown, admit
from picluster.volumes.rules.data_marks import DataStamp
from picluster.volumes.rules.record import Record, read_record

STORAGE_KINDS = ("btrfs", "drbd")
_LOADING = threading.Lock()


@frozen_dataclass
class DataLocation:
    """Where the data of a volume is."""

    volume: Volume
    """The volume as the nodes know it."""
    kind: str
    """One of `STORAGE_KINDS`; empty: a plain directory."""
    nodes: tuple[str, ...]
    """The node that used a copied volume last; for a plain directory, all nodes that have data or may have some."""


@frozen_dataclass
class DataMigration:
    """A volume begins anew, with a copy of the old data."""

    home: DataLocation
    to: Volume
    copiers: tuple[str, ...]
    """The nodes that copy their data; none if it is in the right directory already."""
    folders: tuple[str, ...] = ()
    """If only one folder goes there, and the old volume stays as it is: its path in each of the two, after a slash."""


@frozen_dataclass
class FirstStart:
    """The node on which a service has to start after the edit, since it takes data from a folder there into its volume."""

    service: str
    address: str
    node: str


@frozen_dataclass
class UnfinishedEdit:
    """An edit that has begun. The nodes keep it until it is complete."""

    nodes: tuple[str, ...] = ()
    stopped: tuple[str, ...] = ()
    """The services that are started again at its end."""
    carries: tuple[DataMigration, ...] = ()
    first_starts: tuple[FirstStart, ...] = ()


@frozen_dataclass
class Holdings(NodeData):
    """What one node has found, with its inventory and its notes as the controller reads them."""

    inventory: Inventory | None = None
    """The installed inventory; None if the node has no valid one."""
    _: KW_ONLY
    records: Mapping[str, Record] = field(default_factory=dict)
    left: Mapping[str, Volume] = field(default_factory=dict)
    """Volumes that were removed from the inventory."""
    journal: UnfinishedEdit | None = None
    marks: tuple[AppMark, ...] = ()
    applied: AppliedSettings = field(default_factory=AppliedSettings)
    stores: tuple[StoreEntry, ...] = ()
    """All that apps have written on the node, except for volumes without replicas."""

    def list_storage_kinds(self, name: str) -> tuple[str, ...]:
        """Return the kinds ("btrfs", "drbd") in which the node's card has a file of the named volume."""
        return tuple(kind for kind in STORAGE_KINDS if f"{name}.{kind}" in self.files)

    def has_data(self, path: str) -> bool:
        """Return whether the directory has files, other than a copy made for the unfinished edit."""
        return path in self.filled and path not in self.made


def request_holdings(paths: Sequence[str] = (), folders: Sequence[str] = (), disks: Sequence[str] = ()) -> Call[Holdings]:
    """`report_holdings` explains the arguments."""
    return call(report_holdings, paths, folders, disks).then(_read_holdings)


def _read_holdings(report: HoldingsReport) -> Holdings:
    with _LOADING:  # the threads of all nodes come at once, mostly with the same text
        inventory = read_installed(report.found.text)
    return Holdings(
        inventory,
        records={name: read_record(stored) for name, stored in report.records.items() if isinstance(stored, list)},
        left={name: from_plain(Volume, stored) for name, stored in report.left.items()},
        journal=from_plain(UnfinishedEdit, report.journal.edit) if report.journal else None,
        marks=tuple(parse_marks(report.orders.splitlines())),
        applied=read_applied_settings(report.applied),
        stores=tuple(map(identify_entry, report.stores)),
        **{member.name: getattr(report.found, member.name) for member in fields(NodeData)},
    )


def find_newest_values(nodes: Iterable[Holdings]) -> dict[str, Values]:
    """Return the private values of each container, from the node that got them last. Damaged files do not count."""
    values = {}
    files = ((time_s, name, text) for holdings in nodes for name, (time_s, text) in holdings.values.items())
    for _, name, text in sorted(files):
        with suppress(ValueError):
            values[name] = parse_values(text)
    return values


@dataclass(frozen=True)
class EditSituation:
    """All that the verdict on an edit depends on: the requested inventory, and what the nodes have."""

    asked: Inventory
    """The inventory that is to be installed."""
    seen: Mapping[str, Holdings]
    """The holdings of each node that has answered."""
    changeable: frozenset[str]
    """The nodes that get the whole inventory in this run."""
    unable: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """What a node lacks to run a service, by node and service."""
    text: str = ""
    """The text of the requested inventory."""
    lost: frozenset[str] = frozenset()
    """The nodes that the owner has given up."""
    copy: LocalCopy | None = None
    expects_data: bool = False
    """Whether new cards are known to replace earlier ones."""
    is_recovery: bool = False
    """Whether `recover` has already chosen each service's data."""
    is_first_setup: bool = False
    """Whether the secrets show that the cluster is still being set up for the first time."""

    def find_app_marks(self) -> dict[str, AppMark]:
        """Return the latest mark of each app on the nodes' cards, which says whether the Pis or Docker have the app."""
        return find_latest_marks(mark for holdings in self.seen.values() for mark in holdings.marks)

    def list_inventories(self) -> Iterator[tuple[str, Inventory]]:
        """Yield the name and the installed inventory of each node that has answered and has one."""
        return ((node, holdings.inventory) for node, holdings in self.seen.items() if holdings.inventory is not None)

    def can_speak_for(self, witness: str, nodes: tuple[str, ...]) -> bool:
        """Return whether the inventory on the node `witness` counts as evidence of what `nodes` run.

        It counts if the witness is one of them, or if one of them reports no inventory. Otherwise it may be outdated.
        """
        return witness in nodes or any(node not in self.seen or self.seen[node].inventory is None for node in nodes)

    @cached_property
    def installed_services(self) -> Mapping[Service, tuple[str, ...]]:
        """Each installed form of each service, with the nodes that may run it."""
        nodes_by_service: dict[Service, tuple[str, ...]] = {}
        for node, inventory in self.list_inventories():
            for service in inventory.services:
                if self.can_speak_for(node, nodes := runners(inventory, service)):
                    nodes_by_service[service] = tuple(dict.fromkeys((*nodes_by_service.get(service, ()), *nodes)))
        return nodes_by_service

    def list_volume_versions(self, name: str) -> list[tuple[str, Volume]]:
        """Return each installed definition of the named volume with the node that reports it, the volume's own nodes
        first."""
        versions = ((node, collect_used_volumes(inventory).get(name)) for node, inventory in self.list_inventories())
        credible = [(node, volume) for node, volume in versions if volume and self.can_speak_for(node, volume.nodes)]
        return sorted(credible, key=lambda pair: pair[0] not in pair[1].nodes)

    def latest_record(self, name: str) -> Record:
        """Return the newest replication record that any node has of the named volume, or an empty one."""
        return max((holdings.records[name] for holdings in self.seen.values() if name in holdings.records), default=Record())

    def locate_data(self, name: str) -> DataLocation | None:
        """Return on which nodes and in which form the named volume's data is, or None if the nodes have never had the
        volume."""
        versions = self.list_volume_versions(name) or [
            (node, holdings.left[name]) for node, holdings in self.seen.items() if name in holdings.left
        ]
        volume = versions[0][1] if versions else None
        source = self._find_node_with_newest_copy(name, volume) if volume is None or volume.is_copied else ""
        volume = dict(versions).get(source, volume)
        if source and not (volume and self._is_on_foreign_mount(volume, source)):
            kinds = self.seen[source].list_storage_kinds(name) if source in self.seen else ()
            configured_kind = storage_kind_of(volume) if volume else ""
            kind = kinds[0] if len(kinds) == 1 else configured_kind
            volume = volume or Volume(name, f"/srv/{name}", self.latest_record(name).current, 1, mirrored=kind == "drbd")
            return DataLocation(volume, kind, (source,)) if kind else None
        if volume is None:
            return None
        configured_nodes = volume.nodes[:1] if volume.is_copied else volume.nodes
        nodes = (source,) if source else configured_nodes
        return DataLocation(
            volume, "", tuple(node for node in nodes if node not in self.seen or self.seen[node].has_data(volume.path))
        )

    def _find_node_with_newest_copy(self, name: str, volume: Volume | None) -> str:
        """Return the node that has or may have the volume's newest copy, else the one that had it last; "" if it was never
        used."""
        record = self.latest_record(name)

        def copy_on(node: str) -> Source:
            """Return what the node has of the volume: a stamped copy, nothing, or an unknown state if it is silent."""
            holdings = self.seen.get(node)
            if holdings is None:
                return Source(node, Unknown("it is silent"))
            if name in holdings.unreadable:
                return Source(node, Unknown("its copy cannot be read"))
            is_there = holdings.list_storage_kinds(name) or (volume and volume.disk_on(node)) or not record.turn
            return Source(node, holdings.copies.get(name, DataStamp()) if is_there else None)

        nodes = sorted(record.current, key=lambda node: node != record.writer)
        if not record.turn:  # the voters may have got new cards
            nodes = [node for node, holdings in self.seen.items() if f"{COPIES}/{name}/live" in holdings.filled]
        answer = admit(None, Need(record.identity, tuple(nodes[:1])), [copy_on(node) for node in nodes])
        candidates = [copy.name for copy in (answer.source, *answer.unseen) if copy]
        return next((node for node in nodes if node in candidates), "".join(nodes[:1]))

    def _is_on_foreign_mount(self, volume: Volume, node: str) -> bool:
        """Return whether the volume's path on the node is a mount point of the user that has data.

        Earlier versions accepted `keep` on such a mount point, and the service went on writing to that disk.
        """
        return node in self.seen and volume.path in self.seen[node].mounts and self.seen[node].has_data(volume.path)


def storage_kind_of(volume: Volume) -> str:
    """Return "drbd" for a mirror, "btrfs" for another copied volume, and "" for a plain directory."""
    if volume.mirrored:
        return "drbd"
    return "btrfs" if volume.is_copied else ""


def collect_used_volumes(inventory: Inventory) -> dict[str, Volume]:
    """Return the volumes that the inventory's services use, by name."""
    return {volume.name: volume for service in inventory.services for volume in service.volumes}


def runners(inventory: Inventory, service: Service) -> tuple[str, ...]:
    """Return the names of the nodes that may run the service: its candidates that have its volumes."""
    return tuple(node.name for node in inventory.candidates(service) if not service.describe_missing_data(node.name))
