"""What `recover` has found, and the sources of data that this gives each volume. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from itertools import product

from picluster.backup.places import add_group_volumes
from picluster.backup.restoring import choose_target_volumes
from picluster.backup.versions import Version, VolumeContent
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.core.frozen import frozen_dataclass
from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import DoesNotFitError, PiclusterError
from picluster.failover.configuration_step import supersedes
from picluster.inventory.value_reader import suggest_option
from picluster.provision.nodes.requests import Call
from picluster.services.orders.order_storage import list_present_nodes
from picluster.volumes.rules.admission import Need, Source, Unknown
from picluster.volumes.rules.data_marks import DataStamp, Folder
from picluster.volumes.rules.lineage import is_same_identity
from picluster.volumes.rules.record import Record
from picluster.volumes.rules.snapshots import is_before

CANNOT_LIST_YET = "backups cannot be listed until a node is set up"
FIRST_DATA = DataStamp()
"""The stamp of the directory into which an edit has copied the data with which a volume is to begin."""
OUTDATED_POSITION = "1-1"
"""The position of a mirror's half that has missed writes: before all others."""


@frozen_dataclass
class SurvivingState:
    """What is left of a cluster: the nodes that answer, their data, and the backups."""

    inventory: Inventory
    """The owner's inventory, with the services that the Pis run."""
    services: tuple[Service, ...]
    """The services with data, as backups have them: one for a whole app."""
    nodes: Mapping[str, Holdings]
    """The holdings of each node that answers."""
    running: frozenset[str] = frozenset()
    """The names of the services that run."""
    awaited: frozenset[tuple[str, str]] = frozenset()
    """Services, and the nodes on which an earlier recovery holds them back."""
    backups: Mapping[tuple[str, str], Version] = field(default_factory=dict)
    """The newest backup, by service and the node that could restore it."""
    now_s: float = 0.0
    epochs: Mapping[str, int] = field(default_factory=dict)
    """The epoch of each running agent, which may not have read its files yet."""
    other_backups: Mapping[tuple[str, str], tuple[Version, ...]] = field(default_factory=dict)
    """The remaining backups by service and node, the newest first."""
    second_place: frozenset[str] = frozenset()
    """The IDs of the backups in the second repository, `backup.also`."""
    unlisted: Mapping[tuple[str, str], str] = field(default_factory=dict)
    """Why a place of the backups was not seen."""
    choices: Mapping[str, str] = field(default_factory=dict)
    """What the owner has written after `--use`, by app or service."""
    installed: InstalledServices = field(default_factory=InstalledServices)
    unknown: tuple[Service, ...] = ()
    """Services with data that only the owner's file has."""
    former: tuple[str, ...] = ()
    """The names of other services that have backups."""
    stopped_by_owner: frozenset[str] = frozenset()
    left_stopped: frozenset[str] = frozenset()
    """The services with data that a command, such as an interrupted recovery, has stopped and not started again."""

    @property
    def silent_nodes(self) -> tuple[str, ...]:
        """The names of the inventory's nodes that do not answer."""
        return tuple(name for name in self.inventory.node_names if name not in self.nodes)

    @property
    def fresh_nodes(self) -> tuple[str, ...]:
        """The names of the nodes with a new card, which have no inventory yet."""
        return tuple(name for name, holdings in self.nodes.items() if holdings.inventory is None)

    @property
    def outdated_nodes(self) -> tuple[str, ...]:
        """The names of the nodes whose epoch shows that they have missed a recovery."""
        epoch = self.inventory.configuration.epoch
        installed = {
            name: holdings.inventory.configuration.epoch for name, holdings in self.nodes.items() if holdings.inventory
        }
        return tuple(name for name, node_epoch in installed.items() if supersedes(epoch, self.epochs.get(name, node_epoch)))

    @property
    def has_majority(self) -> bool:
        """Whether the voters that answer and still have their old cards form a quorum."""
        configuration = self.inventory.configuration
        voters = [name for name in configuration.voters if name in self.nodes and name not in self.fresh_nodes]
        return configuration.has_quorum(voters)

    @property
    def has_backups(self) -> bool:
        """Whether a backup repository may have survived."""
        backup = self.inventory.backup
        return backup is not None and (bool(backup.also) or backup.node not in (*self.silent_nodes, *self.fresh_nodes))

    @property
    def is_interrupted(self) -> bool:
        """Whether an edit of the inventory is unfinished."""
        return any(holdings.journal for holdings in self.nodes.values())

    def is_backed_up(self, service: Service) -> bool:
        """Return whether the backups include the service, and a repository may have survived."""
        return self.has_backups and self.inventory.backup is not None and service.name not in self.inventory.backup.without

    def is_held_back(self, service: Service) -> bool:
        """Return whether an earlier recovery still keeps the service from starting on some node."""
        return any(name == service.name for name, _ in self.awaited)

    def may_be_failed_restore(self, service: Service, node: str) -> bool:
        """Return whether the service's data on the node may be only the empty start for a restore that has failed. That is
        never so unless the service is held back.

        The backups are of other data then, or have a name that the service had before.
        """
        if not self.is_held_back(service):
            return False
        versions = self.list_backup_candidates(service, node)
        copies = (self.find_copy(volume, node).seen for volume in service.volumes)
        stored = {content.identity for version in versions for content in version.contents}
        is_other = any(isinstance(stamp, DataStamp) and stamp.identity not in stored for stamp in copies)
        return is_other and bool(versions or self.former)

    def list_unknown_volumes(self) -> Iterator[tuple[str, str]]:
        """Yield the name and the node of each volume that is on a disk, but not in the inventory."""
        volume_names = {volume.name for service in self.inventory.services for volume in service.volumes}
        return (
            (name, node)
            for node, holdings in self.nodes.items()
            for disk in holdings.disks.values()
            for name in {*disk} - volume_names
        )

    def latest_record(self, volume: Volume) -> Record:
        """Return the newest replication record that any node has of the volume, or an empty one."""
        return max((holdings.records.get(volume.name, Record()) for holdings in self.nodes.values()), default=Record())

    def has_majority_record(self, volume: Volume) -> bool:
        """Return whether a majority of the voters has a record of the volume. Otherwise the volume waits for all voters."""
        voters = self.inventory.configuration.voters
        return is_majority([name for name, holdings in self.nodes.items() if volume.name in holdings.records], voters)

    def find_copy(self, volume: Volume, node: str) -> Source:
        """Return what the node has of the volume: stamped data, nothing, or an unknown state, as when its disk is not
        connected."""
        holdings = self.nodes[node]
        record = self.latest_record(volume)
        serial = volume.disk_on(node)
        if node not in volume.nodes:
            return Source(node, None)
        if not volume.is_copied:
            source, need = self._folder_needs.assess_folder(node, volume)
            return (
                Source(node, None)
                if need is None and holdings.inventory is None and not self._is_filled(volume, node)
                else source
            )
        stamp = holdings.copies.get(volume.name) or holdings.disks.get(serial, {}).get(volume.name)
        if stamp is None and volume.name in holdings.unreadable:
            return Source(node, Unknown(f"the copy on {node} cannot be read"))
        if (
            stamp is None
            and node == volume.nodes[0]
            and not record.had_data
            and holdings.folders.get(volume.path, Folder()).was_used
        ):
            return Source(node, FIRST_DATA)
        if stamp is None and serial and serial not in holdings.disks:
            return Source(node, Unknown(f"the disk {serial} of {node} is not connected"))
        if stamp and volume.mirrored and record.turn:
            return Source(node, DataStamp(position=record.position if node in record.current else OUTDATED_POSITION))
        return Source(node, stamp)

    def is_current(self, volume: Volume, node: str) -> bool:
        """Return whether the node's copy of the volume is up to date, so that its replicator would open it. A node that was
        given up knows nothing of what came after."""
        record = self.latest_record(volume)
        stamp = self.find_copy(volume, node).seen
        was_given_up = node in self.outdated_nodes and node not in self.inventory.configuration.voters
        if not isinstance(stamp, DataStamp) or was_given_up or node not in record.current:
            return stamp is FIRST_DATA
        return volume.mirrored or (
            is_same_identity(stamp.identity, record.identity) and not is_before(stamp.position, record.floor)
        )

    def find_required_data(self, service: Service, volume: Volume, node: str) -> Need | None:
        """Return which data the volume must have for a start, and which nodes surely have it; None if the volume is known to
        be new. A minority's record is only a lower bound."""
        voters = self.inventory.configuration.voters
        record = self.latest_record(volume)
        is_awaited = self.is_held_back(service)
        surviving_voters = [name for name in voters if name in self.nodes and name not in self.fresh_nodes]
        if not volume.is_copied:
            need = self._folder_needs.assess_folder(node, volume)[1]
            return need or (Need() if is_awaited or (node in self.fresh_nodes and not surviving_voters) else None)
        copies = (self.find_copy(volume, name).seen for name in self.nodes)
        has_copies = any(isinstance(stamp, DataStamp) and stamp is not FIRST_DATA for stamp in copies)
        if not record.had_data and not has_copies:
            has_first_data = node == volume.nodes[0] and node not in self.fresh_nodes
            # A majority without a record proves nothing: `up` may have set up their new cards.
            return None if has_first_data and {*voters} <= {*surviving_voters} and not is_awaited else Need()
        is_certain = not is_awaited and (self.has_majority_record(volume) or {*voters} <= {*surviving_voters})
        return Need(record.identity, tuple(name for name in self.nodes if is_certain and self.is_current(volume, name)))

    def list_backup_candidates(self, service: Service, node: str) -> list[Version]:
        """Return the backups of the service among which to choose, or none if it is not backed up.

        Each repository gives its newest, its newest without a mark, and its newest with the data that the nodes know of.
        Those of the second repository come last.
        """
        key = (service.name, node)
        needs = [self.find_required_data(service, volume, node) for volume in service.volumes]
        identities = {need.identity for need in needs if need and need.identity}
        all_versions = (
            [*filter(None, [self.backups.get(key)]), *self.other_backups.get(key, ())] if self.is_backed_up(service) else []
        )
        chosen = []
        for is_second in (False, True):
            in_repository = [version for version in all_versions if (version.id in self.second_place) is is_second]
            matching = [
                version for version in in_repository if identities & {content.identity for content in version.contents}
            ]
            chosen += [*in_repository[:1], *[version for version in in_repository if not version.marks][:1], *matching[:1]]
        return list(dict.fromkeys(chosen))

    def list_backup_sources(self, service: Service, volume: Volume, node: str) -> Iterator[Source]:
        """Yield a source for each candidate backup with data of the volume, and an unknown one if a repository was not
        listed."""
        for version in self.list_backup_candidates(service, node):
            if (stamp := find_backup_stamp(version, service, volume)) is not None:
                yield Source(version.short_id, stamp)
        if (why := self.unlisted.get((service.name, node))) and self.is_backed_up(service):
            yield Source("", Unknown(why))

    @property
    def _folder_needs(self) -> FolderNeeds:
        """The rules for which data plain folders must have, assuming that new cards replace earlier ones."""
        return FolderNeeds(self.inventory, self.nodes, expects_data=True)

    def _is_filled(self, volume: Volume, node: str) -> bool:
        return volume.path in self.nodes[node].folders and self.nodes[node].folders[volume.path].is_filled


