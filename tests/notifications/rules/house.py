"""Three notifiers in virtual time, with a model of agents and services. Snapshots are built from heartbeats by the agent's
own code, and reports can be lost."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from random import Random

from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, Hearing, Heartbeat, Held, Services
from picluster.core.model.services import MaintenanceOrder, ServiceOrder, ServiceReport, ServiceState
from picluster.core.model.vitals import Vitals
from picluster.inventory import load
from picluster.notifications.rules.notifier import Memory, Notifier, Start
from picluster.notifications.rules.reports import TICK_S
from picluster.notifications.rules.sender_choice import Action, Attempt
from picluster.notifications.settings import Kind, Receiver, Settings
from tests.support.notes import reasons_in

NAMES = ("pi1", "pi2", "pi3")
INVENTORY = load(
    """
    [cluster]
    name = "home"
    [nodes.pi1]
    [nodes.pi2]
    [nodes.pi3]
    [addresses.assistant]
    address = "192.168.1.100"
    [services.assistant]
    unit = "assistant.service"
    run = "once"
    address = "assistant"
    volumes = ["data"]
    [volumes.data]
    keep = "10 s"
    nodes = ["pi1", "pi2", "pi3"]
    [backup]
    to = "pi3"
    """,
    "home.toml",
)
PHONE = Receiver("phone", Kind.WEBHOOK, "a", "http://phone.test/")
WATCHDOG = Receiver("watchdog", Kind.PING, "b", "http://watchdog.test/")
EPOCH_S = 1_800_000_000.0
LEASE_S = 4


@dataclass
class Pi:
    name: str
    notifier: Notifier | None = None
    disk: Memory = field(default_factory=Memory)
    powered: bool = False
    crashed: bool = False
    booted_s: float = 0.0
    cable: bool = True
    frozen: bool = False
    internet: bool = True
    agent: bool = True
    standby: bool = False
    leaving: bool = False
    vitals: Vitals | None = None
    state: ServiceState | None = None
    """Of the service, in place of what the model says."""
    note: str = ""
    heard: dict[str, tuple[float, Heartbeat, Services]] = field(default_factory=dict)
    attempts: list[tuple[float, Attempt]] = field(default_factory=list)

    @property
    def is_active(self) -> bool:
        return self.powered and not self.frozen


class House:
    def __init__(self, seed=0, *, loss=0.0, receivers=(PHONE,), certificates=()):
        self.random, self.loss, self.now_s = Random(seed), loss, 0.0
        self.settings = Settings("key", receivers, certificates)
        self.pis = {name: Pi(name) for name in NAMES}
        self.holder, self.previous, self.cause, self.taken_s, self._renewed_s = "pi2", "", Cause.FIRST, 0.0, 0.0
        self.start_s, self.answer_s = 5, 0
        self.stopped = self.maintenance = False
        self.change = lambda snapshot: snapshot
        self.received, self.pings = [], []
        """Messages with their times and senders; times of pings."""
        for name in NAMES:
            self.plug(name)
        self.run(30)

    @property
    def titles(self):
        return [message.title for _, _, message in self.received]

    @property
    def texts(self):
        return [message.text for _, _, message in self.received]

    @property
    def leader(self):
        [name] = [pi.name for pi in self.pis.values() if pi.powered and pi.notifier.leading]
        return name

    def plug(self, *names):
        for pi in map(self.pis.get, names):
            pi.powered, pi.leaving, pi.booted_s, pi.heard, pi.attempts = True, False, self.now_s, {}, []
            start = Start(pi.name, str(self.random.random()), self.now_s, pi.crashed)
            pi.notifier = Notifier(INVENTORY, self.settings, pi.disk, start)

    def cut(self, *names):
        for pi in map(self.pis.get, names):
            pi.powered, pi.crashed, pi.disk = False, True, pi.notifier.memory

    def shut_down(self, *names, last_heartbeat=True):
        for pi in map(self.pis.get, names):
            self._share(pi, stopping=True)
            pi.leaving = last_heartbeat
        self._heartbeats()
        self.cut(*names)
        for name in names:
            self.pis[name].crashed = False

    def move(self, to):
        self.previous, self.holder, self.cause, self.taken_s = self.holder, to, Cause.MOVED, self.now_s

    def run(self, seconds):
        """After the first minute the steps are twice as long, which saves time."""
        start_s = self.now_s
        while self.now_s < start_s + seconds:
            self.now_s += TICK_S if self.now_s < start_s + 60 else 2 * TICK_S
            self._snapshots = {}
            self._fail_over()
            self._heartbeats()
            for pi in self.random.sample(list(self.pis.values()), len(NAMES)):
                if pi.is_active:
                    self._turn(pi)

    def _reached(self, pi):
        return [other for other in self.pis.values() if other is not pi and other.is_active and other.cable and pi.cable]

    def _fail_over(self):
        agents = [pi for pi in self.pis.values() if pi.is_active and pi.agent]
        able = [pi.name for pi in agents if any(other.agent for other in self._reached(pi))]
        if self.holder in able:
            self._renewed_s = self.now_s
        elif self.now_s - self._renewed_s >= LEASE_S and (self.holder or able):
            self.previous, self.holder = self.holder or self.previous, next(iter(able), "")
            self.cause, self.taken_s, self._renewed_s = Cause.SILENCE, self.now_s, self.now_s

    def _heartbeats(self):
        for pi in self.pis.values():
            if pi.is_active and pi.agent:
                beat = (self.now_s, self._heartbeat(pi), self._services(pi))
                for other in (pi, *self._reached(pi)):
                    other.heard[pi.name] = beat

    def _heartbeat(self, pi):
        held = Held("assistant", 1, int((self.now_s - self.taken_s) * 1e6), self.previous, self.cause, LEASE_S * 1_000_000)
        hearings = tuple(Hearing(other.name, 1, 0, 0, 1) for other in self._reached(pi) if other.agent)
        uptime_us = int((self.now_s - pi.booted_s) * 1e6)
        holds = (held,) * (self.holder == pi.name)
        return Heartbeat(Role.MEMBER, 1, True, pi.standby, pi.leaving, uptime_us, "", 0, "", holds, hearings, pi.vitals)

    def _services(self, pi):
        running_s = int(self.now_s - self.taken_s - self.start_s)
        state = ServiceState.RUNNING if running_s >= 0 else ServiceState.STARTING
        state = pi.state or (state if self.holder == pi.name and not self.stopped else ServiceState.STOPPED)
        return Services(
            (ServiceReport("assistant", state, max(running_s, 0), reasons=reasons_in(pi.note)),),
            () if state.can_run else ("assistant",),
            (ServiceOrder("assistant", 1, self.stopped),),
            (MaintenanceOrder("", 1, self.maintenance),),
        )

    def _snapshot(self, pi):
        """Nodes that have heard the same share one."""
        same = tuple(sorted((name, at_s) for name, (at_s, _, _) in pi.heard.items()))
        if same not in self._snapshots:
            self._snapshots[same] = self._take_snapshot(pi)
        return self._snapshots[same]

    def _take_snapshot(self, pi):
        reports = {}
        for name, (at_s, heartbeat, services) in pi.heard.items():
            age_ns = int((self.now_s - at_s) * 1e9)
            reports[name] = PeerReport(heartbeat, age_ns, age_ns > 0, age_ns, services=services)
        return self.change(take_snapshot(INVENTORY, reports, 1_000_000_000, ""))

    def _turn(self, pi):
        pi.notifier.observe_cluster(self._snapshot(pi) if pi.agent else None, self.now_s, EPOCH_S + self.now_s)
        started = [(self.now_s + self.answer_s, attempt) for attempt in pi.notifier.begin_attempts(self.now_s)]
        pi.attempts += started
        self._share(pi)
        for due in [due for due in pi.attempts if due[0] <= self.now_s]:
            pi.attempts.remove(due)
            self._deliver(pi, due[1])

    def _deliver(self, pi, attempt):
        error = "" if pi.cable and pi.internet else "no route"
        if not error and attempt.action is Action.PING:
            self.pings.append(self.now_s)
        elif not error:
            self.received += [(self.now_s, pi.name, message) for message in attempt.messages]
        pi.notifier.finish_attempt(attempt, error, self.now_s)
        self._share(pi)

    def _share(self, pi, *, stopping=False):
        for other in self._reached(pi):
            if self.random.random() >= self.loss:
                report = pi.notifier.build_report(self.now_s, other.name)
                other.notifier.receive_report(replace(report, stopping=True) if stopping else report, self.now_s)
