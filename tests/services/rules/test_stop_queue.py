"""Many apps leave a node whose stops share its cores, in virtual time, through the executor's rules."""

from dataclasses import replace

import pytest

from picluster.core.model.services import ServiceState
from picluster.services.rules.effects import Kill, Stop
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.queues import StartQueue
from picluster.services.rules.unit_view import UnitView
from tests.services.rules.test_start_queue import CORES, S, app

STEP_S = 0.25


def build_app(name):
    return [replace(app(name), name=f"{name}-db"), replace(app(name), name=f"{name}-web", after=(f"{name}-db",))]


def leave(addresses, work_s=lambda _name: 2.0):
    """Return when each service was asked to stop and when it had ended, and the services that were killed."""
    lifecycle = ServiceLifecycle(queue=StartQueue(CORES))
    tasks = [task for tasks in addresses.values() for task in tasks]
    left_s = {task.name: work_s(task.name) for task in tasks}
    asked_s = {}
    ended_s = {}
    killed = set()
    for address, own in addresses.items():
        lifecycle.leave(address, 1, 999 * S, own)
    for now_s in (step * STEP_S for step in range(400)):
        views = {name: UnitView("deactivating" if name in asked_s else "active", frozenset({7})) for name in left_s}
        for effect in lifecycle.tick(int(now_s * S), tasks, views):
            if isinstance(effect, Stop):
                asked_s.setdefault(effect.task.name, now_s)
            elif isinstance(effect, Kill):
                killed.add(effect.task.name)
        if not now_s:
            states = {report.service: report.state for report in lifecycle.build_reports(0, tasks, views)}
            begun = {task.app for task in tasks if task.name in asked_s}
            assert ServiceState.RUNNING in {states[task.name] for task in tasks if task.app not in begun}
        stopping = left_s.keys() & asked_s.keys()
        for name in stopping:
            left_s[name] -= STEP_S * min(1, CORES / len(stopping))
            if left_s[name] <= 0:
                del left_s[name]
                ended_s[name] = now_s
    return asked_s, ended_s, killed


@pytest.mark.parametrize("apps_per_address", [1, 30])
def test_thirty_apps_leave_without_a_kill_and_each_is_away_briefly(apps_per_address):
    addresses = {}
    for number in range(30):
        addresses.setdefault(f"address{number // apps_per_address}", []).extend(build_app(f"app{number}"))
    asked_s, ended_s, killed = leave(addresses)
    assert killed == set()
    assert max(ended_s[f"app{number}-db"] - asked_s[f"app{number}-web"] for number in range(30)) <= 4
    assert max(ended_s.values()) <= 30 * 4 / CORES


def test_slow_apps_hold_up_neither_a_plain_service_nor_the_others_for_long():
    tasks = [
        *(replace(app(f"slow{number}"), stop_s=600) for number in range(CORES)),
        app("quick"),
        replace(app("dns"), app=""),
    ]
    asked_s, _, killed = leave({task.name: [task] for task in tasks}, lambda name: 500 if "slow" in name else 1)
    assert (asked_s["dns"], asked_s["quick"], killed) == (0, 20, set())


def test_apps_that_need_each_other_do_not_wait_for_each_other():
    tasks = [replace(app(f"app{number}"), after=(f"app{number - 1}",)) for number in range(6)]
    _, ended_s, _ = leave({"one": tasks})
    assert list(ended_s) == [task.name for task in reversed(tasks)]
    assert max(ended_s.values()) <= 6 * 2
