"""Which services a container waits for before it tries a fresh layer, and how many runs come before the trial."""

from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Task
from picluster.services.rules.fresh_layers import TrialSchedule, list_neighbours

NEEDS = {"proxy": ("web",), "web": ("cache",), "cache": ("db",), "db": (), "worker": ()}


def list_names(name, needs=NEEDS):
    tasks = {one: Task(one, one, app="wiki" * (one != "db"), after=after) for one, after in needs.items()}
    return {task.name: is_needed for task, is_needed in list_neighbours(tasks[name], tasks)}


def test_a_container_needs_what_its_dependencies_need_and_ignores_those_that_need_it():
    assert list_names("web") == {"cache": True, "db": True, "worker": False}
    assert list_names("cache") == {"db": True, "worker": False}


def test_circular_and_unknown_dependencies_end():
    assert list_names("web", {"web": ("db", "gone"), "db": ("web",)}) == {"db": True}


def test_a_trial_follows_a_run_that_this_executor_has_seen_begin():
    schedule = TrialSchedule()
    trials = [schedule.is_trial]
    for now_s in (10, 12):
        schedule.record_start(now_s * NS_PER_S, 5, ())
        trials.append(schedule.is_trial)
    assert trials == [False, False, True]
