"""Connects backups to this node's real files and programs, for runs that the timer or the controller starts.

With `--json` the last line is the result; lines before are for people.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from functools import partial

from picluster.agent.commands.own_machine import AGENT_CONFIGURATION
from picluster.agent.configuration import NodeSettings, read_node_settings
from picluster.backup.commands.chosen_services import resolve_backup_services
from picluster.backup.damage import RepositoryRepair
from picluster.backup.job import BackupJob
from picluster.backup.job_dependencies import JobDependencies
from picluster.backup.places import list_backed_up_services, list_backup_group
from picluster.backup.ports import LOCK_PORT_OFFSET
from picluster.backup.repository import Repository, build_repository
from picluster.backup.restoring import Restorer
from picluster.backup.system.data_stamps import DataStamps
from picluster.backup.system.node_files import (
    Records,
    list_cluster_files,
    read_nightly_images,
    read_repository_credentials,
    read_revoked_credentials,
    require_backup_disk,
)
from picluster.backup.system.restic import Restic
from picluster.backup.system.service_data import ServiceData
from picluster.backup.system.tcp_probes import hold_port_lock
from picluster.backup.versions import ALSO_SUFFIX, Version
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.backup import Backup
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.serialization import Plain
from picluster.core.model.services import RunMode, Service
from picluster.core.system.clock import BootClock
from picluster.errors import BackupError
from picluster.inventory.groups import group_of
from picluster.provision.remote.node import Node
from picluster.runtime.system.service_leases import lease_end_ns
from picluster.services.system.stored_images import find_paths_without_volume
from picluster.volumes.install.volume_space import COPIES

PROGRESS_PERIOD_S = 2.0
CONTAINERS = "/var/lib/containers"


@frozen_dataclass
class NodeBackups:
    """The tools with which this node backs up to one repository, and restores from it."""

    place: NodeSettings
    """This node and the inventory."""
    backup: Backup
    job: BackupJob
    restoring: Restorer
    data: ServiceData
    records: Records
    damage: RepositoryRepair
    stamps: DataStamps

    @property
    def name(self) -> str:
        return self.place.node.name

    def list_local_services(self, names: Sequence[str] = ()) -> list[Service]:
        """Return the services that this node backs up now, because they run here or their data is nowhere else.

        If there are `names`, only those services count.
        """
        named_services = resolve_backup_services(self.place.inventory, names)
        candidates = list_backed_up_services(self.place.inventory, self.name)
        return [service for service in named_services if service in candidates and self._has_current_data(service)]

    def list_versions_by_name(self) -> dict[str, tuple[Version, ...]]:
        """Return the repository's versions by service name, including names that have left the inventory. Raises
        BackupError."""
        inventory = self.place.inventory
        current_services = [
            service for service in resolve_backup_services(inventory, ()) if service.name not in self.backup.without
        ]
        return self.job.list_versions_by_name(current_services, inventory.node_names)

    def find_paths_not_backed_up(self, names: Sequence[str] = ()) -> dict[str, list[str]]:
        """Return the paths with data that no volume covers, for each container that runs or is backed up on this node."""
        backed_up_here = [service.name for service in self.list_local_services(names)]
        paths_by_service = {}
        for service in self.place.inventory.services:
            is_included = not names and service.name not in self.backup.without
            if service.container and (service.name in backed_up_here or (is_included and self._is_running_here(service))):
                with suppress(FileNotFoundError):
                    paths_by_service[service.name] = find_paths_without_volume(service)
        return {name: paths for name, paths in paths_by_service.items() if paths}

    def list_data_users(self, service: Service) -> list[str]:
        """Return the names of the services that use any of this service's data, also through a database, in start order."""

        def overlaps(other: Volume) -> bool:
            """Return whether the other volume is on this node, and contains or lies within a volume of the service."""
            is_nested = (
                is_within(other.path, volume.path) or is_within(volume.path, other.path) for volume in service.volumes
            )
            return self.name in other.nodes and any(is_nested)

        services = self.place.inventory.services
        sharing_services = [other for other in services if any(map(overlaps, other.volumes))]
        return list(dict.fromkeys(other.name for other in (*group_of(services, service.name).services, *sharing_services)))

    def _is_running_here(self, service: Service) -> bool:
        """Return whether the service runs on every node, or this node holds its lease now."""
        return service.run is RunMode.EVERYWHERE or lease_end_ns(service.name) > BootClock().now_ns()

    def _has_current_data(self, service: Service) -> bool:
        """Return whether the service runs on this node, or has only uncopied volumes that are on this node alone."""
        if self._is_running_here(service):
            return True
        return all(not volume.is_copied and volume.nodes == (self.name,) for volume in service.volumes)


