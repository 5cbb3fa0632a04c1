"""The regular work of many volumes takes few threads, and work that blocks holds up no other."""

import random
import threading
import time
from collections import Counter
from functools import partial

import pytest

from picluster.volumes.daemon import scheduler as module
from picluster.volumes.daemon.scheduler import MOST_IDLE_THREADS, Scheduler
from tests.patience import PATIENCE_S
from tests.volumes.daemon.house import until


@pytest.fixture
def ended():
    before = set(threading.enumerate())
    yield (event := threading.Event())
    event.set()
    until(lambda: set(threading.enumerate()) <= before)


@pytest.fixture
def _patient(monkeypatch):
    """A pause of this machine would look like a step that blocks."""
    monkeypatch.setattr(module, "PATIENCE_S", PATIENCE_S)
    monkeypatch.setattr(module, "LONGEST_WAIT_S", PATIENCE_S)


@pytest.mark.usefixtures("_patient")
def test_the_threads_do_not_grow_with_the_tasks(ended):
    scheduler, threads, runs = Scheduler(), set(), Counter()

    def step(number):
        threads.add(threading.current_thread())
        runs[number] += 1
        return None if ended.is_set() else 0.01

    for number in range(200):
        scheduler.add(partial(step, number))
    until(lambda: len(runs) == 200 and min(runs.values()) >= 5)
    assert len(threads) <= MOST_IDLE_THREADS


def test_a_hundred_steps_that_hang_hold_up_no_other_and_their_threads_end(ended):
    scheduler, released, hanging, quick = Scheduler(), threading.Event(), [], []
    before = threading.active_count()

    def hang():
        hanging.append(released.wait(PATIENCE_S))

    for _ in range(100):
        scheduler.add(hang)
    scheduler.add(lambda: None if ended.is_set() else quick.append(1) or 0.001)
    until(lambda: len(quick) > 5)
    assert hanging == []
    released.set()
    until(lambda: len(hanging) == 100 and threading.active_count() <= before + MOST_IDLE_THREADS + 1)


@pytest.mark.usefixtures("ended")
@pytest.mark.parametrize("is_urgent", [False, True])
@pytest.mark.parametrize("steps_s", [(0.01,), (0.03,), (0.05,), (0.001, 0.03, 0.03, 0.03, 0.1)])
def test_slow_steps_do_not_add_up(steps_s, is_urgent):
    """One after another, the slow steps would take ten seconds or more. The wait is measured as the most work that one
    thread has done meanwhile."""
    scheduler, threads, begun, is_over = Scheduler(), Counter(), [], threading.Event()

    def be_slow(step_s):
        threads[threading.current_thread()] += step_s
        is_over.wait(step_s)

    for number in range(1_000):
        scheduler.add(partial(be_slow, steps_s[number % len(steps_s)]), is_urgent=is_urgent)
    scheduler.add(lambda: begun.append(max(threads.copy().values())))
    until(lambda: begun)
    is_over.set()
    assert begun[0] < 4


@pytest.mark.usefixtures("ended", "_patient")
def test_urgent_steps_go_first():
    scheduler, order = Scheduler(), []

    def add_others():
        scheduler.add(partial(order.append, "regular"))
        scheduler.add(partial(order.append, "urgent"), is_urgent=True)

    scheduler.add(add_others)
    until(lambda: len(order) == 2)
    assert order == ["urgent", "regular"]


@pytest.mark.parametrize("seed", range(5))
def test_no_wake_is_lost_and_no_task_runs_twice_at_once(ended, monkeypatch, seed):
    monkeypatch.setattr(module, "PATIENCE_S", 0.001)
    chance, errors = random.Random(seed), []
    scheduler, asked, seen = Scheduler(errors.append), [0] * 8, [0] * 8
    locks = [threading.Lock() for _ in asked]

    def step(number):
        assert locks[number].acquire(blocking=False)
        seen[number] = asked[number]
        time.sleep(number % 3 * 0.001)
        locks[number].release()
        return None if ended.is_set() else 3_600.0

    tasks = [scheduler.add(partial(step, number), is_urgent=number < 3) for number in range(8)]
    for _ in range(300):
        asked[number := chance.randrange(8)] += 1
        scheduler.wake(tasks[number])
        time.sleep(chance.choice((0, 0, 0.001)))
    until(lambda: seen == asked)
    assert errors == []
    ended.set()
    for task in tasks:
        scheduler.wake(task)


def test_an_error_ends_only_its_task(ended):
    errors, runs = [], []
    scheduler = Scheduler(errors.append)
    scheduler.repeat(0.001, lambda: 1 / 0)
    scheduler.add(lambda: None if ended.is_set() else runs.append(1) or 0.001)
    until(lambda: len(runs) > 5)
    assert [type(error) for error in errors] == [ZeroDivisionError]
