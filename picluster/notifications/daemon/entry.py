"""The notifier's loop. Each attempt to reach a receiver has a thread, so a slow receiver delays nothing else."""

from __future__ import annotations

import os
import queue
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.configuration import Mode, NodeSettings
from picluster.agent.system.agent_followers import make_agent_client, read_settings_with_digest, reload_on_change
from picluster.agent.system.control import fetch_local_status
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S, US_PER_S
from picluster.core.model.events import EventKind
from picluster.core.model.nightly import LAST_RUN, LastRun, Nightly
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.signal_orders import Order
from picluster.core.system.clock import BootClock
from picluster.core.system.daemon import Daemon, Job, log
from picluster.core.system.request_socket import RequestSocket
from picluster.errors import ControlError
from picluster.failover.system.boot_state import read_kernel_boot_id
from picluster.notifications import new_versions
from picluster.notifications.daemon.state_writer import StateWriter
from picluster.notifications.rules.notifier import INCIDENTS, Notifier, Start, is_incident
from picluster.notifications.rules.reports import TICK_S, decode_sealed_report, encode_sealed_report, notifier_port_of
from picluster.notifications.rules.sender_choice import Attempt
from picluster.notifications.settings import Settings, read_settings
from picluster.notifications.status import build_notifier_status
from picluster.notifications.system.files import KnownHost, State, read_state, write_state
from picluster.notifications.system.peer_socket import PeerSocket
from picluster.notifications.system.sending import Sender, format_message_time
from picluster.notifications.system.status_socket import KINDS, SOCKET, StatusBoard
from picluster.services.card.system.usage_file import read_usage
from picluster.services.timers.system.results import read_results

DNS_LOOKUP_INTERVAL_S = 600.0
SIGN_OF_LIFE_S = 1_800.0
AGENT_TIMEOUT_S = 2.0
RECENT_S = 60.0


@frozen_dataclass
class Paths:
    configuration: Path
    settings: Path
    state: Path
    run: Path


def run_notifier(paths: Paths) -> None:
    """Run the notifier daemon until a signal stops it, and read its files again at each reload.

    Raises PiclusterError if its files cannot be used.
    """
    daemon = Daemon()
    order = Order.RELOAD
    board = StatusBoard(daemon.call_soon)
    with closing(RequestSocket(paths.run / SOCKET, "notifier")) as callers:
        while order is Order.RELOAD:
            settings = read_settings(paths.settings.read_bytes(), str(paths.settings))
            place, digest = read_settings_with_digest(paths.configuration)
            daemon.serve(callers, KINDS, board.answer)
            with reload_on_change(daemon, paths.configuration, place, digest):
                order = NotifierRun(paths, place, settings, daemon, board).serve()


