"""Starts the replicator with its adapters: the only module in `picluster.volumes.daemon` that chooses adapters."""

from __future__ import annotations

import select
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.configuration import Place, read_place
from picluster.agent.system.control import ask
from picluster.agent.system.executor_socket import REPLICATOR_SOCKET, ExecutorEnd
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.containers import Volume, copies_note, mirror_number
from picluster.core.model.executor_messages import SendData
from picluster.core.model.volume_notes import closing_note
from picluster.core.system import board_reset
from picluster.core.system.clock import BootClock
from picluster.core.system.sd_notify import Supervisor
from picluster.core.system.signals import Signals
from picluster.errors import ControlError, VolumeError
from picluster.volumes.daemon.daemon import LOOK_S, Replicator
from picluster.volumes.daemon.damage_checks import CheckParts, DamageChecks, Data
from picluster.volumes.daemon.handovers import Handovers
from picluster.volumes.daemon.mirror_comparison import MirrorComparison
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.stalls import Stall
from picluster.volumes.daemon.storage_watch import StorageWatch
from picluster.volumes.daemon.warm_starts import WarmStarts
from picluster.volumes.rules import messages
from picluster.volumes.rules.mirror import mirror_port
from picluster.volumes.system.btrfs import PLACE, VolumeFiles
from picluster.volumes.system.drbd import DrbdDisks
from picluster.volumes.system.owners import fit_owners, own_accounts
from picluster.volumes.system.record_file import RecordFile
from picluster.volumes.system.replication_channel import ANSWER_S, TRANSFER_S, ReplicationServer, call, own_address
from picluster.volumes.system.replicator_socket import RUN_DIR, read_note, serve_locally, write_note
from picluster.volumes.system.service_leases import lease_end_ns
from picluster.volumes.system.start_lists import StartListFiles
from picluster.volumes.system.storage_probe import StorageProbe
from picluster.volumes.system.stored_data import CheckFile, MirrorFile, StoredFiles
from picluster.volumes.system.volume_places import check_place

__all__ = ["run_replicator"]

KEY = "volumes.pem"
"""Beside the agent's configuration."""
VOTE_S = 5.0
PATIENCE_S = {messages.ReadRecord: VOTE_S, messages.WriteRecord: VOTE_S, messages.TakeSnapshot: TRANSFER_S}
"""How long answers may take, where that is not `ANSWER_S`."""
PORT_STEP = 1
"""It listens on the TCP port after that of the agents."""


def run_replicator(path: Path) -> None:
    """Run until a signal asks to stop, or to read the files again. `path` is the agent's configuration file. Raises
    PiclusterError or OSError where it cannot start."""
    signals, supervisor = Signals(), Supervisor()
    place, key = read_place(path), path.with_name(KEY)
    PLACE.mkdir(mode=0o700, parents=True, exist_ok=True)
    RUN_DIR.mkdir(exist_ok=True)
    for old in (*RUN_DIR.glob(f"{copies_note('*')}.note"), *RUN_DIR.glob(f"{closing_note('*')}.note")):
        old.unlink()
    reports, ended = Reports(place), threading.Event()
    node = node_of(place, key, reports)
    mine = [volume for volume in node.volumes().values() if node.name in volume.nodes]
    stalls = {volume.name: Stall(StorageProbe(volume, PLACE), node.now_ns) for volume in mine}
    node = replace(node, failed_since_ns=lambda name: stalls[name].failed_since_ns)
    starts = WarmStarts(node, StartListFiles(PLACE / "start.lists", moving_services(place)))
    replicator = Replicator(node, starts)
    storage = {volume.name: storage_watch(node, replicator, reports, volume, stalls[volume.name]) for volume in mine}
    server = ReplicationServer(place.node.port + PORT_STEP, key, partial(answer, replicator, storage))
    local, agent = serve_locally(partial(obey, replicator, storage)), ExecutorEnd(REPLICATOR_SOCKET)
    handovers = Handovers(replicator.send_to, agent.say)
    supervisor.ready()
    watchers = [threading.Thread(target=watch, args=(replicator, volume, ended), daemon=True) for volume in mine]
    watchers += [thread for watched in storage.values() for thread in watched.threads(ended)]
    others = [threading.Thread(target=work, args=(ended,), daemon=True) for work in (reports.deliver_until, starts.work)]
    for thread in (*watchers, *others):
        thread.start()
    while signals.fileno() not in select.select([signals.fileno(), agent.fileno()], [], [], LOOK_S)[0]:
        if not all(watcher.is_alive() for watcher in watchers):
            raise VolumeError("a volume is not watched any more; see the error above")
        for request in agent.requests():
            if isinstance(request, SendData):
                handovers.handle(request)
    ended.set()
    for listener in (agent, local, server):
        listener.close()
    for watcher in watchers:
        watcher.join(LOOK_S)  # or it would mount its volume again
    replicator.end()


def watch(replicator: Replicator, volume: Volume, ended: threading.Event) -> None:
    """Each volume has a thread, so that a slow disk delays no other volume."""
    try:
        if Path(volume.path).is_mount():
            replicator.resume(volume.name)
    except (VolumeError, OSError) as error:
        tell(f"{volume.name}: {error}")
    while not ended.is_set():
        replicator.look(volume.name)
        ended.wait(LOOK_S)


