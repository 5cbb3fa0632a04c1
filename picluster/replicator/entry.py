"""Starts the replicator with its adapters: the only module in `picluster.replicator` that chooses adapters."""

from __future__ import annotations

import select
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from picluster.adapters import board_reset
from picluster.adapters.btrfs import PLACE, VolumeFiles
from picluster.adapters.clock import BootClock
from picluster.adapters.control import ask
from picluster.adapters.drbd import DrbdDisks
from picluster.adapters.owners import fit_owners, own_accounts
from picluster.adapters.record_file import RecordFile
from picluster.adapters.replication_channel import ANSWER_S, ReplicationServer, call, own_address
from picluster.adapters.replicator_socket import RUN_DIR, serve_locally, write_note
from picluster.adapters.sd_notify import Supervisor
from picluster.adapters.service_leases import lease_end_ns
from picluster.adapters.service_processes import ServiceProcesses
from picluster.adapters.signals import Signals
from picluster.agent.configuration import Place, read_place
from picluster.errors import ControlError, VolumeError
from picluster.model.containers import Volume, copies_note, mirror_number
from picluster.model.status import read_status
from picluster.replicator.daemon import LOOK_S, Replicator
from picluster.replicator.node import Node

__all__ = ["run_replicator"]

KEY = "volumes.pem"
"""Beside the agent's configuration."""
VOTE_S = 5.0
"""A voter answers sooner than a node that receives data."""
PORT_STEP = 1
"""It listens on the TCP port after that of the agents."""


def run_replicator(path: Path) -> None:
    """Run until a signal asks to stop, or to read the files again. `path` is the agent's configuration file. Raises
    PiclusterError or OSError where it cannot start."""
    signals, supervisor = Signals(), Supervisor()
    place, key = read_place(path), path.with_name(KEY)
    PLACE.mkdir(mode=0o700, parents=True, exist_ok=True)
    RUN_DIR.mkdir(exist_ok=True)
    for old in RUN_DIR.glob(f"{copies_note('*')}.note"):
        old.unlink()
    reports = Reports(place)
    replicator = Replicator(node_of(place, key, reports))
    server = ReplicationServer(place.node.port + PORT_STEP, key, replicator.answer)
    local = serve_locally(partial(obey, replicator))
    supervisor.ready()
    resume(replicator, place)
    replicator.look()
    while not select.select([signals], [], [], LOOK_S)[0]:
        replicator.look()
        reports.deliver()
    local.close()
    server.close()
    replicator.end()


def node_of(place: Place, key: Path, reports: Reports) -> Node:
    clock, places = BootClock(), Endpoints(place)
    volumes = {volume.name: volume for service in place.inventory.services for volume in service.volumes if volume.is_copied}
    services = {
        name: [service.name for service in place.inventory.services if volume in service.volumes]
        for name, volume in volumes.items()
    }
    processes = ServiceProcesses()
    in_containers = {volume.name for service in place.inventory.services if service.container for volume in service.volumes}

    def send(node: str, request: Mapping[str, Any], pieces: Iterable[bytes]) -> dict[str, Any]:
        answer_s = VOTE_S if request["do"] in ("read", "write") else ANSWER_S
        return call(places.of(node), key, dict(request), pieces, answer_s)

    return Node(
        place.node.name,
        lambda: place.inventory.configuration.voters,
        lambda: volumes,
        VolumeFiles(node=place.node.name),
        DrbdDisks(PLACE, key, places.of_mirror, place.node.name),
        RecordFile(PLACE / "records.json"),
        send,
        lambda volume: max(map(lease_end_ns, services.get(volume, ())), default=0),
        clock.now_ns,
        tell,
        write_note,
        partial(fit, frozenset(in_containers)),
        reset,
        lambda volume: [service for service in services.get(volume, ()) if processes.pids(service)],
        reports.kept,
    )


class Reports:
    """What belongs into the events of the agent. At a boot that starts later than the first copy may arrive."""

    def __init__(self, place: Place) -> None:
        self._run_dir = place.run_dir
        self._waiting: list[dict[str, str]] = []

    def kept(self, volume: str, place: str) -> None:
        tell(f"{volume}: what this node had beyond the others is in {place} for a week")
        self._waiting.append({"do": "data-kept", "volume": volume, "place": place})

    def deliver(self) -> None:
        with suppress(ControlError):
            while self._waiting:
                ask(self._run_dir, self._waiting[0])
                del self._waiting[0]


class Endpoints:
    """Where other nodes are, as the agent knows it."""

    def __init__(self, place: Place) -> None:
        self._place = place

    def of(self, node: str) -> tuple[str, int]:
        """The address and port of its replicator. Raises VolumeError."""
        known = self._place.inventory.node(node)
        if known is None:
            raise VolumeError(f"{node} is not in the inventory")
        port = known.port + PORT_STEP
        if known.address is not None:
            return str(known.address), port
        try:
            cluster = read_status(ask(self._place.run_dir, {"do": "status"})["status"]).cluster
        except (ControlError, LookupError) as error:
            raise VolumeError(f"the agent does not tell where {node} is: {error}") from error
        found = next((one.endpoint for one in cluster.nodes if one.name == node and one.endpoint), "")
        if not found:
            raise VolumeError(f"{node} is silent")
        return found.rpartition(":")[0].strip("[]"), port

    def of_mirror(self, volume: Volume) -> tuple[tuple[str, int], tuple[str, int]]:
        """The ends of the connection between the two disks: here, and on the other node. Raises VolumeError."""
        own, number = self._place.node, mirror_number(volume.name)
        address, port = self.of(next(node for node in volume.nodes if node != own.name))
        return (own_address(address), own.port + number), (address, port - PORT_STEP + number)


def obey(replicator: Replicator, request: Mapping[str, Any]) -> Mapping[str, Any]:
    match request.get("do"):
        case "open":
            return {"data": replicator.open(str(request["volume"]), str(request.get("service", "")))}
        case "close":
            replicator.close(str(request["volume"]), str(request.get("service", "")))
            return {}
        case "accept":
            replicator.accept(str(request["volume"]))
            return {}
        case "move":
            replicator.move(str(request["volume"]))
            return {}
        case "strike":
            replicator.strike(str(request["volume"]))
            return {}
        case "discard":
            replicator.discard(str(request["volume"]))
            return {}
        case "state":
            return {"volumes": replicator.state()}
    raise VolumeError(f"unknown request {request.get('do')}")


def resume(replicator: Replicator, place: Place) -> None:
    """After a restart: go on with volumes that services use, and unmount the others."""
    for volume in {one for service in place.inventory.services for one in service.volumes if one.is_copied}:
        if Path(volume.path).is_mount() and place.node.name in volume.nodes:
            try:
                replicator.resume(volume.name)
            except VolumeError as error:
                tell(f"{volume.name}: {error}")


def fit(in_containers: frozenset[str], volume: Volume) -> None:
    """The users of a container are not those of the node, and have the same numbers everywhere. Raises OSError."""
    if volume.name not in in_containers and (changed := fit_owners(Path(volume.path), own_accounts())):
        tell(f"{volume.name}: {changed} files belong to users who have other numbers here")


def reset(reason: str) -> None:
    tell(f"resets this board: {reason}")
    try:
        board_reset.reset()
    except OSError as error:
        tell(f"this board cannot be reset: {error}")


def tell(text: str) -> None:
    """Write a line to the journal."""
    print(text, file=sys.stderr, flush=True)
