"""Starts the replicator with its adapters: the only module in `picluster.volumes.daemon` that chooses adapters."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from picluster.agent.configuration import NodeSettings, read_node_settings
from picluster.agent.requests import DataDamaged, GetStatus, LowSpace, StorageFailed
from picluster.agent.system.control import ask
from picluster.agent.system.executor_socket import REPLICATOR_SOCKET, ExecutorEnd
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.containers import Volume, copies_note_name, derive_mirror_number
from picluster.core.model.events import LAST_SECONDS
from picluster.core.model.executor_messages import SendData
from picluster.core.model.services import FIRST_COPIES
from picluster.core.model.volume_notes import SOCKET, closing_note_name, opening_note_name
from picluster.core.portable.clock import reload_time_zone
from picluster.core.portable.line_writer import LineWriter
from picluster.core.requests import Answer, Request
from picluster.core.system import board_reset
from picluster.core.system.clock import BootClock
from picluster.core.system.daemon import Daemon, Job, log
from picluster.core.system.request_socket import RequestSocket
from picluster.errors import ControlError, VolumeError
from picluster.runtime.system.service_leases import is_unbroken, lease_end_ns, may_pause
from picluster.volumes import requests
from picluster.volumes.daemon.agent_reports import AgentReports, Handovers
from picluster.volumes.daemon.daemon import POLL_INTERVAL_S, Replicator
from picluster.volumes.daemon.endpoints import PORT_OFFSET, Endpoint, Endpoints
from picluster.volumes.daemon.last_changes import SILENCE_S
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scheduler import Scheduler
from picluster.volumes.daemon.scrub import CheckableCopy, CheckDependencies, DamageChecks, MirrorComparison
from picluster.volumes.daemon.storage_watch import TICK_S, StallDetector, StorageWatch
from picluster.volumes.daemon.warm_starts import WarmStarts
from picluster.volumes.remote.copies import list_applied
from picluster.volumes.rules import messages
from picluster.volumes.rules.assignment import Assignment, explain_restart, extract_membership
from picluster.volumes.rules.mirror import choose_mirror_port
from picluster.volumes.space.system.layers import LayerWatch
from picluster.volumes.space.system.watch import SpaceWatch
from picluster.volumes.system.btrfs import PLACE, VolumeFiles
from picluster.volumes.system.damage_scan import CheckFile, MirrorFile, StoredFiles
from picluster.volumes.system.drbd import DrbdDisks
from picluster.volumes.system.kept_data import OnlyCopyWatch
from picluster.volumes.system.mount_checks import check_place
from picluster.volumes.system.owners import read_local_accounts, remap_owners
from picluster.volumes.system.record_file import RecordFile
from picluster.volumes.system.replication_channel import ANSWER_S, TRANSFER_S, ReplicationServer, call, find_source_address
from picluster.volumes.system.replicator_socket import RUN_DIR, read_note, write_note
from picluster.volumes.system.start_lists import StartListFiles
from picluster.volumes.system.storage_probe import StorageProbe
from picluster.volumes.system.write_guard import WriteGuard
from picluster.volumes.system.write_rate import WriteRate, read_written_bytes

KEY_FILE_NAME = "volumes.pem"
"""The file with the replicators' key and certificate, which is beside the agent's configuration."""
VOTE_TIMEOUT_S = 5.0
ANSWER_TIMEOUTS_S = {
    messages.ReadRecord: VOTE_TIMEOUT_S,
    messages.WriteRecord: VOTE_TIMEOUT_S,
    messages.TakeSnapshot: TRANSFER_S,
    messages.SendLastChanges: SILENCE_S,
}
"""How long answers may take, where that is not `ANSWER_S`."""
REQUESTS_AFTER_LEASE = (messages.NotePause, messages.NoteLastChanges, messages.ListSnapshots, messages.TakeSnapshot)
"""The requests that a writer still sends after it has lost its lease."""
WATCHDOG_RESET_S = 4.0
"""How often systemd's watchdog is reset: its 30 s then allow a pause of `HANGING_TICKS`."""
MOST_CALLERS = 256
"""All services of a node may open their volumes at once."""