class NotifierRun:
    """One run of the notifier with one inventory, from a start or reload to the next reload or stop."""

    def __init__(self, paths: Paths, place: NodeSettings, settings: Settings, daemon: Daemon, board: StatusBoard) -> None:
        """Restore the stored state, detect whether the node has lost power since, and open the UDP socket."""
        self._place = place
        self._settings = settings
        self._daemon = daemon
        self._board = board
        self._clock = BootClock()
        self._boot = read_kernel_boot_id()
        stored = read_state(paths.state)
        self._stored = stored
        crashed = stored.crashed or (stored.running and stored.boot != self._boot)
        last_sign = format_message_time(stored.written_s) if crashed and stored.boot != self._boot else ""
        start = Start(place.node.name, os.urandom(8).hex(), self._now_s(), crashed, last_sign)
        self._notifier = Notifier(place.inventory, settings, stored.memory, start)
        self._sender = Sender(place.inventory.cluster, {host.name: host.addresses for host in stored.hosts})
        self._socket = PeerSocket(notifier_port_of(place.node), "127.0.0.1" if place.mode is Mode.LOOPBACK else "")
        self._configured_hosts = {node.name: str(node.address) for node in place.inventory.nodes if node.address is not None}
        self._hosts = self._configured_hosts
        self._results: queue.SimpleQueue[tuple[Attempt, str]] = queue.SimpleQueue()
        self._shared: object = None
        """What the other nodes were told last; None if they are to be told again."""
        self._incidents: queue.SimpleQueue[tuple[EventKind, str, str]] = queue.SimpleQueue()
        self._writer: StateWriter[State] = StateWriter(partial(write_state, paths.state), log)

    def serve(self) -> Order:
        """Run the event loop until the order to stop or reload, then save and share the last state, and return that
        order."""
        daemon = self._daemon
        events = make_agent_client(self._place)
        events.listeners.append(self._queue_incidents)
        Job(events.listen)()
        daemon.watch(self._socket, self._receive_reports)
        daemon.call_every(DNS_LOOKUP_INTERVAL_S, Job(partial(self._sender.resolve_hosts, self._settings.receivers)))
        daemon.call_every(TICK_S, self._observe_cluster)
        daemon.call_every(new_versions.ATTEMPT_S, Job(self._look_for_versions))
        order = daemon.run(self._run_turn)
        events.end()
        self._wait_for_attempts()
        self._save_state(running=order is not Order.STOP)
        self._send_reports(stopping=order is Order.STOP)
        self._socket.close()
        self._writer.close()
        return order

    def _look_for_versions(self) -> None:
        """Ask the registries for newer images, if this node leads and the weekly message is due.

        This runs in a thread. The first call is at the start, when this node does not lead yet.
        """
        notifier = self._notifier
        if notifier.leading and new_versions.is_due(notifier.ledger, self._settings, _wall_s()):
            from picluster.services.containers.image_versions import describe_available_updates  # noqa: PLC0415  once a week
            from picluster.services.system.image_registry import ImageRegistry, layer_directory  # noqa: PLC0415
            from picluster.services.system.stored_images import read_tag_digest  # noqa: PLC0415  as above

            registry = ImageRegistry(layer_directory())
            waiting = describe_available_updates(
                self._place.inventory, registry.fetch_tags, registry.fetch_tag_digest, read_tag_digest
            )
            if waiting is not None:
                self._daemon.call_soon(partial(self._announce_versions, waiting))

    def _announce_versions(self, waiting: list[str]) -> None:
        """Record the weekly check for image versions in the ledger, and queue a message if `waiting` names any new ones."""
        self._notifier.ledger = new_versions.record_version_check(self._notifier.ledger, waiting, self._settings, _wall_s())

    def _receive_reports(self) -> None:
        """Read the waiting datagrams, and pass each authentic report of another node to the notifier."""
        for datagram in self._socket.receive_datagrams():
            if report := decode_sealed_report(datagram, self._settings.key):
                self._notifier.receive_report(report, self._now_s())

    def _observe_cluster(self) -> None:
        """Give the notifier queued incidents, card usage, the results of scheduled commands and a new cluster snapshot.
        This empties the queue of incidents, and forgets what was last shared with the other nodes, so that they get a new
        report."""
        while not self._incidents.empty():
            self._notifier.announce_incident(*self._incidents.get(), _wall_s())
        self._announce_nightly_run()
        self._notifier.card = read_usage()
        self._notifier.timed_runs = read_results() if self._settings.timers else ()
        self._notifier.observe_cluster(self._fetch_snapshot(), self._now_s(), _wall_s())
        self._shared = None

    def _announce_nightly_run(self) -> None:
        nightly = self._place.inventory.setting(Nightly)
        if nightly and nightly.node == self._place.node.name:
            from picluster.nightly.system.records import read_record  # noqa: PLC0415  only one node needs it

            with suppress(OSError):  # the owner is told that runs have stopped
                if run := read_record(LastRun, LAST_RUN):
                    self._notifier.announce_nightly_run(run, _wall_s())

    def _run_turn(self) -> None:
        notifier = self._notifier
        while self._board.tests:
            notifier.queue_test_message(self._board.tests.popleft(), _wall_s())
        while not self._results.empty():
            self._finish_attempt(*self._results.get())
        attempts = list(notifier.begin_attempts(self._now_s()))
        shared = notifier.ledger, [outbox.turn for outbox in notifier.outboxes.values()]
        if shared != self._shared:
            self._shared = shared
            self._send_reports()
            for attempt in attempts:
                Job(partial(self._run_attempt, attempt))()
            self._save_state(running=True)
            self._board.publish(build_notifier_status(notifier, self._now_s()))

    def _fetch_snapshot(self) -> ClusterSnapshot | None:
        """Return the local agent's cluster snapshot, or None if it does not answer, and remember the nodes' addresses in
        it."""
        try:
            snapshot = fetch_local_status(self._place.run_dir, AGENT_TIMEOUT_S).cluster
        except ControlError:
            return None
        heard = {node.name: node.endpoint.rpartition(":")[0].strip("[]") for node in snapshot.nodes if node.endpoint}
        self._hosts = self._configured_hosts | heard
        return snapshot

    def _queue_incidents(self, agent_message: Mapping[str, Any]) -> None:
        """Queue the recent events in a message of the agent that the owner has to be told of. `agent_message` is one logged
        event, or has a list of them under `past`.

        This runs in the thread that follows the agent's events. Past events count if this daemon's restart may have hidden
        them.
        """
        for logged in agent_message.get("past", [agent_message]):
            event = logged.get("event", {})
            age_s = self._now_s() - logged.get("uptime_us", 0) / US_PER_S
            for kind in INCIDENTS:
                if event.get("kind") == kind.value and age_s < RECENT_S and is_incident(kind, event.get("reason", "")):
                    self._incidents.put((kind, event.get("service", ""), event["text"]))

    def _send_reports(self, *, stopping: bool = False) -> None:
        """Send this notifier's report to each other node whose address is known. `stopping` tells them that this notifier is
        ending on purpose."""
        for node in self._place.inventory.nodes:
            if node != self._place.node and node.name in self._hosts:
                report = replace(self._notifier.build_report(self._now_s(), node.name), stopping=stopping)
                self._socket.send(
                    encode_sealed_report(report, self._settings.key), self._hosts[node.name], notifier_port_of(node)
                )

    def _run_attempt(self, attempt: Attempt) -> None:
        """Make one attempt to reach a receiver, queue its result, and wake the main loop. This runs in a thread."""
        error = "an internal error ended the attempt. See: journalctl -u picluster-notifier"
        try:
            error = self._sender.carry_out(attempt)
        finally:
            self._results.put((attempt, error))
            self._daemon.call_soon()

    def _finish_attempt(self, attempt: Attempt, error: str) -> None:
        """Log the result of a delivery attempt and pass it to the notifier. `error` is empty after a success."""
        receiver = attempt.receiver
        if error and error != self._notifier.outboxes[receiver.id].error:
            log(f"{receiver.name}: {error}")
        for message in () if error else attempt.messages:
            log(f"sent to {receiver.name}: {message.title}. {message.text}")
        self._notifier.finish_attempt(attempt, error, self._now_s())

    def _wait_for_attempts(self) -> None:
        """Wait briefly for the deliveries that are under way, since another node would otherwise send their messages
        again."""
        with suppress(queue.Empty):
            while any(outbox.turn.busy for outbox in self._notifier.outboxes.values()):
                self._finish_attempt(*self._results.get(timeout=TICK_S))

    def _save_state(self, *, running: bool) -> None:
        """Queue the notifier's state for writing to disk, if it has changed or was last written half an hour ago. `running`
        is stored with it, and is false at a clean stop; if the next boot finds it true, the node was not shut down."""
        notifier = self._notifier
        stored = self._stored
        # A host with changing addresses would cause a write at each lookup, so new ones wait for the next write.
        hosts = tuple(KnownHost(*pair) for pair in self._sender.addresses.items())
        state = State(notifier.memory, self._boot, running, notifier.crashed, stored.written_s, stored.hosts)
        if state == stored and len(hosts) == len(stored.hosts) and abs(_wall_s() - stored.written_s) < SIGN_OF_LIFE_S:
            return
        self._stored = replace(state, written_s=_wall_s(), hosts=hosts)
        self._writer.put(self._stored)

    def _now_s(self) -> float:
        return self._clock.now_ns() / NS_PER_S


def _wall_s() -> float:
    return datetime.now(UTC).timestamp()
