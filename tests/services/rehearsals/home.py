"""Three Pis that rehearse one takeover, in virtual time. The companion, the agent's part and all rules are real."""

from types import SimpleNamespace

from picluster.agent.hosting.local_rehearsals import LocalRehearsals
from picluster.agent.requests import Rehearse
from picluster.core.conditions.rehearsals import find_node_rehearsal, judge_takeover_rehearsal
from picluster.core.frozen import replace
from picluster.core.model.messages import DataReports
from picluster.core.model.services import Rehearsal, RehearsalOutcome, ServiceState
from picluster.core.model.snapshot import DataView, ServiceNodeView
from picluster.services.rehearsals.records import MachineState, RehearsalRecords, record_rehearsal
from picluster.services.rehearsals.worker import RehearsalWorker
from tests.core.conditions.snapshots import NAMES, RUNNING, STOPPED, cluster, once

S, TAKES_S = 10**9, 10
PASSES = Rehearsal("wiki", RehearsalOutcome.PASSED, ready_ms=7_000)
FAILS = Rehearsal(
    "wiki", RehearsalOutcome.FAILED, part="app", cause="app exited with code 1", lines=("no",), answered=("db",)
)
CRASHES = replace(FAILS, part="db", cause='db crashes with "Illegal instruction"', answered=(), blames_processor=True)
IS_FULL = replace(FAILS, blames_room=True)
IS_SKIPPED = Rehearsal("wiki", RehearsalOutcome.SKIPPED, cause="it lacks memory")


class Pi:
    def __init__(self, name, home, folder):
        self.name, self.home, self.request = name, home, folder / name
        self.records, self.machine, self.results, self.rehearsed = (
            RehearsalRecords(),
            MachineState("one", 9_000),
            [PASSES],
            0,
        )
        self.next_s = self.ends_s = 0.0
        self.boot()

    def boot(self):
        self.agent, self.booted_s = LocalRehearsals(), self.home.now_s
        self.request.unlink(missing_ok=True)
        watch = SimpleNamespace(get_snapshot=self.home.snapshot, ask=lambda said: self.agent.receive(self.home.now_ns, said))
        watch.forget_snapshot = lambda: None
        self.companion = RehearsalWorker(self.name, watch, lambda: self.records, lambda: self.machine, self.request)

    def turn(self, now_s):
        """The last of its `results` is repeated. None stands for a rehearser that leaves no record."""
        if not self.request.exists():
            self.ends_s = now_s + TAKES_S
        elif now_s >= self.ends_s:
            self.request.unlink()
            self.rehearsed += 1
            if result := self.results.pop(0) if self.results[1:] else self.results[0]:
                result = replace(result, version=self.home.version, ran_here=self.home.holder == self.name)
                is_asked = bool((own := find_node_rehearsal(self.home.snapshot().services[0], self.name)) and own.is_asked)
                record = record_rehearsal(self.records.find_record("wiki"), result, self.machine, now_s, is_asked=is_asked)
                self.records = self.records.replace_record(record, ["wiki"])
        self.next_s = now_s + self.companion.turn(now_s, now_s)


class Home:
    is_rehearsed, is_stopped = True, False
    holder_reasons = ()
    obstacles = ()
    """Why the other Pis cannot run the app."""

    def __init__(self, folder, nodes=NAMES[:2]):
        self.now_s, self.started_s, self.holder, self.version, self.copy_age_s = 1e6, 1e6, "pi1", "one", 3
        self.pis = {name: Pi(name, self, folder) for name in nodes}
        self.seen = set()
        """All verdicts that pi2 has had."""

    @property
    def now_ns(self):
        return int(self.now_s * S)

    def snapshot(self):
        data = {name: pi.agent.add_to_reports(self.now_ns, DataReports()) for name, pi in self.pis.items()}
        for_s = int(self.now_s - self.started_s)
        view = once(
            app="wiki",
            nodes=tuple(
                ServiceNodeView(name, RUNNING, for_s, reasons=self.holder_reasons)
                if name == self.holder
                else ServiceNodeView(
                    name, ServiceState.MISSING if self.obstacles else STOPPED, for_s, reasons=self.obstacles
                )
                for name in self.pis
            ),
            data=DataView(copied=True, copy_age_s=self.copy_age_s),
            is_rehearsed=self.is_rehearsed,
            stopped=self.is_stopped,
            rehearsals=tuple(
                replace(one, node=name) for name in data for one in data[name].rehearsals if one.version == self.version
            ),
            rehearsing_on=tuple(name for name in data if data[name].rehearsing),
        )
        uptimes = {name: {"uptime_s": self.now_s - pi.booted_s} for name, pi in self.pis.items()}
        return cluster(
            view, holder=self.holder, successors=tuple(name for name in self.pis if name != self.holder), **uptimes
        )

    def run(self, time_s):
        """Returns the verdict of pi2 then."""
        end_s = self.now_s + time_s
        while self.now_s < end_s:
            for pi in self.pis.values():
                pi.turn(self.now_s)
            self.seen.add(self.verdict.proof.value)
            self.now_s = min(pi.next_s for pi in self.pis.values())
        return self.verdict.proof.value

    def skip(self, time_s):
        """As if the nodes had been asleep."""
        self.now_s += time_s
        return self.run(120)

    def ask(self):
        self.pis["pi2"].agent.receive(self.now_ns, Rehearse("wiki"))

    @property
    def verdict(self):
        return judge_takeover_rehearsal(self.snapshot().services[0], "pi2")

    @property
    def counts(self):
        return tuple(pi.rehearsed for pi in self.pis.values())