def build_holdings_request(inventory: Inventory, node: str) -> Call[Holdings]:
    volumes = [volume for service in inventory.services for volume in service.volumes if node in volume.nodes]
    disks = {volume.disk_on(node) for volume in volumes} - {""}
    return request_holdings(folders=sorted({volume.path for volume in volumes}), disks=sorted(disks))


def build_surviving_state(
    owner_inventory: Inventory,
    inventory: Inventory,
    installed: InstalledServices,
    nodes: Mapping[str, Holdings],
    choices: Mapping[str, str],
) -> SurvivingState:
    """Return the state of the cluster from the nodes' holdings, still without backups.

    `inventory` has the services that the Pis run. Raises PiclusterError if a choice names a service without data. `choices`
    are the values of `--use`: for each app, where its data is to come from.
    """
    names = {service.name for service in inventory.services}
    services = tuple(add_group_volumes(inventory, service) for service in inventory.services if service.volumes)
    for name in choices.keys() - (app_names := {service.app_name for service in services}):
        raise PiclusterError(f"--use lists {name}, which has no data here. {suggest_option(name, sorted(app_names))}")
    awaited = frozenset((service, node) for node, holdings in nodes.items() for service in holdings.awaited)
    unknown = tuple(service for service in owner_inventory.services if service.volumes and service.name not in names)
    return SurvivingState(inventory, services, nodes, awaited=awaited, choices=choices, installed=installed, unknown=unknown)