def run_replicator(path: Path) -> None:
    """Run the daemon that copies this node's volumes, until a signal asks to stop or to read the files again.

    It answers local programs, the agent and the other nodes' replicators. `path` is the agent's configuration file. Raises
    PiclusterError or OSError where it cannot start.
    """
    daemon = Daemon()
    place = read_node_settings(path)
    key = path.with_name(KEY_FILE_NAME)
    PLACE.mkdir(mode=0o700, parents=True, exist_ok=True)
    request_socket = RequestSocket(RUN_DIR / SOCKET, "replicator", most_callers=MOST_CALLERS)
    has_booted = not any(RUN_DIR.glob("*.note"))
    for stale_note in (*RUN_DIR.glob(f"{copies_note_name('*')}.note"), *RUN_DIR.glob(f"{closing_note_name('*')}.note")):
        stale_note.unlink()
    journal = LineWriter()  # the threads that watch leases must not wait for it
    served_volumes = ServedVolumes(daemon, path, place, journal.write, has_booted=has_booted)
    answer = partial(answer_peer_request, served_volumes.replicator, served_volumes.storage)
    server = ReplicationServer(place.node.port + PORT_OFFSET, key, answer, place.node.name)
    daemon.serve(request_socket, requests.KINDS, partial(handle_local_request, served_volumes))
    agent = ExecutorEnd(REPLICATOR_SOCKET)
    handovers = Handovers(served_volumes.replicator.send_to, agent.say)
    daemon.watch(agent, partial(dispatch_handover_requests, agent, handovers, daemon.supervisor.reset_watchdog))
    daemon.call_every(WATCHDOG_RESET_S, daemon.supervisor.reset_watchdog)
    daemon.run()
    for listener in (agent, request_socket, server):
        listener.close()
    served_volumes.end()
    journal.close()


