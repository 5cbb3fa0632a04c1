"""Answers the requests to the agent (`picluster.agent.requests`)."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection
from functools import partial
from queue import SimpleQueue

from picluster import __version__
from picluster.agent import requests
from picluster.agent.configuration import AgentConfiguration
from picluster.agent.daemon import Agent
from picluster.core.app_marks import AppMark, AppPlace
from picluster.core.frozen import replace
from picluster.core.interfaces import Callers
from picluster.core.model.events import LAST_SECONDS, SEEN, Event, EventKind, LoggedEvent, Severity
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.requests import Answer, Request, answer_request_line, encode_answer_line
from picluster.core.stop_owners import LOCKS_FOLDER_NAME, name_command_lock
from picluster.errors import PiclusterError

ReloadCallback = Callable[[str], object]
"""A function that is called with the reason why the configuration was refused, or with an empty string."""
AWAITED_S = 1.0
LONGEST_UPDATING_S = 60


class Reloads:
    """Reads the agent's configuration again, in a thread: `up` asks for that just when it has made the card busy.

    `turn` applies it and runs the callbacks, in the agent's own thread.
    """

    def __init__(self, read: Callable[[], AgentConfiguration], apply: Callable[[AgentConfiguration], None]) -> None:
        self._read = read
        self._apply = apply
        self._next_callbacks: list[ReloadCallback] = []
        """The callbacks that need another reading, since the files may have changed after the present one began."""
        self._current_callbacks: list[ReloadCallback] = []
        self._results: SimpleQueue[AgentConfiguration | Exception] = SimpleQueue()
        self._began_s = 0.0
        self.last_refusal = ""
        """Why the last reload was refused; empty if it was not."""

    def request_reload(self, callback: ReloadCallback) -> None:
        """Queue a reload. The callback later gets the reason for a refusal, or an empty string after a success."""
        self._next_callbacks.append(callback)

    @property
    def is_awaited(self) -> bool:
        """Whether a reload has just begun, so that other requests should wait for it. They do not wait for a slow card."""
        return bool(self._current_callbacks) and time.monotonic() < self._began_s + AWAITED_S

    def turn(self) -> None:
        """Apply a configuration that has been read and run its callbacks; then start a reading thread if a reload is queued.

        Each callback runs once, with the reason for a refusal or an empty string. Queued reloads wait for a running one, and
        then share one reading.
        """
        if not self._results.empty():
            self.last_refusal = self._apply_result(self._results.get())
            while self._current_callbacks:
                self._current_callbacks.pop(0)(self.last_refusal)
        if self._next_callbacks and not self._current_callbacks:
            self._current_callbacks = self._next_callbacks
            self._next_callbacks = []
            self._began_s = time.monotonic()
            threading.Thread(target=self._read_in_thread, name="reload", daemon=True).start()

    def _read_in_thread(self) -> None:
        """Read the configuration, and put it or the exception into the queue of results."""
        try:
            self._results.put(self._read())
        except Exception as error:
            self._results.put(error)

    def _apply_result(self, result: AgentConfiguration | Exception) -> str:
        """Apply a configuration that was read. Returns the error of reading or applying it, or an empty string."""
        try:
            if isinstance(result, Exception):
                raise result
            self._apply(result)
        except (ValueError, OSError, PiclusterError) as error:
            return str(error)
        return ""


class ControlServer:
    """Serves the callers of the agent's control socket, and streams events to those that follow them."""

    def __init__(self, agent: Agent, callers: Callers, reloads: Reloads) -> None:
        self.callers = callers
        self._agent = agent
        self.reloads = reloads
        self._is_answered_later = False
        self._event_followers: set[int] = set()
        self._service_followers: set[int] = set()
        agent.listeners.append(lambda logged: self._broadcast(self._event_followers, _serialize_event(logged)))
        agent.on_service_change = lambda: self._broadcast(self._service_followers, {"services": "changed"})

    def serve(self, readable: Collection[int]) -> None:
        """Answer the requests at these descriptors, and send all queued lines.

        `readable` are the descriptors that have input. A request whose handler defers its answer gets none yet.
        """
        for caller, line in self.callers.requests(readable):
            self._is_answered_later = False
            answer = answer_request_line(line, requests.KINDS, partial(self._handle_request, caller))
            if not self._is_answered_later:
                self.callers.queue_reply(caller, answer)
        self.callers.flush()

    def _handle_request(self, caller: int, request: Request) -> Answer | None:
        """Carry out one caller's request, and return the fields of the answer; None if it has none."""
        agent = self._agent
        match request:
            case requests.GetStatus(nodes_only):
                return {"status": _list_nodes(agent) if nodes_only else build_agent_status(agent, self.reloads.last_refusal)}
            case requests.GetOwnNode():
                return {"node": to_plain(agent.build_node_view())}
            case requests.GetOwnServices():
                return {"reports": to_plain(agent.services.reporter.build_reports(agent.ports.clock.now_ns()))}
            case requests.FollowEvents():
                return self._subscribe_to_events(caller, request)
            case requests.Standby(until):
                self._set_standby(True, lasting=until == "boot")
            case requests.Activate():
                self._set_standby(False)
            case requests.Move(address, to, force, identity):
                agent.move(address, to, force=force, identity=identity)
            case requests.GiveOwnedOrder() | requests.EndOwnedOrder():
                return self._handle_owned_order(request)
            case requests.Measure(seconds):
                agent.measure_latency(seconds, lambda message: self.callers.queue_reply(caller, encode_answer_line(message)))
            case requests.Identify(seconds):
                agent.identify(seconds)
                return {"companion": _describe_companion(agent)}
            case requests.Reload():
                self.reloads.request_reload(partial(self._answer_reload, caller))
                self._is_answered_later = True
            case _:
                self._handle_order_or_report(request)
        return None

    def _handle_owned_order(self, request: requests.GiveOwnedOrder | requests.EndOwnedOrder) -> Answer:
        orders = self._agent.services.orders
        if isinstance(request, requests.EndOwnedOrder):
            return {"stopped": orders.end_owned_order(request.service, request.identity)}
        if refusal := orders.give_owned_order(request.service, request.owner, stopped=request.stopped):
            return {"refusal": refusal}
        return {"lock": f"{LOCKS_FOLDER_NAME}/{name_command_lock(request.owner.identity, request.service)}"}

    def _answer_reload(self, caller: int, refusal: str) -> None:
        """Tell the caller how its reload has ended: `refusal` is the error, or empty after a success."""
        self.callers.queue_reply(caller, encode_answer_line({"ok": False, "error": refusal} if refusal else {"ok": True}))

    def _handle_order_or_report(self, request: Request) -> None:
        """Pass an order for services, or the report of another program, to the part of the agent that it concerns."""
        agent = self._agent
        now_ns = self._agent.ports.clock.now_ns()
        match request:
            case requests.StopService(service, lasting):
                agent.services.orders.give_order(service, stopped=True, lasting=lasting)
            case requests.StartService(service, identity):
                agent.services.orders.give_order(service, stopped=False, identity=identity)
            case requests.MarkApps(apps, place, number, host):
                agent.services.orders.apply_app_marks([AppMark(app, AppPlace(place), host, int(number)) for app in apps])
            case requests.RestartService(service, reason):
                agent.services.orders.restart(service, reason)
            case requests.Maintenance(switch, nodes):
                agent.services.orders.set_maintenance(now_ns, nodes, on=switch == "on")
            case requests.SensorReadings(vitals):
                agent.local_status.receive_vitals(now_ns, vitals)
            case requests.CheckResult():
                agent.services.record_check(
                    now_ns, request.service, request.problem, passed=request.passed, port=request.port
                )
            case requests.HolderPaused(node):
                agent.await_paused_holder(node)
            case requests.PowerIsOff(node, problem):
                agent.handle_fencing_result(node, problem)
            case requests.Updating(service, seconds):
                agent.services.catalog.mark_updating(service, now_ns + round(max(0, min(LONGEST_UPDATING_S, seconds)) * 1e9))
            case _:
                self._handle_report(now_ns, request)

    def _handle_report(self, now_ns: int, request: Request) -> None:
        """Store another program's report on data, memory or rehearsals. Any other report is emitted as an event."""
        agent = self._agent
        match request:
            case requests.CardWrites(mb_a_day):
                agent.data.receive_card_writes(now_ns, mb_a_day)
            case requests.CompanionParts(status):
                agent.data.receive_companion_status(now_ns, status)
            case requests.VolumeUse():
                agent.data.receive_volume(now_ns, request)
            case requests.OnlyCopiesKept(volume, folder, kinds):
                agent.data.receive_only_copies(now_ns, volume, folder, kinds)
            case requests.MemoryUse(free_mb, used_mb, cpu_permille):
                agent.data.receive_memory(now_ns, free_mb, used_mb, cpu_permille)
            case requests.BackupMade():
                agent.data.receive_backup(now_ns, request)
            case requests.Rehearse() | requests.Rehearsed() | requests.Rehearsing():
                agent.services.outbox.has_data_news |= agent.services.rehearsals.receive(now_ns, request)
            case requests.ProbeResults():
                agent.services.outbox.has_data_news |= agent.services.reachability.receive_own(now_ns, request)
            case requests.SitesDown(urls):
                agent.services.outbox.has_news |= agent.services.reporter.receive_down_sites(
                    now_ns, tuple(urls.splitlines())
                )
            case _:
                agent.emit(_convert_to_event(request))

    def _subscribe_to_events(self, caller: int, request: requests.FollowEvents) -> Answer:
        """Register the caller for future events, and return the answer, which has the past events if it asked for them.

        With `request.services`, the caller is also registered as a follower of the services.
        """
        self._event_followers.add(caller)
        if request.services:
            self._service_followers.add(caller)
        return {"past": [_serialize_event(logged) for logged in self._agent.events]} if request.past else {}

    def _set_standby(self, standby: bool, *, lasting: bool = True) -> None:
        """Begin or end standby, and record whether it outlasts a restart of the agent.

        Raises ValueError if standby is refused or cannot be recorded. A true `standby` begins it. Without `lasting` the
        record is cleared, so that a restart ends the standby.
        """
        self._agent.set_standby(standby)
        try:
            self._agent.ports.boot.remember_standby(self._agent.member.standby and lasting)
        except OSError as error:
            raise ValueError(
                f"done, but the change could not be saved and will be lost when the agent restarts: {error}"
            ) from error

    def _broadcast(self, callers: set[int], message: Answer) -> None:
        """Queue a message for these callers, and remove those that have gone from the set.

        It is sent later, so that this turn of the loop is not delayed.
        """
        for caller in list(callers):
            if not self.callers.queue_reply(caller, encode_answer_line(message)):
                callers.discard(caller)


