"""The order of a takeover of many apps, in virtual time, through the executor's rules."""

import math
import random
from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code
from picluster.core.model.executor_messages import Task
from picluster.core.model.services import ServiceState
from picluster.services.rules.effects import Start
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.queues import StartQueue
from picluster.services.rules.unit_view import UnitView

pytestmark = pytest.mark.slow

S, CORES = 1_000_000_000, 2


def app(name, priority=0, takes_s=1.0, used_mb=0):
    return Task(
        name,
        f"{name}.service",
        restart="always",
        priority=priority,
        start_ms=int(min(takes_s, 99) * 1e3),
        used_mb=used_mb,
        app=name,
    )


class Node:
    """A start takes as long as its rehearsal did; one of 99 s never ends. Memory is taken only when it has ended."""

    has_one_address = False

    def __init__(self, *tasks, free_mb=1_000):
        self.tasks, self.free_mb, self.now_ns, self.began_s, self.most = list(tasks), free_mb, 0, {}, 0
        self.tenancies = ServiceLifecycle(queue=StartQueue(CORES, self.left_mb))

    def left_mb(self):
        return self.free_mb - sum(task.used_mb for task in self.tasks if self.view(task).state == "active")

    def view(self, task):
        if task.name not in self.began_s:
            return UnitView()
        is_up = self.now_ns / S >= self.began_s[task.name] + (math.inf if task.start_ms == 99_000 else task.start_ms / 1e3)
        return UnitView("active" if is_up else "activating", frozenset({7}))

    def run(self, seconds):
        for _ in range(seconds * 10):
            for tasks in [self.tasks] if self.has_one_address else [[task] for task in self.tasks]:
                self.tenancies.hold(tasks[0].name, self.now_ns + 9 * S, tasks)
            views = {task.name: self.view(task) for task in self.tasks}
            for effect in self.tenancies.tick(self.now_ns, self.tasks, views):
                if isinstance(effect, Start):
                    self.began_s.setdefault(effect.task.name, self.now_ns / S)
            self.most = max(self.most, sum(self.view(task).state == "activating" for task in self.tasks))
            self.reports = {
                report.service: report for report in self.tenancies.build_reports(self.now_ns, self.tasks, views)
            }
            self.now_ns += S // 10
        return self


@pytest.fixture(autouse=True, params=[False, True], ids=["an address each", "one address"])
def addresses(request, monkeypatch):
    monkeypatch.setattr(Node, "has_one_address", request.param)


@pytest.mark.parametrize("seed", range(10))
def test_as_many_start_as_there_are_cores_by_priority_and_then_the_quick_ones(seed):
    chance = random.Random(seed)
    tasks = [app(f"app{number}", chance.choice((0, 0, 50, 90)), chance.randrange(1, 29) / 10) for number in range(30)]
    node = Node(*tasks).run(50)
    in_order = sorted(tasks, key=lambda task: (-task.priority, task.start_ms, task.name))
    times_s = [node.began_s[task.name] for task in in_order]
    assert (times_s, node.most) == (sorted(times_s), CORES)
    assert times_s[-1] <= sum(task.start_ms / 1e3 + 0.1 for task in tasks) / CORES, "no core is left idle"


def test_apps_that_hang_hold_no_other_back_for_long():
    assert Node(app("a", 9, 99), app("b", 9, 99), app("c")).run(9).began_s == {"a": 0, "b": 0, "c": 3}


def test_a_higher_priority_and_a_service_that_is_no_app_do_not_wait():
    node = Node(app("a", 0, 2.5), app("b", 0, 2.5)).run(1)
    node.tasks += [app("dns", 90), app("c"), Task("plain", "plain.service")]
    assert node.run(1).began_s == {"a": 0, "b": 0, "dns": 1, "plain": 1}


def test_waiting_is_neither_a_failure_nor_a_part_of_the_start():
    node = Node(*(app(f"app{number}", takes_s=2.9) for number in range(10))).run(11)
    assert (node.reports["app9"].state, node.tenancies.get_queue_reasons()["app9"].code) == (
        ServiceState.STARTING,
        Code.QUEUED,
    )
    assert (node.run(2).reports["app9"].state, node.reports["app9"].for_s) == (ServiceState.STARTING, 1)


def test_the_same_order_decides_if_memory_is_short():
    node = Node(app("first", 9, 2, 600), app("large", 5, 1, 600), app("small", 0, 1, 300)).run(200)
    assert (set(node.began_s), node.tenancies.get_queue_reasons()["large"].code) == ({"first", "small"}, Code.AWAITS_MEMORY)
    node.free_mb += 600
    assert "large" in node.run(1).began_s


def test_the_first_app_is_tried_whatever_it_needs_and_the_owner_can_start_another():
    node = Node(app("first", 9, 1, 5_000), app("second", 0, 1, 10)).run(5)
    assert set(node.began_s) == {"first"}
    node.tenancies.restart("second", node.now_ns)
    assert "second" in node.run(1).began_s


def test_a_new_executor_adopts_what_runs():
    node = Node(*(app(name, used_mb=900) for name in "abc"))
    node.began_s = dict.fromkeys("abc", -9)
    assert node.run(1).tenancies.get_queue_reasons() == {}


def test_the_containers_of_an_app_have_one_turn_and_add_their_memory():
    parts = [replace(app(name, used_mb=300), app="wiki") for name in ("web", "db", "cache")]
    assert Node(*parts).run(1).began_s == {"web": 0, "db": 0, "cache": 0}
    assert set(Node(app("first", 9, 1, 200), *parts).run(9).began_s) == {"first"}


def test_an_address_counts_as_one_app_if_the_agent_names_none():
    node = Node(*(replace(app(name, takes_s=2), app="") for name in "abc")).run(1)
    assert len(node.began_s) == (3 if node.has_one_address else CORES)


def test_a_restart_by_order_right_after_a_boot_holds_no_other_app_back():
    """`up` orders such restarts. A new executor has not yet looked how much memory is free."""
    node = Node(app("first", used_mb=10))
    node.tenancies.hold("first", 9 * S, node.tasks)
    node.tenancies.restart("first", 0)
    node.run(5).tasks.append(app("returning", used_mb=10))
    assert node.run(130).began_s["returning"] == 5


def test_an_app_that_returns_does_not_wait_for_the_memory_that_was_kept_for_itself():
    node = Node(app("other", used_mb=10), app("large", used_mb=600)).run(5)
    large = node.tasks.pop()
    node.run(15).tasks.append(large)
    del node.began_s["large"]
    assert node.run(130).began_s["large"] == 20