class ServedVolumes:
    """The volumes of this node, with the watches and regular jobs of each. A reload may add more."""

    def __init__(
        self, daemon: Daemon, path: Path, place: NodeSettings, write_log: Callable[[str], None], *, has_booted: bool
    ) -> None:
        self.storage: dict[str, StorageWatch] = {}
        self._daemon = daemon
        self._path = path
        self._assignment = Assignment(place.inventory, place.node.name)
        place = replace(place, inventory=extract_membership(place.inventory))
        self._reports = build_agent_reports(place)
        self._node = replace(
            build_local_node(place, lambda: self._assignment, path.with_name(KEY_FILE_NAME), self._reports),
            log=write_log,
            failed_since_ns=lambda name: self.storage[name].stall.failed_since_ns,
            has_booted=has_booted,
            scheduler=Scheduler(daemon.fail),
        )
        lists = StartListFiles(
            PLACE / "start.lists", {}, lambda name: find_newest_snapshots(self._assignment, self._node, name)
        )
        self._starts = WarmStarts(self._node, lists)
        self._space = SpaceWatch(PLACE, (), write_log)
        layers = LayerWatch(
            PLACE,
            self._node.name,
            lambda volume: self._assignment.users.get(volume, ()),
            lambda node, volume: self._node.call(node, messages.AskRoom(volume)).free_bytes,
        )
        self.replicator = Replicator(self._node, self._starts, self._space, layers)
        self._guard = WriteGuard(partial(has_data, self._node), log)
        self._polling: dict[str, threading.Lock] = {}
        """A lock for each volume, which is held during its poll."""
        self._has_jobs = False
        self._ended = threading.Event()
        self._reloading = threading.Lock()
        self._apply_assignment(self._assignment)

    def reload(self) -> None:
        """Read the inventory again, and serve its new volumes too. Raises PiclusterError, and goes on as before, if the
        inventory is wrong or needs a restart."""
        with self._reloading:
            reload_time_zone()
            assignment = Assignment(read_node_settings(self._path).inventory, self._node.name)
            if reason := explain_restart(self._assignment, assignment):
                log(f"needs a restart: {reason}")
                raise VolumeError(f"the replicator needs a restart: {reason}")
            self._apply_assignment(assignment)
            log("reloaded the inventory")

    def end(self) -> None:
        """Stop the watches, apply the spooled snapshots and release the unused volumes, before the replicator exits."""
        self._ended.set()
        self._guard.end()
        for lock in self._polling.values():
            lock.acquire(timeout=POLL_INTERVAL_S)  # or a poll would mount its volume again
        self._space.end()
        apply_spools(self._node, self._assignment.local_volumes)
        self.replicator.end()

    def _apply_assignment(self, assignment: Assignment) -> None:
        """Switch to a new assignment, and start the watches and jobs of its new volumes. A new volume gets its watches
        before any request can find it."""
        new_volumes = [volume for volume in assignment.local_volumes if volume.name not in self.storage]
        for volume in new_volumes:
            stall = StallDetector(StorageProbe(volume, PLACE), self._node.now_ns)
            self.storage[volume.name] = build_storage_watch(self._node, self.replicator, self._reports, volume, stall)
        self._space.add(new_volumes)
        self._space.start()
        self._assignment = assignment
        self._starts.follow_services(assignment.moving_services)
        for volume in new_volumes:
            self._daemon.call_soon(partial(self._start_jobs, volume))

    def _start_jobs(self, volume: Volume) -> None:
        """Schedule the regular work for a volume, and with the first volume the jobs that all share.

        Each volume has tasks of its own, so that a slow disk delays no other volume, and not the watch on that disk.
        """
        daemon = self._daemon
        if not self._has_jobs:
            self._has_jobs = True
            daemon.call_every(
                TICK_S,
                partial(
                    tick_storage_watches, self.storage.values(), self._reports, daemon.create_job(self._reports.deliver)
                ),
            )
            Job(partial(self._starts.run_until_ended, self._ended))()
        scheduler = self._node.scheduler
        storage = self.storage[volume.name]
        self._polling[volume.name] = threading.Lock()
        scheduler.repeat(TICK_S, storage.stall.probe)
        scheduler.repeat(POLL_INTERVAL_S, partial(self._poll_unless_ended, volume, {volume.name}))
        scheduler.repeat(POLL_INTERVAL_S, partial(self._check_unless_ended, storage), POLL_INTERVAL_S)  # after `resume`
        if not volume.mirrored:
            report = partial(self._reports.report_only_copies, volume.name)
            scheduler.repeat(POLL_INTERVAL_S, OnlyCopyWatch(PLACE / volume.name / "kept", report, time.monotonic).poll)

    def _poll_unless_ended(self, volume: Volume, unpolled_volumes: set[str]) -> None:
        with self._polling[volume.name]:
            if not self._ended.is_set():
                poll_volume(self.replicator, self._guard, volume, unpolled_volumes)

    def _check_unless_ended(self, storage: StorageWatch) -> None:
        if not self._ended.is_set():
            storage.checks.poll()