def _convert_to_event(request: Request) -> Event:
    """Return the event for another program's report. Raises ValueError for a request that is no such report."""
    match request:
        case requests.DataKept(volume, place, reason):
            whereabouts = f"this node's data is kept in {place}{' for a week' * (reason == LAST_SECONDS)}"
            text = f"{volume} continued on another node without the latest changes from this one; {whereabouts}"
            return Event(EventKind.DATA_KEPT, Severity.WARNING, text, reason=reason)
        case requests.UpdateEnded(undone=True):
            reason = SEEN if request.is_seen else ""
            return Event(EventKind.UPDATE_UNDONE, Severity.WARNING, request.text, reason=reason, service=request.service)
        case requests.UpdateEnded():
            return Event(EventKind.UPDATED, Severity.INFO, request.text, service=request.service)
        case requests.LowSpace(text):
            return Event(EventKind.LOW_SPACE, Severity.WARNING, text)
        case requests.OutOfMemory(text, service, reason):
            return Event(EventKind.OUT_OF_MEMORY, Severity.WARNING, text, reason=reason, service=service)
        case requests.DataDamaged(text) | requests.StorageFailed(text):
            return Event(EventKind(request.do), Severity.BAD, text)
    raise ValueError(f"unsupported request {request.do!r}")


def _serialize_event(logged: LoggedEvent) -> Answer:
    return {"clock": logged.clock, "uptime_us": logged.uptime_us, "event": to_plain(logged.event)}


