"""An executor with stand-ins for systemd, the processes and the agent."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.model.executor_messages import Guard, Hold, Leave, Status, Task
from picluster.core.model.service_notes import start_note_name
from picluster.core.model.volume_notes import format_opening_note, opening_note_name
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.start_permits import Permits
from picluster.services.daemon.world import ExecutorDependencies

S = 1_000_000_000
HOME, NAMES = Task("home", "home.service"), Task("names", "dnsmasq.service", once=False)
WITH_DATA = replace(HOME, volumes=("home",))


class Systemd:
    """Does at once what it is asked for, and writes it down."""

    def __init__(self):
        self.states, self.asked = {}, []
        self.talks, self.queries = True, []

    def start(self, unit):
        self._do("start", unit, "active")

    def stop(self, unit):
        self._do("stop", unit, "inactive")

    def restart(self, unit):
        self._do("restart", unit, "active")

    def _do(self, what, unit, state):
        self.asked.append((what, unit))
        self.states[unit] = state

    def request_states(self, units):
        self.queries += units

    def read(self):
        return self.talks

    def state(self, unit):
        return self.states.get(unit, "inactive")

    def forget(self, unit): ...


class Board:
    """A node whose executor takes a turn for each request."""

    def __init__(self, directory):
        self.systemd, self.now_ns, self.waiting, self.said = Systemd(), 10 * S, [], []
        pids = {HOME.name: HOME.unit, NAMES.name: NAMES.unit}
        processes = SimpleNamespace(
            pids=lambda name: frozenset({7} if self.systemd.state(pids[name]) == "active" else ()), kill=pytest.fail
        )
        agent = SimpleNamespace(requests=self._requests, say=self.said.append)
        permits, self.note, self.details = Permits(directory), "", {}
        self.opening, self.is_card_full, self.is_run_full = "", False, False
        self.world = ExecutorDependencies(
            *(lambda: self.now_ns, agent, self.systemd, processes, permits, lambda _: True, 1_024, pytest.fail, str),
            volume_note=lambda name: {"home": self.note, opening_note_name("home"): self.opening}.get(name, ""),
            awaits_recovery=lambda _name: "held back" in self.details,
            is_card_full=lambda: self.is_card_full,
            is_run_full=lambda: self.is_run_full,
            own_note=lambda name: self.details.get("start note" if name == start_note_name("home") else "own note", ""),
            detail=lambda _unit, name: self.details.get(name, ""),
        )
        self.executor = Executor(self.world)

    def _requests(self):
        waiting, self.waiting = self.waiting, []
        return waiting

    def hears(self, *requests):
        """What is asked of systemd for it, in this turn and the next."""
        self.systemd.asked.clear()
        self.waiting += requests
        for _ in range(2):
            self.now_ns += S // 10
            self.executor.turn()
        return self.systemd.asked

    def told(self):
        reports = [one.reports for one in self.said if isinstance(one, Status)][-1]
        return {one.service: one.state for one in reports}

    def report(self):
        [report] = [status for status in self.said if isinstance(status, Status)][-1].reports
        return report.state, report.note

    def holds(self, task, seconds):
        """How often the service is started in that time."""
        starts = 0
        for _ in range(seconds):
            self.now_ns += S - S // 5
            starts += self.hears(Hold("home", self.now_ns + 9 * S, (task,))).count(("start", task.unit))
        return starts

    def starts_end_in(self, state, refusal=""):
        def start(unit):
            self.systemd._do("start", unit, state)
            self.opening = format_opening_note(self.now_ns + 1, refusal, refused=True) if refusal else ""

        self.systemd.start = start

    def restarts_often(self, task, state="active"):
        self.systemd.states[task.unit] = state
        for restarts in range(4):
            self.details["NRestarts"] = str(restarts)
            self.holds(task, 1)

    def leaves(self, task):
        self.hears(Leave("home", 1, self.now_ns + 9 * S, (task,)))
        self.hears(Guard((task,)))


def restarted(board, *missed, away_s=8):
    """After 8 s its last permit has ended."""
    board.now_ns += away_s * S
    board.waiting += missed
    board.executor = Executor(board.world)
    board.executor.catch_up()
