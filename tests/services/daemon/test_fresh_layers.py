"""When the executor has a container try a fresh layer. The containers and their runtime are played."""

import math
from dataclasses import dataclass, field, replace
from random import Random
from types import SimpleNamespace

import pytest

from picluster.core.conditions.notes import encode_reasons
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.executor_messages import Guard, Hold, Status, Task
from picluster.core.model.services import ServiceState
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.start_permits import Permits
from picluster.services.daemon.world import ExecutorDependencies
from tests.services.daemon.test_daemon import S, Systemd

pytestmark = pytest.mark.slow


@dataclass
class Container:
    name: str
    needs: str = ""
    is_declared: bool = True
    is_broken: bool = False
    has_typo: bool = False
    ready_s: float = 0.0
    exit_s: float = 0.5
    """How long a run lasts that fails."""
    restart: str = "always"
    began_s: float = math.inf
    ends_s: float = math.inf
    trials: list = field(default_factory=list)
    was_replaced: bool = False


class App(Systemd):
    def __init__(self, directory, *containers):
        super().__init__()
        self.directory, self.containers = directory, {container.name: container for container in containers}
        self.now_s, self.notes, self.waiting, self.reports = 10.0, {}, [], []
        self.executor = Executor(
            ExecutorDependencies(
                lambda: int(self.now_s * S),
                SimpleNamespace(requests=self.take_requests, say=self.hear),
                self,
                SimpleNamespace(pids=lambda name: frozenset({7} if self.state(name) == "active" else ()), kill=pytest.fail),
                *(Permits(directory), lambda _: True, 1_024, pytest.fail, str),
                own_note=lambda name: self.notes.get(name, ""),
            )
        )

    def take_requests(self):
        waiting, self.waiting = self.waiting, []
        return waiting

    def hear(self, answer):
        self.reports += answer.reports if isinstance(answer, Status) else ()

    def answers(self, name):
        container = self.containers[name]
        return container.ends_s == math.inf and self.now_s >= container.began_s + container.ready_s

    def start(self, unit):
        super().start(unit)
        container, report = self.containers[unit], self.directory / f".{unit}.crashing"
        is_trial = report.exists() and int(report.read_text()) > 0
        container.trials += [self.now_s - 10] * is_trial
        fails = container.has_typo or (container.needs and not self.answers(container.needs))
        if is_trial and not fails:
            container.is_broken, container.was_replaced = False, True
        container.began_s = self.now_s
        container.ends_s = self.now_s + container.exit_s if fails or container.is_broken else math.inf

    def run(self, seconds):
        for _ in range(seconds * 5):
            self.now_s += 0.2
            for name, container in self.containers.items():
                if self.state(name) == "active" and self.now_s >= container.ends_s:
                    self.states[name], self.notes[f"{name}.end"] = "failed", f"{self.now_s} 1"
            tasks = tuple(map(self.describe, self.containers.values()))
            self.waiting += [Guard(tasks), Hold("app", int((self.now_s + 9) * S), tasks)]
            self.executor.turn()
        return self

    def describe(self, container):
        task = Task(container.name, container.name, restart=container.restart, serves=True, app="app")
        is_unready = self.state(container.name) == "active" and not self.answers(container.name)
        return replace(
            task, after=(container.needs,) * bool(container.needs and container.is_declared), is_unready=is_unready
        )


def test_a_broken_layer_is_replaced_before_the_app_counts_as_failed(tmp_path):
    app = App(tmp_path, web := Container("web", is_broken=True)).run(20)
    assert (len(web.trials), app.answers("web")) == (1, True)
    assert ServiceState.FAILED not in {report.state for report in app.reports}


def test_a_typo_gets_one_trial_and_then_ever_fewer(tmp_path):
    App(tmp_path, web := Container("web", has_typo=True)).run(1_000)
    assert [round(time_s / 60) for time_s in web.trials] == [0, 5, 15]


def test_a_container_that_may_not_restart_gets_no_trial(tmp_path):
    App(tmp_path, web := Container("web", is_broken=True, restart="no")).run(30)
    assert web.trials == []


def test_a_failure_says_why_no_fresh_layer_was_tried(tmp_path):
    app = App(tmp_path, Container("web", has_typo=True))
    app.notes["web.layer"] = encode_reasons(make_reason(Code.LAYER_SUSPECTED, "include the database /notes.db"))
    assert app.run(20).reports[-1].find_reason(Code.LAYER_SUSPECTED)


@pytest.mark.parametrize("seed", range(20))
def test_exactly_the_broken_layers_are_replaced_however_slow_the_database_is(tmp_path, seed):
    random = Random(seed)
    is_broken = {name: random.random() < 0.5 for name in ("db", "web", "worker")}
    containers = [
        Container(name, "db" * (name != "db"), random.random() < 0.5, is_broken[name], exit_s=random.uniform(0.1, 5))
        for name in random.sample(sorted(is_broken), 3)
    ]
    app = App(tmp_path, *containers)
    app.containers["db"].ready_s = random.uniform(0, 60)
    while app.now_s < 150 and not all(map(app.answers, is_broken)):
        app.run(5)
    assert {container.name: container.was_replaced for container in containers} == is_broken
    assert all(map(app.answers, is_broken))