def _describe_companion(agent: Agent) -> Plain:
    """Return the companion's status; None unless it reports, and runs with the same files as the agent."""
    status = agent.data.get_companion_status(agent.ports.clock.now_ns())
    return to_plain(status) if status and status.digest == agent.settings.public_digest else None


def _list_nodes(agent: Agent) -> Plain:
    """Return an answer to the request `status` that has only the view of the nodes."""
    return {"cluster": to_plain(replace(agent.build_snapshot("", nodes_only=True), addresses=()))}


def build_agent_status(agent: Agent, refusal: str = "") -> Plain:
    """Return the answer to the request `status`: the agent's own state, and the cluster as it sees it."""
    snapshot = agent.build_snapshot(time.strftime("%H:%M:%S"))
    identity = agent.messenger.identity
    return {
        "node": identity.node,
        "version": __version__,
        "configuration": agent.settings.digest,
        "refusal": refusal,
        "companion": _describe_companion(agent),
        "incarnation": f"{identity.incarnation:016x}",
        "epoch": agent.inventory.configuration.epoch,
        "standby": agent.member.standby,
        "leaving": {
            address: agent.services.handovers.describe_progress(address) for address in agent.member.leaving_addresses()
        },
        "stayed": dict(agent.cancelled_handovers),
        "problems": to_plain(agent.member.fitness.problems),
        "not_believed": to_plain(dict(agent.messenger.counters)),
        "health": snapshot.health.value,
        "cluster": to_plain(snapshot),
    }
