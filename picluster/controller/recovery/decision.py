"""Decides from what was found how the cluster goes on. Pure.

Silent nodes are only given up if that is needed: for a majority, or since nothing but a backup is left of their data.
They stay in the inventory without a vote, so a new board under the same name takes up their volumes and addresses.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from picluster.backup.versions import Version
from picluster.controller.edits.holdings import Holdings, runners
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.services import Run, Service
from picluster.failover.configuration_step import supersedes
from picluster.volumes.rules.record import Record, epoch_of
from picluster.volumes.rules.snapshots import is_before


@dataclass(frozen=True, slots=True)
class Found:
    inventory: Inventory
    services: tuple[Service, ...]
    """Those with data, as backups have them: one for a whole app."""
    nodes: Mapping[str, Holdings]
    """Those that answer."""
    running: frozenset[str] = frozenset()
    """Names of services."""
    awaited: frozenset[tuple[str, str]] = frozenset()
    """Services and nodes whose restore was decided earlier, and is not done."""
    backups: Mapping[tuple[str, str], Version] = field(default_factory=dict)
    """By service and the node that lists it, the newest sound version."""
    now_s: float = 0.0
    epochs: Mapping[str, int] = field(default_factory=dict)
    """Those of the agents that run, which may not have read their files yet."""

    @property
    def silent(self) -> tuple[str, ...]:
        return tuple(name for name in self.inventory.node_names if name not in self.nodes)

    @property
    def fresh(self) -> tuple[str, ...]:
        """Nodes with a new card."""
        return tuple(name for name, has in self.nodes.items() if has.inventory is None)

    @property
    def behind(self) -> tuple[str, ...]:
        """Nodes that have missed a recovery."""
        epoch = self.inventory.configuration.epoch
        installed = {name: has.inventory.configuration.epoch for name, has in self.nodes.items() if has.inventory}
        return tuple(name for name, own in installed.items() if supersedes(epoch, self.epochs.get(name, own)))

    @property
    def has_majority(self) -> bool:
        configuration = self.inventory.configuration
        voters = [name for name in configuration.voters if name in self.nodes and name not in self.fresh]
        return len(voters) + configuration.tie_breaker >= configuration.majority

    @property
    def has_backups(self) -> bool:
        """Whether a repository may be left."""
        backup = self.inventory.backup
        return backup is not None and (bool(backup.also) or backup.node not in (*self.silent, *self.fresh))

    def record(self, volume: Volume) -> Record:
        return max((has.records.get(volume.name, Record()) for has in self.nodes.values()), default=Record())


class Source(Enum):
    """Of the data with which a service goes on."""

    CURRENT = auto()
    OLDER_COPY = auto()
    BACKUP = auto()
    NO_NODE = auto()
    """No node that answers can have its data."""
    NOTHING = auto()
    """There is neither a copy nor a backup."""


@dataclass(frozen=True, slots=True)
class Rescue:
    service: Service
    source: Source
    node: str = ""
    copy_age_s: float | None = None
    """Of an older copy on that node, if that is known."""
    backup_age_s: float | None = None
    accepted: tuple[Volume, ...] = ()
    """The volumes whose copy on that node is made to count."""

    @property
    def has_work(self) -> bool:
        return bool(self.accepted) or self.source is Source.BACKUP

    @property
    def new_copies(self) -> tuple[Volume, ...]:
        """The volumes that the inventory has to give that node."""
        return tuple(volume for volume in self.service.volumes if self.has_work and self.node not in volume.nodes)


@dataclass(frozen=True, slots=True)
class Decision:
    rescues: tuple[Rescue, ...]
    voters: tuple[str, ...] = ()
    """Those of the new epoch, in which the silent nodes are given up; empty: the epoch stays."""

    @property
    def work(self) -> tuple[Rescue, ...]:
        return tuple(rescue for rescue in self.rescues if rescue.has_work)


def decide(found: Found) -> Decision:
    rescues = tuple(_rescues(found))
    lacks_copy = any(
        rescue.source in (Source.BACKUP, Source.NOTHING) and _may_be_on_silent(found, rescue) for rescue in rescues
    )
    if found.has_majority and not lacks_copy:
        return Decision(rescues)
    voters = tuple(name for name in found.inventory.configuration.voters if name in found.nodes)
    return Decision(rescues, voters or tuple(found.nodes)[:1])


def _may_be_on_silent(found: Found, rescue: Rescue) -> bool:
    """Whether replicators still wait for a silent node (`picluster.volumes.daemon.copy_checks`)."""
    configuration = found.inventory.configuration
    return any(
        name in configuration.voters or not supersedes(configuration.epoch, epoch_of(found.record(volume).turn))
        for volume in rescue.service.volumes
        for name in volume.nodes
        if volume.is_copied and name in found.silent
    )


def _rescues(found: Found) -> Iterator[Rescue]:
    restored: set[tuple[Volume, str]] = set()
    for service in sorted(found.services, key=lambda service: -len(service.volumes)):
        if service.run is Run.ONCE:
            nodes = [_best_node(found, [other for other in found.services if _share_address(service, other)])]
        else:
            nodes = [name for name in runners(found.inventory, service) if name in found.nodes] or [""]
        for node in nodes:
            if not node:
                yield Rescue(service, Source.NO_NODE)
            elif not {(volume, node) for volume in service.volumes} <= restored:
                yield (rescue := _rescue_on(found, service, node))
                restored |= {(volume, node) for volume in service.volumes if rescue.has_work}


def _share_address(service: Service, other: Service) -> bool:
    return other.run is Run.ONCE and other.address == service.address


def _best_node(found: Found, services: list[Service]) -> str:
    """For the services of one address; empty if there is none."""
    inventory, volumes = found.inventory, [volume for service in services for volume in service.volumes]
    homes = [name for name in runners(inventory, services[0]) if name in found.nodes]
    homes = [name for name in homes if all(name in volume.nodes for volume in volumes)]

    def quality(node: str) -> tuple[bool, int, int, int, float]:
        is_awaited = any((service.name, node) in found.awaited for service in services)
        present = [volume for volume in volumes if _has_data(found, volume, node)]
        current = sum(_is_current(found, volume, node) for volume in present)
        overtaken = sum(_is_overtaken(found, volume, node, homes) for volume in present)
        return is_awaited, current, len(present), -overtaken, -(_age_s(found, present, node) or math.inf)

    if homes:
        # A volume that is new to all nodes can only begin on its first one.
        return max(sorted(homes, key=lambda node: node != volumes[0].nodes[0]), key=quality)
    may_move = all(
        volume.is_copied and not volume.mirrored and _is_backed_up(found, service)
        for service in services
        for volume in service.volumes
    )
    members = [node.name for node in inventory.nodes if node.name in found.nodes and node.role is Role.MEMBER]
    members.sort(key=lambda name: name not in [node.name for node in inventory.candidates(services[0])])
    return members[0] if members and may_move else ""


def _rescue_on(found: Found, service: Service, node: str) -> Rescue:
    is_awaited = (service.name, node) in found.awaited
    if service.name in found.running and not is_awaited and node not in found.fresh:
        return Rescue(service, Source.CURRENT, node)
    present = [volume for volume in service.volumes if _has_data(found, volume, node)]
    older = [volume for volume in present if not _is_current(found, volume, node)]
    # A mirror's other half is overwritten when it returns, unless this one was accepted.
    halves = [
        volume for volume in present if volume.mirrored and not found.has_majority and set(volume.nodes) & set(found.silent)
    ]
    accepted, is_whole = tuple(dict.fromkeys((*older, *halves))), len(present) == len(service.volumes)
    if is_whole and not older and not is_awaited:
        return Rescue(service, Source.CURRENT, node, accepted=accepted)
    version = found.backups.get((service.name, node))
    backup_age_s = None if version is None or version.wrong_date else max(0.0, found.now_s - version.time_s)
    copy_age_s = _age_s(found, older, node)
    is_backup_newer = backup_age_s is not None and copy_age_s is not None and backup_age_s < copy_age_s
    if is_whole and not is_awaited and not is_backup_newer:
        return Rescue(service, Source.OLDER_COPY, node, copy_age_s, backup_age_s, accepted)
    if not _is_backed_up(found, service):
        return Rescue(service, Source.NOTHING, node)
    # A volume of which no voter knows begins on its first node, unless another one is accepted.
    unknown = [volume for volume in service.volumes if volume.copy_s and not found.record(volume).had_data]
    accepted += tuple(volume for volume in unknown if node != volume.nodes[0] and volume not in accepted)
    return Rescue(service, Source.BACKUP, node, copy_age_s, backup_age_s, accepted)


def _is_backed_up(found: Found, service: Service) -> bool:
    backup = found.inventory.backup
    return found.has_backups and backup is not None and service.name not in backup.without


def _has_data(found: Found, volume: Volume, node: str) -> bool:
    has = found.nodes[node]
    if node not in volume.nodes or has.inventory is None:
        return False
    if volume.mirrored or not volume.is_copied:
        return True
    is_new = not found.record(volume).had_data and node == volume.nodes[0]
    return volume.name in has.copies or is_new


def _is_current(found: Found, volume: Volume, node: str) -> bool:
    """As far as the nodes know that answer. One that was given up knows nothing of what came after."""
    record, copy = found.record(volume), found.nodes[node].copies.get(volume.name)
    if not volume.is_copied or (not record.had_data and copy is None):
        return True
    was_given_up = node in found.behind and node not in found.inventory.configuration.voters
    is_old_card = copy is not None and bool(copy.snapshot) and is_before(copy.snapshot, record.floor)
    return node in record.current and not was_given_up and not is_old_card


def _is_overtaken(found: Found, volume: Volume, node: str, nodes: list[str]) -> bool:
    """Whether one of these nodes has a later snapshot. Ages say less, since a Pi that was off may not know the time."""
    snapshots = {name: copy.snapshot for name in nodes if (copy := found.nodes[name].copies.get(volume.name))}
    own = snapshots.get(node, "")
    return bool(own) and any(is_before(own, other) for other in snapshots.values())


def _age_s(found: Found, volumes: list[Volume], node: str) -> float | None:
    """Of the oldest of these copies."""
    copies = found.nodes[node].copies
    return max((copies[volume.name].age_s for volume in volumes if volume.name in copies), default=None)
