"""The notifier's loop. Each attempt to reach a receiver has a thread, so a slow receiver delays nothing else."""

from __future__ import annotations

import os
import queue
import select
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S
from picluster.agent.configuration import Mode, Place, digest_of, read_place
from picluster.agent.system.control import ask, follow
from picluster.core.model.events import EventKind
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.status import read_status
from picluster.core.signal_orders import Order
from picluster.core.system.clock import BootClock
from picluster.core.system.signals import Signals
from picluster.core.units import NS_PER_S, US_PER_S
from picluster.errors import ControlError
from picluster.failover.system.boot_state import this_boot
from picluster.notifications.daemon.state_writer import StateWriter
from picluster.notifications.rules.notifier import INCIDENTS, Notifier, Start
from picluster.notifications.rules.outbox import Attempt
from picluster.notifications.rules.peers import TICK_S
from picluster.notifications.rules.reports import opened, port_of, sealed
from picluster.notifications.settings import Settings, read_settings
from picluster.notifications.status import Status, status_of
from picluster.notifications.system.files import KnownHost, RunDirectory, State, read_state, write_state
from picluster.notifications.system.peer_socket import PeerSocket
from picluster.notifications.system.sending import Sender, local_time

__all__ = ["Paths", "run_notifier"]

FILES_S = 10.0
"""Time between two looks at the inventory."""
LOOKUP_S = 600.0
SIGN_OF_LIFE_S = 1_800.0
AGENT_S = 2.0
RECENT_S = 60.0


@dataclass(frozen=True, slots=True)
class Paths:
    configuration: Path
    settings: Path
    state: Path
    run: Path


def run_notifier(paths: Paths) -> None:
    """Until a signal asks to stop. Raises PiclusterError if its files cannot be used."""
    signals, run, pipe = Signals(), RunDirectory(paths.run), os.pipe()
    run.lock()
    while True:
        settings = read_settings(paths.settings.read_bytes(), str(paths.settings))
        if Daemon(paths, read_place(paths.configuration), settings, run, pipe).serve(signals):
            return