def apply_spools(node: LocalNode, volumes: Iterable[Volume]) -> None:
    """Apply the spooled snapshots of all volumes, and end their spooling.

    The next replicator would take damage at the end of a spool for an unfinished write. The volumes are handled in parallel,
    so that they share their waits for the card.
    """

    def end_spooling(volume: Volume) -> None:
        try:
            node.files.end_spooling(volume)
        except VolumeError as error:
            node.log(f"{volume.name}: {error}")

    threads = [
        threading.Thread(target=end_spooling, args=(volume,), daemon=True) for volume in volumes if not volume.mirrored
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def apply_newest_snapshot(node: LocalNode, volume: Volume) -> str:
    """Try to apply the volume's spool, and return the name of the newest applied snapshot, or an empty string. Raises
    VolumeError or OSError."""
    with suppress(VolumeError):  # damage in the base may be the cause, and has to be found
        node.files.apply_spool(volume)
    return "".join(list_applied(PLACE / volume.name)[-1:])


def dispatch_handover_requests(agent: ExecutorEnd, handovers: Handovers, reset_watchdog: Callable[[], object]) -> None:
    for request in agent.requests():
        if isinstance(request, SendData):
            handovers.handle(request)
            reset_watchdog()  # a standby starts a thread for each address, and on a busy board each start takes long


def has_data(node: LocalNode, volume: Volume) -> bool:
    """Return whether this node's copy of the volume has any data yet. Raises VolumeError or OSError."""
    return node.disks.has_data(volume) if volume.mirrored else node.files.turn(volume) > 0


def poll_volume(replicator: Replicator, guard: WriteGuard, volume: Volume, unpolled_volumes: set[str]) -> None:
    """Renew the volume's write guard, and have the replicator check its copy.

    `unpolled_volumes` has the names that this process has not polled yet, and loses this one. A volume that is already
    mounted at its first poll is resumed; a failure of that is only logged.
    """
    guard.renew(volume)
    try:
        if volume.name in unpolled_volumes and Path(volume.path).is_mount():
            replicator.resume(volume.name)
    except (VolumeError, OSError) as error:
        log(f"{volume.name}: {error}")
    unpolled_volumes.discard(volume.name)
    replicator.poll_volume(volume.name)


def tick_storage_watches(storage: Iterable[StorageWatch], reports: AgentReports, deliver: Job) -> None:
    """Advance each storage watch, and start delivering any pending reports. This runs in the main thread, which never
    touches a volume's storage."""
    for watch in list(storage):  # a reload may add one meanwhile
        watch.tick()
    if reports.has_pending:
        deliver()


def build_storage_watch(
    node: LocalNode, replicator: Replicator, reports: AgentReports, volume: Volume, stall: StallDetector
) -> StorageWatch:
    """Build the watch for stalls and damage of one volume, with the adapters for real storage."""
    name = volume.name
    blocks = MirrorFile(partial(node.disks.file, volume))
    stored_files: CheckableCopy = StoredFiles(
        PLACE / name, PLACE / f"{name}.btrfs", partial(apply_newest_snapshot, node, volume)
    )
    dependencies = CheckDependencies(
        MirrorComparison(node, volume, blocks, partial(time.sleep, POLL_INTERVAL_S)) if volume.mirrored else stored_files,
        CheckFile(PLACE / f"{name}.checked"),
        time.time,
        partial(replicator.is_open, name),
        lambda: read_note(name) == "" and not stall.fault,
        None if volume.mirrored else partial(replicator.drop_damaged, name),
        partial(reports.report_event, DataDamaged),
    )
    return StorageWatch(
        node, volume, stall, DamageChecks(node, volume, dependencies), blocks, partial(reports.report_event, StorageFailed)
    )


def answer_peer_request(
    replicator: Replicator, storage: Mapping[str, StorageWatch], encoded: Mapping[str, Any], pieces: Iterator[bytes]
) -> dict[str, Any]:
    """Decode and handle a request of another node's replicator, and return the encoded answer. Raises VolumeError.

    `storage` has the watches, by volume, that answer requests about health and block digests. All other requests go to the
    replicator with `pieces`, the data that follows the request.
    """
    try:
        request = messages.read_request(encoded)
        if isinstance(request, messages.AskHealth | messages.DigestBlock):
            return messages.encode(get_storage_watch(storage, request.volume).answer(request))
        return messages.encode(replicator.answer(request, pieces))
    except OSError as error:
        raise VolumeError(str(error)) from error


def get_storage_watch(storage: Mapping[str, StorageWatch], volume: str) -> StorageWatch:
    """Return the watch on a volume's storage. Raises VolumeError if this node has no such volume."""
    if volume not in storage:
        raise VolumeError(f"this node has no copy of a volume named {volume}")
    return storage[volume]


def find_newest_snapshots(assignment: Assignment, node: LocalNode, service: str) -> Iterator[Path]:
    """Yield the path of the newest applied snapshot of each of the service's volumes that is on this node's card and not in
    use here. Raises OSError."""
    for volume in (volume for volume in assignment.local_volumes if service in assignment.users[volume.name]):
        if (PLACE / f"{volume.name}.btrfs").exists() and (PLACE / volume.name).is_mount() and not node.users(volume.name):
            yield from (PLACE / volume.name / snapshot for snapshot in list_applied(PLACE / volume.name)[-1:])


def build_local_node(
    place: NodeSettings, get_assignment: Callable[[], Assignment], key: Path, reports: AgentReports
) -> LocalNode:
    """Build the replicator's dependencies from the real disks, network, leases and clock. `get_assignment` is asked for
    the present volumes and their services at each use. `key` is the file with the nodes' key and certificate."""
    clock = BootClock()
    endpoints = Endpoints(place.inventory, partial(ask_addresses, place), clock.now_ns)
    processes = ServiceProcesses()

    def list_services(volume: str) -> list[str]:
        return get_assignment().users.get(volume, [])

    def send(node: str, request: messages.Request[messages.AnswerKind], pieces: Iterable[bytes] = ()) -> messages.AnswerKind:
        """Send a request and its data to another node's replicator, and return the decoded answer. Raises VolumeError."""
        # A lease may have ended because the agent stands still. All other requests ask it where the node is now.
        is_after_lease = isinstance(request, REQUESTS_AFTER_LEASE) and read_lease_end_ns(request.volume) <= clock.now_ns()
        endpoint = endpoints.find_last_known(node) if is_after_lease else endpoints.find(node)
        try:
            answer = call(endpoint, key, messages.encode(request), pieces, _get_answer_timeout_s(request), node=node)
        except VolumeError:
            endpoints.note_call(node, endpoint, has_answered=False)
            raise
        endpoints.note_call(node, endpoint, has_answered=True)
        return messages.read_answer(request, answer)

    def read_lease_end_ns(volume: str) -> int:
        """Return until when any service of the volume may run here, or 0 if none may."""
        return max(map(lease_end_ns, list_services(volume)), default=0)

    def list_running_services(volume: str) -> list[str]:
        return [service for service in list_services(volume) if processes.pids(service)]

    return LocalNode(
        place.node.name,
        lambda: place.inventory.configuration.voters,
        lambda: get_assignment().volumes,
        VolumeFiles(node=place.node.name),
        DrbdDisks(
            PLACE,
            key,
            lambda volume: find_mirror_ends(place, get_assignment().tcp_ports, endpoints, volume),
            place.node.name,
        ),
        RecordFile(PLACE / "records.json"),
        send,
        read_lease_end_ns,
        clock.now_ns,
        log,
        write_note,
        lambda volume: remap_volume_owners(get_assignment().container_volumes, volume),
        reset_board,
        list_running_services,
        reports.report_kept_data,
        partial(reports.report_event, LowSpace),
        reports.report_usage,
        partial(check_place, PLACE),
        epoch=lambda: place.inventory.configuration.epoch,
        report_last_seconds=partial(reports.report_kept_data, reason=LAST_SECONDS),
        kill=processes.kill,
        report_pause=reports.report_pause,
        wall_s=time.time,
        may_pause=lambda volume: may_pause(list_services(volume)),
        is_frozen=lambda volume: all(map(processes.is_frozen, list_running_services(volume))),
        is_unbroken=lambda volume, end_ns: is_unbroken(list_services(volume), end_ns),
        running_at_address=lambda volume: list(filter(processes.pids, get_assignment().services_at_address.get(volume, ()))),
        is_awaited=lambda volume: read_note(opening_note_name(volume)) is not None,
        has_layers=lambda volume: Path(FIRST_COPIES, volume).exists(),
        has_initial_data=lambda volume: Path(volume.path).exists() and any(Path(volume.path).iterdir()),
        read_note=read_note,
    )


def _get_answer_timeout_s(request: messages.Request[messages.AnswerKind]) -> float:
    return ANSWER_TIMEOUTS_S.get(type(request), ANSWER_S)


def build_agent_reports(place: NodeSettings) -> AgentReports:
    @cache
    def follow_write_rate(volume: str) -> WriteRate:
        return WriteRate(partial(read_written_bytes, PLACE / volume))

    return AgentReports(
        partial(ask, place.run_dir), lambda volume: follow_write_rate(volume).mb_a_day(), time.monotonic, log
    )


def ask_addresses(place: NodeSettings) -> dict[str, str]:
    """Return the addresses of the nodes that the agent hears. Raises VolumeError.

    The rest of the status is left out: it grows with the services, and a dead node is looked for several times a second.
    """
    try:
        nodes = ask(place.run_dir, GetStatus(nodes_only=True))["status"]["cluster"]["nodes"]
        return {node["name"]: node["endpoint"].rpartition(":")[0].strip("[]") for node in nodes if node.get("endpoint")}
    except (ControlError, LookupError, TypeError) as error:
        raise VolumeError(f"the agent does not report where the other nodes are: {error}") from error


def find_mirror_ends(
    place: NodeSettings, service_ports: set[int], endpoints: Endpoints, volume: Volume
) -> tuple[Endpoint, Endpoint]:
    """Return the address and port of both ends of a mirror's DRBD connection: this node's, then the peer's. Raises
    VolumeError.

    `service_ports` are the TCP ports of services. If the mirror's usual port is among them, it gets another.
    """
    number = derive_mirror_number(volume.name)
    address, port = endpoints.find(next(node for node in volume.nodes if node != place.node.name))
    local_port, peer_port = (
        choose_mirror_port(agent_port, number, service_ports) for agent_port in (place.node.port, port - PORT_OFFSET)
    )
    return (find_source_address(address), local_port), (address, peer_port)


def handle_local_request(served_volumes: ServedVolumes, request: Request) -> Answer | None:
    """Carry out the request of a program on this node, and return its answer, if it has one. Raises VolumeError or
    OSError."""
    replicator = served_volumes.replicator
    match request:
        case requests.ReloadInventory():
            served_volumes.reload()
        case requests.AdmitFolders(service, folders):
            from picluster.provision.remote.node import Node  # noqa: PLC0415  few nodes have volumes that are not copied
            from picluster.volumes.system.folder_gate import admit_folders  # noqa: PLC0415  as above

            admit_folders(Node(), service, folders.split("\n"))
        case requests.GetVolumes():
            return {"volumes": replicator.state()}
        case requests.CheckVolume(volume):
            return {"damaged": get_storage_watch(served_volumes.storage, volume).checks.check()}
        case requests.OpenVolume(volume, service):
            return {"data": replicator.open(volume, service)}
        case _:
            change_volume(replicator, request)
    return None


def change_volume(replicator: Replicator, request: Request) -> None:
    """Carry out a local request that has no answer, such as closing or enlarging a volume. Raises VolumeError or
    OSError."""
    match request:
        case requests.CloseVolume(volume, service):
            replicator.close(volume, service)
        case requests.AcceptCopy(volume):
            replicator.accept(volume)
        case requests.StartEmpty(volume, identity):
            replicator.start_empty(volume, identity)
        case requests.MoveToDisk(volume):
            replicator.move(volume)
        case requests.GrowVolume(volume):
            replicator.grow(volume)
        case requests.MarkPeerStale(volume):
            replicator.mark_peer_stale(volume)
        case requests.DiscardCopy(volume):
            replicator.discard(volume)
        case _:
            raise VolumeError(f"the replicator cannot handle {type(request).__name__}")


def remap_volume_owners(container_volumes: set[str], volume: Volume) -> None:
    """Give a volume's files the user and group IDs that their owners have on this node. Raises OSError.

    The volumes of containers are left alone: their users are not those of the node, and have the same IDs everywhere.
    """
    if volume.name not in container_volumes and (changed_count := remap_owners(Path(volume.path), read_local_accounts())):
        log(f"{volume.name}: {changed_count} files belong to users with different IDs here")


def reset_board(reason: str) -> None:
    log(f"resetting this board: {reason}")
    try:
        board_reset.reset()
    except OSError as error:
        log(f"this board cannot be reset: {error}")
