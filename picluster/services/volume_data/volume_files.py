"""Reads and replaces a file in a service's volume, on whichever node has the data at that moment.

A copied volume is mounted only while its service runs. If it is not, as after a mistake in that very file, the service is
stopped for the command, so that nothing else mounts or unmounts the volume meanwhile.
"""

from __future__ import annotations

import hashlib
import math
import posixpath
from collections.abc import Callable
from dataclasses import replace

from picluster.agent.clients.agents import Agents, holder_of
from picluster.agent.requests import Move
from picluster.core.conditions.reasons import Code
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import VOLUME_CLIENT, Volume, is_within
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, Service, slice_of
from picluster.errors import PiclusterError, ProvisionError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import Call, call
from picluster.provision.nodes.root_access import require_root
from picluster.provision.nodes.shell import Shell
from picluster.services.orders.control import get_service_view
from picluster.services.orders.owned_stop import OwnedStop
from picluster.services.volume_data.remote.volume_file import FileAnswer, FilePlace, read_volume_file, replace_volume_file


@frozen_dataclass
class VolumeFile:
    """A file in one of a service's volumes."""

    service: Service
    volume: Volume
    path: str
    """The path relative to the volume's directory."""


def is_outside_mounts(service: Service, typed_path: str) -> bool:
    """Tell whether the path is one of the container's own, as opposed to one of a mount or of the node."""
    if service.container is None or not typed_path.startswith("/"):
        return False
    places = (*service.container.mount_targets, *dict((*service.files, *service.secrets)))
    return not any(is_within(typed_path, place) for place in (*places, *(volume.path for volume in service.volumes)))


def locate_volume_file(service: Service, typed_path: str) -> VolumeFile:
    """Find the volume and relative path of a file of the service. Raises PiclusterError if it is in no volume.

    `typed_path` is a path as the service sees it, or one below its first volume.
    """
    if not service.mounted_volumes:
        raise PiclusterError(
            f"{service.name} has no volume. Edit the files next to the inventory; `picluster up` copies them"
        )
    if source := dict((*service.files, *service.secrets)).get(typed_path):
        raise PiclusterError(f"{typed_path} is a copy of {source}. Edit the original and run picluster up")
    mounts = (
        [mount for mount in service.container.mounts if is_within(typed_path, mount.target)] if service.container else []
    )
    innermost_mount = max(mounts, key=lambda mount: len(mount.target), default=None)
    path = (
        f"{innermost_mount.source}/{posixpath.relpath(typed_path, innermost_mount.target)}"
        if innermost_mount
        else typed_path
    )
    path = posixpath.normpath(posixpath.join(service.volumes[0].path, path))
    for volume in sorted(service.volumes, key=lambda volume: -len(volume.path)):
        if is_within(path, volume.path) and path != volume.path:
            return VolumeFile(service, volume, posixpath.relpath(path, volume.path))
    raise PiclusterError(
        f"{typed_path} is not a file in a volume of {service.name}. Give its path relative to the volume's directory"
    )


