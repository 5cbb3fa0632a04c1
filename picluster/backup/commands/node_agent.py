"""Asks this node's other daemons on behalf of a backup or restore: the agent, and the replicator with its volumes."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.agent.clients.agents import Agents
from picluster.agent.commands.agent_access import RUN_DIR
from picluster.agent.system.control import ask
from picluster.backup.system.tcp_probes import is_host_answering
from picluster.backup.worker import build_reports
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.model.backup import SHARED_BACKUP_RECORDS_PATH
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.model.snapshot import NodeState
from picluster.errors import BackupError, ControlError, VolumeError
from picluster.volumes.requests import CloseVolume, GetVolumes, OpenVolume, StartEmpty
from picluster.volumes.system.replicator_socket import ask_replicator, read_note


class LocalAgent(Agents):
    """The cluster as the agent of this node knows it."""

    def __init__(self) -> None:
        super().__init__(lambda _node, request: ask(RUN_DIR, request))


def report_backups_now(services: Sequence[str], places: Sequence[str]) -> None:
    """Let `status` show changed records as soon as the command ends. If the agent is away, the companion tells it later."""
    with suppress(ControlError):
        for request in build_reports(services, Path(SHARED_BACKUP_RECORDS_PATH), time.time(), places):
            ask(RUN_DIR, request)


def ask_agent_for_address(name: str) -> str:
    """Return the IP address at which this node's agent hears another node. Raises BackupError."""
    try:
        nodes = LocalAgent().fetch_snapshot().nodes
    except ControlError as error:
        raise BackupError(f"the agent did not report where {name} is: {error}") from error
    endpoint = next((node.endpoint for node in nodes if node.name == name and node.endpoint), "")
    if not endpoint:
        raise BackupError(
            f"{name}, which stores the backups, is not responding. Check that it is on, then run picluster backup"
        )
    return endpoint.rpartition(":")[0].strip("[]")


def is_node_off(inventory: Inventory, name: str) -> bool:
    """Return whether `name` is a node that a majority no longer hears, and whose kernel does not answer by TCP either."""
    node = inventory.node(name)
    try:
        cluster = LocalAgent().fetch_snapshot()
    except ControlError:
        return False
    view = next((node for node in cluster.nodes if node.name == name), None)
    if node is None or view is None or not cluster.quorum.is_held or view.state not in (NodeState.SILENT, NodeState.LEFT):
        return False
    address = view.endpoint.rpartition(":")[0].strip("[]") or str(node.address or "")
    return bool(address) and not is_host_answering(address, node.access.port)


def is_any_backup_reported() -> bool:
    """Return whether any node reports a backup of any service. The answer is False if the agent does not answer."""
    with suppress(ControlError):
        return any(view.data and view.data.backup_age_s is not None for view in LocalAgent().fetch_snapshot().services)
    return False


def read_replicator_state(volume: Volume) -> Mapping[str, Any]:
    """Return the replicator's report about a volume. It is empty if the volume is not copied, or the replicator is
    silent."""
    with suppress(VolumeError):
        return dict(ask_replicator(GetVolumes())["volumes"].get(volume.name, {})) if volume.is_copied else {}
    return {}


def can_open_volumes(service: Service) -> bool:
    """Return whether this node could restore the service if it held its address.

    That is so if this node's copy of each copied volume is current, or no node has a copy.
    """
    return all(
        not read_note(volume.name) or read_replicator_state(volume).get("lost")
        for volume in service.volumes
        if volume.is_copied
    )


def start_volume_empty(volume: Volume, identity: str) -> None:
    """Ask the replicator to begin a volume whose data is lost anew, empty and with this identity. Raises VolumeError."""
    ask_replicator(StartEmpty(volume.name, identity))


def require_current_copies(service: Service) -> None:
    """Raise BackupError if a node's copy of one of the service's volumes is behind.

    A snapshot is kept for such a node, so emptying the volume would free no space.
    """
    for volume in service.volumes:
        if volume.copy_s:
            current_nodes = ask_replicator(GetVolumes())["volumes"][volume.name].get("current", ())
            if lagging_nodes := " and ".join(node for node in volume.nodes if node not in current_nodes):
                problem = (
                    f"{volume.path} has no room for this version: a snapshot uses space until the copy on "
                    f"{lagging_nodes} catches up"
                )
                raise BackupError(f"{problem}. Bring that node back, or free some space. {advise_on_room(volume)}")


def open_copied_volumes(service: Service) -> None:
    """Ask the replicator to mount the service's copied volumes although the service does not run. Raises VolumeError."""
    for volume in service.volumes:
        if volume.is_copied:
            ask_replicator(OpenVolume(volume.name, service.name))


def close_copied_volumes(service: Service) -> None:
    """Ask the replicator to close the service's copied volumes, as after a stop of the service. Raises VolumeError."""
    for volume in service.volumes:
        if volume.is_copied:
            ask_replicator(CloseVolume(volume.name, service.name))
