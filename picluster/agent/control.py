"""The agent's control interface for users and programs of this machine: each request is a line with one JSON object.

    {"do": "status"}                              → {"ok": true, "status": {…}}
    {"do": "events"}                              → {"ok": true}, then a line for each event, as they happen
    {"do": "events", "past": "yes"}               → {"ok": true, "past": [{…}, …]} with the latest events, then the same
    {"do": "events", "services": "yes"}           → the same, and {"services": "changed"} when one here may have changed
    {"do": "standby"}  {"do": "active"}           → {"ok": true}: until the next such request, or the next boot
    {"do": "standby", "until": "restart"}         → {"ok": true}: until the agent restarts
    {"do": "move", "address": "web", "to": "pi3"} → {"ok": true}, or {"ok": false, "error": "…"}
    {"do": "move", …, "force": "yes"}             → the same, also to a node that may not run its services
    {"do": "measure", "seconds": 60}              → {"ok": true}, {"measuring": {…}} each second, at last {"measured": {…}}
    {"do": "self"}                                → {"ok": true, "node": {…}}: only this node's part of the status
    {"do": "feel", "vitals": "{…}"}               → {"ok": true}: the board's sensor readings, for the next heartbeats
    {"do": "power-is-off", "node": "pi1"}         → {"ok": true}: answers the event `fencing`; with "problem": it failed
    {"do": "data-kept", "volume": "home", "place": "…"}  → {"ok": true}: becomes the event `data-kept`
    {"do": "low-space", "text": "…"}              → {"ok": true}: becomes the event `low-space`; so do
                                                    `data-damaged` and `storage-failed`
    {"do": "volume-use", "volume": "home", "fill_percent": 40, "copy_age_s": 3}  → {"ok": true}: for dashboards
    {"do": "backup-made", "service": "home", "age_s": 7200, "failure_age_s": ""}  → {"ok": true}: the same
    {"do": "identify", "seconds": 30}             → {"ok": true}: the board's LEDs blink
    {"do": "checked", "service": "dns", "problem": "…"}  → {"ok": true}: the result of a check; an empty problem: healthy
    {"do": "checked", …, "passed": "no"}          → {"ok": true}: the same, but the last check has failed
    {"do": "stop-service", "service": "home"}     → {"ok": true}: on all nodes, until it is started again
    {"do": "start-service", "service": "home"}    → {"ok": true}
    {"do": "restart-service", "service": "home"}  → {"ok": true}: on this node
    {"do": "updating", "service": "home", "seconds": 10}  → {"ok": true}: meanwhile its failure moves no address
    {"do": "update-ended", "service": "home", "text": "…", "undone": "yes"}  → {"ok": true}: becomes an event
    {"do": "maintenance", "switch": "on"}         → {"ok": true}: of all nodes, until "off"; "nodes": "pi1 pi2" for some
    {"do": "reload"}                              → {"ok": true}: configuration, inventory and keys were read again

`picluster.agent.system.control` is the socket.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from picluster import __version__
from picluster.agent.daemon import Agent
from picluster.core.model.events import Event, EventKind, Logged, Severity
from picluster.core.model.serialization import Plain, plain, rebuilt
from picluster.core.model.vitals import Vitals
from picluster.core.ports import Callers
from picluster.errors import PiclusterError


class Control:
    """Answers the requests of callers."""

    def __init__(self, agent: Agent, callers: Callers, reload: Callable[[], None]) -> None:
        self.callers = callers
        self._agent = agent
        self._reload = reload
        self._listening: set[int] = set()
        self._following_services: set[int] = set()
        agent.listeners.append(lambda logged: self._spread(self._listening, _told(logged)))
        agent.on_service_change = lambda: self._spread(self._following_services, {"services": "changed"})

    def serve(self, readable: Collection[int]) -> None:
        """Answer the requests at these descriptors, and send all queued lines."""
        for caller, line in self.callers.requests(readable):
            self._say(caller, self._answer(caller, line))
        self.callers.flush()

    def _answer(self, caller: int, line: bytes) -> dict[str, Plain]:
        try:
            return {"ok": True, **self._do(caller, read_request(line))}
        except (ValueError, PiclusterError) as error:
            return {"ok": False, "error": str(error)}

    def _do(self, caller: int, request: dict[str, str]) -> dict[str, Plain]:
        agent = self._agent
        match request.get("do"):
            case "status":
                return {"status": status_of(agent)}
            case "events":
                return self._follow(caller, request)
            case "standby":
                self._set_standby(True, lasting=request.get("until") != "restart")
            case "active":
                self._set_standby(False)
            case "move":
                agent.move(request.get("address", ""), request.get("to", ""), force=request.get("force") == "yes")
            case "measure":
                agent.measure(seconds_of(request), lambda words: self._say(caller, words))
            case "self":
                return {"node": plain(agent.view())}
            case (
                "feel"
                | "checked"
                | "power-is-off"
                | "data-kept"
                | "volume-use"
                | "backup-made"
                | "low-space"
                | "data-damaged"
                | "storage-failed"
                | "updating"
                | "update-ended" as what
            ):
                self._hear_daemon(what, request)
            case "stop-service" | "start-service" | "restart-service" | "maintenance" as deed:
                self._do_to_services(deed, request)
            case "identify":
                agent.identify(seconds_of(request))
            case "reload":
                self._reload()
            case unknown:
                known = "status, events, standby, active, move, measure, self, feel, checked, power-is-off, identify, "
                known += "stop-service, start-service, restart-service, maintenance, data-kept, low-space, updating, "
                known += "update-ended, reload"
                known += ", volume-use, backup-made, data-damaged, storage-failed"
                raise ValueError(f"cannot do {unknown!r}; there are: {known}")
        return {}

    def _follow(self, caller: int, request: Mapping[str, str]) -> dict[str, Plain]:
        self._listening.add(caller)
        if "services" in request:
            self._following_services.add(caller)
        return _past(self._agent, request)

    def _do_to_services(self, deed: str, request: Mapping[str, str]) -> None:
        services, service = self._agent.services, request.get("service", "")
        if deed == "maintenance":
            services.maintain(self._agent.ports.clock.now_ns(), request.get("nodes", "").split(), on=switch_of(request))
        elif deed == "restart-service":
            services.restart(service)
        else:
            services.order(service, stopped=deed == "stop-service")

    def _hear_daemon(self, what: str, request: Mapping[str, str]) -> None:
        """A report of the companion, the replicator or an update."""
        agent, now_ns = self._agent, self._agent.ports.clock.now_ns()
        if what == "feel":
            agent.condition.feel(now_ns, vitals_of(request))
        elif what == "checked":
            passed = request.get("passed") != "no"
            agent.services.checked(now_ns, request.get("service", ""), request.get("problem", ""), passed=passed)
        elif what == "data-kept":
            agent.tell(_data_kept(request))
        elif what == "updating":
            agent.services.updating(request.get("service", ""), now_ns + round(max(0, min(60, seconds_of(request))) * 1e9))
        elif what == "update-ended":
            agent.tell(_update_ended(request))
        elif what == "volume-use":
            agent.data.receive_volume(now_ns, request)
        elif what == "backup-made":
            agent.data.receive_backup(now_ns, request)
        elif what in ("data-damaged", "storage-failed"):
            agent.tell(Event(EventKind(what), Severity.BAD, request.get("text", "")))
        elif what == "low-space":
            agent.tell(Event(EventKind.LOW_SPACE, Severity.WARNING, request.get("text", "a volume runs full")))
        else:
            agent.power_is_off(request.get("node", ""), request.get("problem", ""))

    def _set_standby(self, standby: bool, *, lasting: bool = True) -> None:
        self._agent.set_standby(standby)
        try:
            self._agent.ports.boot.remember_standby(self._agent.member.standby and lasting)
        except OSError as error:
            raise ValueError(f"done, but lost when the agent restarts, since it cannot be recorded: {error}") from error

    def _spread(self, callers: set[int], words: dict[str, Plain]) -> None:
        """Queue the line for these callers. It is sent later, so that this turn of the loop is not delayed."""
        for caller in list(callers):
            if not self._say(caller, words):
                callers.discard(caller)

    def _say(self, caller: int, words: dict[str, Plain]) -> bool:
        # Escaped to ASCII: an answer may quote the request, and JSON allows unpaired surrogates, which UTF-8 cannot encode.
        return self.callers.say(caller, json.dumps(words).encode())


def _data_kept(request: Mapping[str, str]) -> Event:
    volume, place = request.get("volume"), request.get("place")
    if not volume or not place:
        raise ValueError("data-kept needs a volume and a place")
    text = f"{volume} continued elsewhere without its last changes here; the data of this node is in {place} for a week"
    return Event(EventKind.DATA_KEPT, Severity.WARNING, text)


def _update_ended(request: Mapping[str, str]) -> Event:
    is_undone = request.get("undone") == "yes"
    kind, severity = (EventKind.UPDATE_UNDONE, Severity.WARNING) if is_undone else (EventKind.UPDATED, Severity.INFO)
    return Event(kind, severity, request.get("text", ""), service=request.get("service", ""))


def _past(agent: Agent, request: Mapping[str, str]) -> dict[str, Plain]:
    return {"past": [_told(logged) for logged in agent.events]} if "past" in request else {}


def _told(logged: Logged) -> dict[str, Plain]:
    return {"clock": logged.clock, "uptime_us": logged.uptime_us, "event": plain(logged.event)}


def read_request(line: bytes) -> dict[str, str]:
    """The keys and values of the request. ValueError where the line is not a request."""
    with suppress(ValueError, RecursionError):
        match json.loads(line):
            case dict() as request:
                return {key: str(value) for key, value in request.items()}
    raise ValueError('a request is a JSON object in one line, such as {"do": "status"}')


def switch_of(request: Mapping[str, str]) -> bool:
    """The value of `switch`. ValueError where it is neither on nor off."""
    switch = request.get("switch")
    if switch not in ("on", "off"):
        raise ValueError(f"maintenance is switched on or off, not {switch!r}")
    return switch == "on"


def seconds_of(request: Mapping[str, str]) -> float:
    """The value of `seconds`. ValueError where it is not a number."""
    word = request.get("seconds", "60")
    try:
        return float(word)
    except ValueError:
        raise ValueError(f"{word!r} is not a number of seconds") from None


def vitals_of(request: Mapping[str, str]) -> Vitals:
    """The sensor readings in the request. ValueError where they are invalid."""
    try:
        return rebuilt(Vitals, json.loads(request.get("vitals", "")))
    except (TypeError, ValueError, RecursionError):
        raise ValueError("vitals are a JSON object with the fields of picluster.core.model.vitals") from None


def status_of(agent: Agent) -> Plain:
    """The answer to `status`: this agent, and the cluster as it sees it."""
    snapshot = agent.snapshot(time.strftime("%H:%M:%S"))
    identity = agent.messenger.identity
    return {
        "node": identity.node,
        "version": __version__,
        "configuration": agent.settings.digest,
        "incarnation": f"{identity.incarnation:016x}",
        "epoch": agent.inventory.configuration.epoch,
        "standby": agent.member.standby,
        "leaving": {address: agent.services.handovers.progress(address) for address in agent.member.leaving()},
        "stayed": dict(agent.stayed),
        "problems": plain(agent.member.fitness.problems),
        "not_believed": plain(dict(agent.messenger.counters)),
        "health": snapshot.health.value,
        "cluster": plain(snapshot),
    }
