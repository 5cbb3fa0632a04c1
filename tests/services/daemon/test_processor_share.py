"""The executor has real-time priority, so what it takes while many apps start is missing for those starts."""

from collections import Counter
from dataclasses import replace
from itertools import chain

from picluster.core.model.executor_messages import Guard, Hold, Restart, Task
from picluster.core.model.services import ServiceState
from picluster.services.daemon.daemon import Executor
from picluster.services.rules.lifecycle import KILL_NS
from picluster.services.rules.queues import StartQueue
from tests.services.daemon.board import Board, S

MS = S // 1_000
CONTAINERS = tuple(Task(f"app{number}", f"app{number}.service", restart="always") for number in range(60))


class BusyBoard(Board):
    """Starts never end, systemd always has news, and each note takes a quarter of a millisecond to read."""

    def __init__(self, directory):
        super().__init__(directory)
        self.notes = []
        self.strays = set()
        self.killed_ns = {}
        self.world.processes.pids = lambda name: frozenset(
            {7} if f"{name}.service" in {*self.systemd.states, *self.strays} else ()
        )
        self.world.processes.kill = lambda name: self.killed_ns.setdefault(name, self.now_ns)
        self.starts_end_in("activating")
        self.executor = Executor(replace(self.world, own_note=self._read_note))
        self.waiting.append(Guard(CONTAINERS))

    def _read_note(self, name):
        self.notes.append(name)
        self.now_ns += MS // 4
        return ""

    def run(self, seconds):
        end_ns = self.now_ns + seconds * S
        while self.now_ns < end_ns:
            self.executor.turn()
            self.now_ns += 10 * MS


def test_sixty_starts_get_most_of_the_core_and_still_end_with_their_lease(tmp_path):
    board = BusyBoard(tmp_path)
    life_end_ns = board.now_ns + 5 * S
    board.waiting.append(Hold("home", life_end_ns + KILL_NS, CONTAINERS))
    board.run(4)
    assert len(board.systemd.states) == 60
    assert len(board.notes) * MS // 4 < 0.2 * 4 * S
    board.run(1.1)
    assert len(board.killed_ns) == 60
    assert all(0 <= killed_ns - life_end_ns <= 50 * MS for killed_ns in board.killed_ns.values())


def test_containers_that_run_elsewhere_are_read_rarely_but_a_stray_process_is_found(tmp_path):
    board = BusyBoard(tmp_path)
    board.waiting.append(Hold("home", board.now_ns + 9 * S, CONTAINERS[:1]))
    board.run(2)
    assert 0 < sum("app59" in name for name in board.notes) <= 5
    board.strays.add("app59.service")
    board.run(1.3)
    assert list(board.killed_ns) == ["app59"]


class Takeover(Board):
    """Apps of two containers start, two apps at a time. systemd has news only if a unit's state changes."""

    def __init__(self, directory, apps, start_ns=S // 2):
        super().__init__(directory)
        self.calls = Counter()
        self.version = 1
        self._start_ns = start_ns
        self._ready_ns = {}
        self._has_changed = False
        self.systemd.start = self._start
        self.systemd.read = self._read
        self.world.processes.pids = self._count("pids", self._list_pids)
        counted = {
            "own_note": self._count("notes", lambda _name: ""),
            "volume_note": self._count("notes", lambda _name: ""),
            "version": self._count("versions", lambda _name: (self.version, str(self.version), None, False)),
            "leases": self._count("passes", dict),
        }
        self.executor = Executor(replace(self.world, queue=lambda: StartQueue(2), **counted))
        self.apps = {f"app{number}": self._make_tasks(f"app{number}") for number in range(apps)}
        self.waiting.append(Guard(tuple(chain(*self.apps.values()))))
        self.run(1)
        self.waiting += (Hold(app, self.now_ns + 999 * S, tasks) for app, tasks in self.apps.items())
        self.calls.clear()

    @staticmethod
    def _make_tasks(app):
        database = Task(f"{app}-db", f"{app}-db.service", restart="always", volumes=(app,), priority=0, app=app)
        return database, replace(database, name=f"{app}-web", unit=f"{app}-web.service", after=(database.name,))

    def _count(self, kind, function):
        return lambda *arguments: self.calls.update([kind]) or function(*arguments)

    def _list_pids(self, name):
        return frozenset({7} if f"{name}.service" in self.systemd.states else ())

    def _start(self, unit):
        self.systemd.states[unit] = "activating"
        self._ready_ns[unit] = self.now_ns + self._start_ns
        self._has_changed = True

    def _read(self):
        for unit in [unit for unit, ready_ns in self._ready_ns.items() if self.now_ns >= ready_ns]:
            del self._ready_ns[unit]
            self.systemd.states[unit] = "active"
            self._has_changed = True
        has_changed, self._has_changed = self._has_changed, False
        return has_changed

    run = BusyBoard.run

    def finish(self):
        while set(self.told().values()) != {ServiceState.RUNNING}:
            self.run(0.1)
        return self


def test_a_change_costs_no_look_at_the_versions_of_other_apps(tmp_path):
    board = Takeover(tmp_path, 30)
    began_ns = board.now_ns
    board.finish()
    regular_reports = (board.now_ns - began_ns) // (2 * S) + 1
    assert board.calls["versions"] <= 60 * (regular_reports + 4)


def test_while_a_start_lasts_only_its_unit_is_polled(tmp_path):
    board = Takeover(tmp_path, 30, start_ns=9 * S)
    board.run(0.5)
    board.calls.clear()
    board.systemd.queries.clear()
    board.run(2)
    assert board.calls["passes"] <= 8
    assert board.systemd.queries.count("app0-db.service") >= 35
    assert board.systemd.queries.count("app9-db.service") == 0


def test_news_of_one_unit_causes_no_look_at_the_others_that_start(tmp_path):
    board = Takeover(tmp_path, 30, start_ns=99 * S)
    board.run(25)
    assert list(board.systemd.states.values()).count("activating") == 18
    board.systemd.read = lambda: True
    board.calls.clear()
    board.run(2)
    assert board.calls["passes"] == 200
    assert board.calls["pids"] <= 18 * 5 + 42


def test_a_start_delays_no_kill(tmp_path):
    board = Takeover(tmp_path, 1, start_ns=99 * S)
    life_end_ns = board.now_ns + 2 * S + 130 * MS
    board.waiting[:] = [Hold("app0", life_end_ns + KILL_NS, board.apps["app0"])]
    killed_ns = []
    board.world.processes.kill = lambda _name: killed_ns.append(board.now_ns)
    board.run(3)
    assert 0 <= killed_ns[0] - life_end_ns <= 10 * MS


def test_a_new_version_is_reported_with_a_change_of_its_app_or_after_two_seconds(tmp_path):
    def versions():
        return [report.version for report in board.said[-1].reports]

    board = Takeover(tmp_path, 2).finish()
    board.said.clear()
    while not board.said:
        board.run(0.01)
    board.version = 2
    board.waiting.append(Restart("app0-web"))
    board.run(0.3)
    assert versions() == [2, 2, 1, 1]
    board.run(2.2)
    assert versions() == [2, 2, 2, 2]