def storage_watch(node: LocalNode, replicator: Replicator, reports: Reports, volume: Volume, stall: Stall) -> StorageWatch:
    name, blocks = volume.name, MirrorFile(partial(node.disks.file, volume))
    data: Data = StoredFiles(PLACE / name, PLACE / f"{name}.btrfs", lambda: "".join(node.files.snapshots(volume)[-1:]))
    parts = CheckParts(
        MirrorComparison(node, volume, blocks, partial(time.sleep, LOOK_S)) if volume.mirrored else data,
        CheckFile(PLACE / f"{name}.checked"),
        time.time,
        partial(replicator.is_open, name),
        lambda: read_note(name) == "" and not stall.fault,
        None if volume.mirrored else partial(replicator.drop_damaged, name),
        partial(reports.event, "data-damaged"),
    )
    return StorageWatch(
        node, volume, stall, DamageChecks(node, volume, parts), blocks, partial(reports.event, "storage-failed")
    )


def answer(
    replicator: Replicator, storage: Mapping[str, StorageWatch], encoded: Mapping[str, Any], pieces: Iterator[bytes]
) -> dict[str, Any]:
    """For another node. Raises VolumeError."""
    try:
        request = messages.read_request(encoded)
        if isinstance(request, messages.AskHealth | messages.DigestBlock):
            return messages.encode(watch_of(storage, request.volume).answer(request))
        return messages.encode(replicator.answer(request, pieces))
    except OSError as error:
        raise VolumeError(str(error)) from error


def watch_of(storage: Mapping[str, StorageWatch], volume: str) -> StorageWatch:
    """Raises VolumeError."""
    if volume not in storage:
        raise VolumeError(f"this node has no copy of a volume {volume}")
    return storage[volume]


def moving_services(place: Place) -> dict[str, str]:
    """By service that may run here and on another node, the name of one of its volumes."""
    here = (service for service in place.inventory.services if not service.data_elsewhere(place.node.name))
    return {service.name: service.moving_volumes[0] for service in here if service.moving_volumes}


def node_of(place: Place, key: Path, reports: Reports) -> LocalNode:
    clock, places = BootClock(), Endpoints(place)
    volumes = {volume.name: volume for service in place.inventory.services for volume in service.volumes if volume.is_copied}
    services = {
        name: [service.name for service in place.inventory.services if volume in service.volumes]
        for name, volume in volumes.items()
    }
    processes = ServiceProcesses()
    in_containers = {volume.name for service in place.inventory.services if service.container for volume in service.volumes}

    def send(node: str, request: messages.Request[messages.AnswerKind], pieces: Iterable[bytes] = ()) -> messages.AnswerKind:
        answer_s = PATIENCE_S.get(type(request), ANSWER_S)
        return messages.read_answer(request, call(places.of(node), key, messages.encode(request), pieces, answer_s))

    return LocalNode(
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
        partial(reports.event, "low-space"),
        reports.use,
        partial(check_place, PLACE),
    )


class Reports:
    """What belongs into the events of the agent. At a boot that starts later than the first copy may arrive."""

    def __init__(self, place: Place) -> None:
        self._run_dir = place.run_dir
        self._waiting: list[dict[str, str]] = []
        self._uses: dict[str, dict[str, str]] = {}
        """By volume, only the latest report."""

    def kept(self, volume: str, place: str) -> None:
        tell(f"{volume}: what this node had beyond the others is in {place} for a week")
        self._waiting.append({"do": "data-kept", "volume": volume, "place": place})

    def event(self, kind: str, text: str) -> None:
        tell(text)
        self._waiting.append({"do": kind, "text": text})

    def use(self, volume: str, fill_percent: int, copy_age_s: float | None) -> None:
        age = "" if copy_age_s is None else str(max(0, round(copy_age_s)))
        self._uses[volume] = {"do": "volume-use", "volume": volume, "fill_percent": str(fill_percent), "copy_age_s": age}

    def deliver_until(self, ended: threading.Event) -> None:
        while not ended.wait(LOOK_S):
            with suppress(ControlError):
                while self._waiting:
                    ask(self._run_dir, self._waiting[0])
                    del self._waiting[0]
                while self._uses:
                    ask(self._run_dir, self._uses.popitem()[1])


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
        from picluster.core.model.status import read_status  # noqa: PLC0415  saves memory where all nodes have addresses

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
        taken = {taken for service in self._place.inventory.services for taken in service.tcp_ports}
        here, there = (mirror_port(agent_port, number, taken) for agent_port in (own.port, port - PORT_STEP))
        return (own_address(address), here), (address, there)


def obey(replicator: Replicator, storage: Mapping[str, StorageWatch], request: Mapping[str, Any]) -> Mapping[str, Any]:
    """For a program of this node (`picluster.volumes.daemon.client`). Raises VolumeError."""
    do, volume, service = (str(request.get(field, "")) for field in ("do", "volume", "service"))
    commands: dict[str, Callable[[str], None]] = {
        "close": partial(replicator.close, service=service),
        "accept": replicator.accept,
        "start-empty": partial(replicator.start_empty, identity=str(request.get("identity") or "")),
        "move": replicator.move,
        "grow": replicator.grow,
        "strike": replicator.strike,
        "discard": replicator.discard,
    }
    if do == "state":
        return {"volumes": replicator.state()}
    if do == "check":
        return {"damaged": watch_of(storage, volume).checks.check()}
    if do == "open":
        return {"data": replicator.open(volume, service)}
    if do not in commands:
        raise VolumeError(f"unknown request {do}")
    commands[do](volume)
    return {}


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