def add_stops(state: SurvivingState, snapshots: Collection[ClusterSnapshot]) -> SurvivingState:
    """Return the state with who has stopped which services.

    Only the owner's stops are stored on the cards. So a stop that no card has is a command's, unless a node has not written
    it yet, or its release stores none.
    """
    stopped = [view for snapshot in snapshots for view in snapshot.services if view.stopped and not view.absence]
    storages = [node.order_storage for snapshot in snapshots for node in list_present_nodes(snapshot)]
    by_owner = frozenset(view.name for view in stopped if view.order_stored_on)
    settled = frozenset(
        view.name for view in stopped if all(storage and view.name not in storage.pending for storage in storages)
    )
    with_data = {service.name for service in state.services}
    return replace(state, stopped_by_owner=by_owner, left_stopped=(settled & with_data) - by_owner)


def add_repository_listing(
    state: SurvivingState, listings: Mapping[str, Mapping[str, Sequence[Version]] | str], *, also: bool
) -> SurvivingState:
    """Return the state with the backups of one more repository, which is the second one if `also` is set.

    `listings` has for each node its versions by service, the oldest first, or why it has listed none. All nodes see the same
    versions of a single-instance service, unless each has a disk of its own for them.
    """
    backup = state.inventory.backup
    newest = dict(state.backups)
    others = dict(state.other_backups)
    unlisted = {}
    is_shared = backup is not None and not (backup.also if also else backup.to).startswith("/")
    answers = sorted(listings.values(), key=lambda answer: (isinstance(answer, str), answer == CANNOT_LIST_YET))
    for service, node in product(state.services, state.nodes):
        key = (service.name, node)
        answer = answers[0] if is_shared and service.run is RunMode.ONCE else listings[node]
        if isinstance(answer, str):
            unlisted[key] = answer
        elif versions := [*filter(None, [newest.get(key)]), *others.get(key, ()), *reversed(answer[service.name])]:
            newest[key] = versions[0]
            others[key] = tuple(versions[1:])
    histories = (history for answer in answers if also and not isinstance(answer, str) for history in answer.values())
    second_ids = frozenset(version.id for history in histories for version in history)
    return replace(
        state, backups=newest, other_backups=others, unlisted={**unlisted, **state.unlisted}, second_place=second_ids
    )


def list_unrestored_paths(version: Version, service: Service) -> list[str]:
    """Return the paths in the backup for which the service has no volume."""
    with suppress(DoesNotFitError):
        return [path for path in version.data_paths if path not in choose_target_volumes(service, version)]
    return []


def find_backup_stamp(version: Version, service: Service, volume: Volume) -> DataStamp | None:
    """Return the stamp (identity, position and time) of the volume's data in the backup, or None if that has no such
    data."""
    with suppress(DoesNotFitError):
        for path in (path for path, target in choose_target_volumes(service, version).items() if target == volume):
            content = next((content for content in version.contents if content.path == path), VolumeContent(path))
            return DataStamp(content.identity, content.position, 0.0 if version.wrong_date else version.time_s)
    return None
