"""A scheduled command that fails is told once, whichever nodes run it."""

from dataclasses import replace

from picluster.core.timed_commands import RunEnding, TimedRun
from picluster.notifications.rules.upkeep_alerts import judge_timed_runs
from tests.notifications.rules.house import NAMES, House

FAILED = "The scheduled command cron of cloud failed"


def install_timers(house, *timers):
    house.settings = replace(house.settings, timers=timers)
    house.shut_down(*NAMES)
    house.plug(*NAMES)
    house.run(40)


def finish_run(house, node, due_s, exit_code):
    house.pis[node].notifier.timed_runs = (TimedRun("cloud.cron", due_s, RunEnding.EXITED, exit_code),)
    house.run(20)


def test_failures_are_told_once_and_end_with_a_success_elsewhere_or_with_the_timer():
    house = House()
    install_timers(house, "cloud.cron")
    for due_s, (node, exit_code) in enumerate((("pi3", 0), ("pi3", 7), ("pi3", 7), ("pi2", 7), ("pi1", 0), ("pi1", 1))):
        finish_run(house, node, due_s, exit_code)
    assert house.titles == [FAILED, "The scheduled command cron of cloud works again", FAILED]
    assert house.texts[0].startswith("It exited with code 7. See its output: picluster logs cloud")
    install_timers(house)
    finish_run(house, "pi1", 5, 1)
    assert house.titles[3:] == ["The problem with cloud.cron is no longer monitored"]


def test_a_missed_run_is_a_problem_unless_another_node_has_made_it():
    missed = TimedRun("cloud.cron", 60, RunEnding.MISSED)
    made = TimedRun("cloud.cron", 60, RunEnding.EXITED)
    cases = ([missed], [missed, made], [made, missed])
    assert [alert.is_problem for runs in cases for alert in judge_timed_runs(runs, ["cloud.cron"])] == [True, False, False]