class Daemon:
    def __init__(self, paths: Paths, place: Place, settings: Settings, run: RunDirectory, pipe: tuple[int, int]) -> None:
        """A byte in the `pipe` wakes the loop."""
        self._wake, self._waker = pipe
        self._paths, self._place, self._settings, self._run = paths, place, settings, run
        self._digest = digest_of(paths.configuration, place.inventory_file)
        self._clock, self._boot = BootClock(), this_boot()
        self._stored = stored = read_state(paths.state)
        crashed = stored.crashed or (stored.running and stored.boot != self._boot)
        last_sign = local_time(stored.written_s) if crashed and stored.boot != self._boot else ""
        start = Start(place.node.name, os.urandom(8).hex(), self._now_s(), crashed, last_sign)
        self._notifier = Notifier(place.inventory, settings, stored.memory, start)
        self._sender = Sender(place.inventory.cluster, {host.name: host.addresses for host in stored.hosts})
        self._socket = PeerSocket(port_of(place.node), "127.0.0.1" if place.mode is Mode.LOOPBACK else "")
        self._hosts = {node.name: str(node.address) for node in place.inventory.nodes if node.address is not None}
        self._results: queue.SimpleQueue[tuple[Attempt, str]] = queue.SimpleQueue()
        self._due_s: dict[str, float] = {}
        self._status: Status | None = None
        self._shared: object = None
        self._writer: StateWriter[State] = StateWriter(partial(write_state, paths.state), _log)
        self._incidents: queue.SimpleQueue[tuple[EventKind, str, str]] = queue.SimpleQueue()

    def serve(self, signals: Signals) -> bool:
        """True after a signal to stop; False if the inventory has changed."""
        events = AgentClient(partial(ask, self._place.run_dir), partial(follow, self._place.run_dir, timeout_s=QUIET_S))
        events.hearers.append(self._hear_agent)
        threading.Thread(target=events.listen, daemon=True).start()
        orders: list[Order] = []
        while not orders and not self._turn():
            wait_s = max(0.0, self._due_s["look"] - self._now_s())
            if self._wake in select.select([signals.fileno(), self._socket.fileno(), self._wake], [], [], wait_s)[0]:
                os.read(self._wake, 64)
            orders += signals.given()
        events.end()
        self._drain()
        self._store(running=Order.STOP not in orders)
        self._share(stopping=Order.STOP in orders)
        self._socket.close()
        self._writer.close()
        return Order.STOP in orders

    def _turn(self) -> bool:
        """True if the inventory has changed."""
        notifier = self._notifier
        for datagram in self._socket.received():
            if report := opened(datagram, self._settings.key):
                notifier.hear(report, self._now_s())
        if (
            self._is_due("files", FILES_S)
            and digest_of(self._paths.configuration, self._place.inventory_file) != self._digest
        ):
            return True
        while not self._incidents.empty():
            notifier.incident(*self._incidents.get(), _wall_s())
        if self._is_due("lookup", LOOKUP_S):
            threading.Thread(target=self._sender.look_up, args=(self._settings.receivers,), daemon=True).start()
        if looked := self._is_due("look", TICK_S):
            notifier.look(self._snapshot(), self._now_s(), _wall_s())
            for name in self._run.take_tests():
                notifier.test(name, _wall_s())
        while not self._results.empty():
            self._finish(*self._results.get())
        attempts = list(notifier.attempts(self._now_s()))
        shared = notifier.ledger, [outbox.turn for outbox in notifier.outboxes.values()]
        if looked or shared != self._shared:
            self._shared = shared
            self._share()
            for attempt in attempts:
                threading.Thread(target=self._carry_out, args=(attempt,), daemon=True).start()
            self._store(running=True)
            if (status := status_of(notifier, self._now_s())) != self._status:
                self._status = status
                self._run.publish(status)
        return False

    def _snapshot(self) -> ClusterSnapshot | None:
        try:
            snapshot = read_status(ask(self._place.run_dir, {"do": "status"}, timeout_s=AGENT_S).get("status")).cluster
        except ControlError:
            return None
        self._hosts |= {node.name: node.endpoint.rpartition(":")[0].strip("[]") for node in snapshot.nodes if node.endpoint}
        return snapshot

    def _hear_agent(self, said: Mapping[str, Any]) -> None:
        """In the thread that follows the agent's events. Past ones count if this daemon's restart may have hidden them."""
        for logged in said.get("past", [said]):
            event, age_s = logged.get("event", {}), self._now_s() - logged.get("uptime_us", 0) / US_PER_S
            for kind in INCIDENTS:
                if event.get("kind") == kind.value and age_s < RECENT_S:
                    self._incidents.put((kind, event.get("service", ""), event["text"]))

    def _share(self, *, stopping: bool = False) -> None:
        for node in self._place.inventory.nodes:
            if node != self._place.node and node.name in self._hosts:
                report = replace(self._notifier.report(self._now_s(), node.name), stopping=stopping)
                self._socket.send(sealed(report, self._settings.key), self._hosts[node.name], port_of(node))

    def _carry_out(self, attempt: Attempt) -> None:
        error = "an internal error ended the attempt. See: journalctl -u picluster-notifier"
        try:
            error = self._sender.carry_out(attempt)
        finally:
            self._results.put((attempt, error))
            os.write(self._waker, b".")

    def _finish(self, attempt: Attempt, error: str) -> None:
        receiver = attempt.receiver
        if error and error != self._notifier.outboxes[receiver.id].error:
            _log(f"{receiver.name}: {error}")
        for message in () if error else attempt.messages:
            _log(f"sent to {receiver.name}: {message.title}. {message.text}")
        self._notifier.finish(attempt, error, self._now_s())

    def _drain(self) -> None:
        """A moment for attempts under way, or another node would send their messages again."""
        with suppress(queue.Empty):
            while any(outbox.turn.busy for outbox in self._notifier.outboxes.values()):
                self._finish(*self._results.get(timeout=TICK_S))

    def _store(self, *, running: bool) -> None:
        notifier, stored = self._notifier, self._stored
        # A host with changing addresses would cause a write at each lookup, so new ones wait for the next write.
        hosts = tuple(KnownHost(*pair) for pair in self._sender.addresses.items())
        state = State(notifier.memory, self._boot, running, notifier.crashed, stored.written_s, stored.hosts)
        if state == stored and len(hosts) == len(stored.hosts) and abs(_wall_s() - stored.written_s) < SIGN_OF_LIFE_S:
            return
        self._stored = replace(state, written_s=_wall_s(), hosts=hosts)
        self._writer.put(self._stored)

    def _is_due(self, task: str, every_s: float) -> bool:
        if self._now_s() < self._due_s.get(task, 0.0):
            return False
        self._due_s[task] = self._now_s() + every_s
        return True

    def _now_s(self) -> float:
        return self._clock.now_ns() / NS_PER_S


def _wall_s() -> float:
    return datetime.now(UTC).timestamp()


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