def open_node_backups(*, also: bool = False) -> NodeBackups:
    """Read this node's inventory, and return its backup tools for the first repository, or with `also` for the second.

    Raises PiclusterError if this machine makes no backups.
    """
    place = read_node_settings(AGENT_CONFIGURATION)
    backup = place.inventory.backup
    if backup is None:
        raise BackupError("backups are turned off. Set `to` in the section [backup] of the inventory, then run picluster up")
    if also and not backup.also:
        raise BackupError("the inventory has no second repository. Add `also` to [backup], then run picluster up")
    own_url = backup.first_server == (backup.also if also else backup.to)
    backup, suffix = (replace(backup, to=backup.also), ALSO_SUFFIX) if also else (backup, "")
    records = Records()
    progress = ProgressPrinter()
    volumes = [volume for service in place.inventory.services for volume in service.volumes]
    paths = [volume.path for volume in volumes if place.node.name in volume.nodes]
    data = ServiceData(paths=paths, emit=print_notice)
    stamps = DataStamps(Node(), read_volume_identity)
    find_repository = partial(find_reachable_repository, place, backup, own_url=own_url)
    dependencies = JobDependencies(
        place.node.name,
        place.inventory.cluster,
        Restic(
            find_repository,
            emit=print_notice,
            is_dead=partial(is_dead, place),
            turn=partial(lock_repository_creation, place),
        ),
        data,
        time.time,
        progress.emit,
        lambda service: records.read(service + suffix),
        lambda service, record: records.write(service + suffix, record),
        tuple(list_cluster_files()),
        records.read_places,
        records.write_place,
        lambda: not also and has_backups(backup, records),
        partial(list_backup_group, place.inventory),
        stamps,
        read_revoked_credentials,
        read_nightly_images,
    )
    job = BackupJob(dependencies, backup)
    return NodeBackups(
        place, backup, job, Restorer(dependencies, job), data, records, RepositoryRepair(dependencies, job), stamps
    )


def read_volume_identity(volume: Volume) -> str:
    """Ask the replicator for the identity of a volume's data. Return an empty string if it is unknown."""
    from picluster.backup.commands.node_agent import read_replicator_state  # noqa: PLC0415  most of a backup's own time are its imports

    return str(read_replicator_state(volume).get("identity", ""))


def has_backups(backup: Backup, records: Records) -> bool:
    """Return whether a backup is known to have been made in this repository, by this node's records or by other nodes.

    Other nodes count only for a shared repository. On a disk, each node has a repository of its own.
    """
    from picluster.backup.commands.node_agent import is_any_backup_reported  # noqa: PLC0415  as above

    return any(record.backed_up_s for record in records.read_all().values()) or (
        not backup.path and is_any_backup_reported()
    )


def is_dead(place: NodeSettings, host: str) -> bool:
    """Return whether the host, which holds a lock of the repository, is a node of the cluster that is known to be off."""
    from picluster.backup.commands.node_agent import is_node_off  # noqa: PLC0415  most of a backup's own time are its imports

    return is_node_off(place.inventory, host)


def lock_repository_creation(place: NodeSettings) -> AbstractContextManager[None]:
    """Return a context manager that waits until no other node is creating the repository, and keeps the others out."""
    peers = []
    for node in place.inventory.nodes:
        if node.name != place.node.name and list_backed_up_services(place.inventory, node.name):
            with suppress(BackupError):  # a silent node
                peers.append((find_node_address(place, node.name), node.port + LOCK_PORT_OFFSET))
    return hold_port_lock(place.node.port + LOCK_PORT_OFFSET, peers)


def find_reachable_repository(place: NodeSettings, backup: Backup, *, own_url: bool = True) -> Repository:
    """Return the address, credentials and options with which restic reaches the repository from this node.

    Raises BackupError if the repository's disk is not mounted, or its node is silent. With `own_url`, a RESTIC_REPOSITORY in
    the owner's file of credentials overrides the address in the inventory.
    """
    if backup.path:
        require_backup_disk(backup.path)
    repository = build_repository(
        backup, place.inventory, partial(find_node_address, place), read_repository_credentials(), own_url=own_url
    )
    volumes = {
        volume for service in place.inventory.services for volume in service.volumes if place.node.name in volume.nodes
    }
    return replace(repository, data_paths=(COPIES, CONTAINERS, *(volume.path for volume in volumes)))


class ProgressPrinter:
    """Prints how far a backup is, every few seconds."""

    def __init__(self) -> None:
        self._printed_s = time.monotonic()

    def emit(self, service: str, fraction_done: float) -> None:
        """Print the percentage of a service's backup that is done, unless the last line is only a moment old.

        `fraction_done` runs from 0 to 1. Each printed line begins a silence of `PROGRESS_PERIOD_S` for all services.
        """
        if time.monotonic() >= self._printed_s + PROGRESS_PERIOD_S:
            self._printed_s = time.monotonic()
            print_progress(f"{service}: {fraction_done:.0%}")


def find_node_address(place: NodeSettings, name: str) -> str:
    """Return a node's IP address: loopback for this node, else the one at which it is heard, else that in the inventory.

    Raises BackupError.
    """
    if name == place.node.name:
        return "127.0.0.1"
    from picluster.backup.commands.node_agent import ask_agent_for_address  # noqa: PLC0415  most of a backup's own time are its imports

    node = place.inventory.node(name)
    if node is None or node.address is None:
        return ask_agent_for_address(name)
    with suppress(BackupError):
        return place.inventory.locate(node, ask_agent_for_address(name))
    return str(node.address)


def print_progress(text: str) -> None:
    """Print a step. The ellipsis tells the controller that it may overwrite the line."""
    print_notice(f"{text} …")


def print_notice(text: str) -> None:
    """Print a line to standard error. A closed pipe is ignored, since the work goes on when the controller has gone."""
    with suppress(OSError):
        print(text, file=sys.stderr, flush=True)


def print_result(json_data: Mapping[str, Plain], lines: Iterable[str], *, as_json: bool) -> None:
    """Print a command's result, as JSON for the controller or as lines for people. A closed pipe is ignored.

    With `as_json` only `json_data` is printed, and otherwise only `lines`.
    """
    with suppress(OSError):
        print(json.dumps(json_data) if as_json else "\n".join(lines), flush=True)