class VolumeFiles:
    """Reads and replaces files in volumes over SSH. Every method raises PiclusterError if it fails."""

    def __init__(self, pool: NodePool, inventory: Inventory, cluster: Agents, stop: OwnedStop, node: str = "") -> None:
        """Prepare the access to the cluster's volumes. `node` chooses among nodes that each have their own data."""
        self._pool = pool
        self._inventory = inventory
        self._cluster = cluster
        self._chosen_node = node
        self._stop = stop
        self.node = ""
        """The node that answered last."""

    def read(self, file: VolumeFile) -> bytes | None:
        """Return the file's content, or None if there is no such file. This stops the service if its volume is not
        mounted."""
        return self._send_to_node_with_data(file, lambda place: call(read_volume_file, place)).content

    def replace(self, file: VolumeFile, old: bytes | None, new: bytes) -> None:
        """Replace the file's content by `new`, provided that it still is `old`. Owner and mode stay."""
        digest = None if old is None else hashlib.sha256(old).hexdigest()
        slice_name = slice_of(file.service.name)
        self._send_to_node_with_data(file, lambda place: call(replace_volume_file, place, new, digest, slice_name))

    def _send_to_node_with_data(self, file: VolumeFile, request_for: Callable[[FilePlace], Call[FileAnswer]]) -> FileAnswer:
        """Send the request to the node that has the file's volume, and return its answer.

        If a copied volume is not mounted, this stops the service, moves its address to a node with the data if needed, and
        mounts the volume for this request. The caller ends the stop. Raises ProvisionError if the volume cannot be mounted.
        """
        service = file.service
        volume = file.volume
        place = FilePlace(volume.path, volume.is_copied, file.path)
        if not volume.is_copied or service.run is RunMode.EVERYWHERE:
            return self._ask_node(self._choose_node(volume), request_for(place))
        holder = self._find_holder(service)
        if holder in volume.nodes and not (answer := self._ask_node(holder, request_for(place))).is_closed:
            return answer
        require_root(self._pool, (node for node in self._inventory.nodes if node.name in volume.nodes))
        self._stop.stop([service.name])
        opening, closing = ([*VOLUME_CLIENT.split(), action, volume.name, service.name] for action in ("open", "close"))
        request = request_for(replace(place, open_command=opening, close_command=closing))
        answer = self._ask_node(self._move_address_to_data(file), request)
        if answer.is_closed:
            raise ProvisionError(f"the volume {volume.name} cannot be mounted on {self.node}. See picluster doctor")
        return answer

    def _choose_node(self, volume: Volume) -> str:
        """Return the volume's only node, or the one chosen with `--node`. Raises PiclusterError if a choice is still
        needed."""
        if self._chosen_node in volume.nodes or (len(volume.nodes) == 1 and not self._chosen_node):
            return self._chosen_node or volume.nodes[0]
        raise PiclusterError(f"each node has its own data in {volume.name}. Choose one: --node {'|'.join(volume.nodes)}")

    def _find_holder(self, service: Service) -> str:
        """Return the node that now holds the service's address, or an empty string if none does."""
        return holder_of(self._cluster.fetch_snapshot(), service.address) or ""

    def _move_address_to_data(self, file: VolumeFile) -> str:
        """Move the service's address to a node with the volume's newest data, if needed, and return that node.

        Only the holder of the address may open the volume, and after failures it may lack the newest data. Raises
        ProvisionError.
        """
        service = file.service
        holder = self._find_holder(file.service)
        reports = get_service_view(self._cluster.fetch_snapshot(), service.name).nodes
        outdated_codes = (Code.DATA_ELSEWHERE, Code.NEWEST_DATA_LOST)
        nodes_with_data = [
            report.node for report in reports if report.node in file.volume.nodes and not report.find_reason(*outdated_codes)
        ]
        if holder in nodes_with_data:
            return holder
        if holder and nodes_with_data:
            self._cluster.ask(
                holder, Move(str(service.address), nodes_with_data[0], force=True, identity=self._cluster.identity)
            )
            if self._cluster.wait_until_held(service.address, nodes_with_data[0]):
                return nodes_with_data[0]
        raise ProvisionError(f"no node with the data of {service.name} holds its address. See picluster services")

    def _ask_node(self, name: str, request: Call[FileAnswer]) -> FileAnswer:
        """Send the request to the named node, note that node, and return its answer. Raises ProvisionError."""
        self.node = name
        nodes = [node for node in self._inventory.nodes if node.name == name]

        def send_request(_node: Node, shell: Shell) -> FileAnswer:
            return send(self._stop.guard(shell), request)

        outcome = self._pool.run_on_each(nodes, send_request, math.inf, quietly=True)[name]
        if outcome.value is None:
            raise ProvisionError(f"{name}: {outcome.failure}")
        return outcome.value
