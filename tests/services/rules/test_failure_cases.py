"""When a service has failed, is tried again, or is killed: docs/reference/service-rules.md."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code
from picluster.core.model.executor_messages import Task
from picluster.services.rules.crash_loops import CrashHistory, build_failure_reason
from picluster.services.rules.effects import Kill, Reset, Start
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.unit_view import UnitView

WIKI = Task("wiki", "wiki.service", stop_s=20)
OFF, FAILED, BLOCKED = UnitView(), UnitView("failed"), UnitView(blocked=True)
UP, GOING = UnitView("active", frozenset({7})), UnitView("deactivating", frozenset({7}))
CRASHING = replace(UP, crashing=True)


def at(time_s):
    return round((86_400 + time_s) * 1e9)


class Node:
    """It has just taken the address, and has asked systemd to start the service."""

    def __init__(self, *steps, lease_s=99_999):
        self.rule, until_ns = ServiceLifecycle(), at(lease_s)
        actions = {
            "hold": lambda: self.rule.hold("web", until_ns, [WIKI]),
            "tick": lambda: self.tick(0, OFF),
            "fail": lambda: (self.tick(0, FAILED), self.state(0, FAILED)),
            "run": lambda: self.state(0, UP),
            "stop": lambda: self.rule.build_reports(at(0), [replace(WIKI, stopped=True)], {}),
            "leave": lambda: self.rule.leave("web", 1, until_ns, [WIKI]),
            "restart": lambda: self.rule.restart("wiki", at(0)),
            "unblock": lambda: self.rule.unblock("wiki"),
            "maintain": lambda: self.rule.set_maintenance(on=True),
            "unmaintain": lambda: self.rule.set_maintenance(on=False),
        }
        for step in ("hold", "tick", *steps):
            actions[step]()

    def tick(self, now_s, view):
        return [type(effect) for effect in self.rule.tick(at(now_s), [WIKI], {"wiki": view})]

    def state(self, now_s, view):
        return self.rule.build_reports(at(now_s), [WIKI], {"wiki": view})[0].state.value


@pytest.mark.parametrize(
    ("steps", "view", "pauses_s"),
    [
        ("", FAILED, [12, 24, 48, 96, 192, 300, 300]),
        ("", BLOCKED, [3, 6, 12, 24, 30, 30]),
        ("", OFF, [3, 3]),
        ("fail unblock tick", BLOCKED, [3, 6]),
        ("fail restart tick", BLOCKED, [3, 6]),
    ],
)
def test_the_pauses_between_starts(steps, view, pauses_s):
    node, now_s = Node(*steps.split()), 0
    for pause_s in pauses_s:
        assert [node.tick(now_s + later_s, view) for later_s in (0, pause_s - 0.1, pause_s)] == [[], [], [Start]]
        now_s += pause_s


@pytest.mark.parametrize(
    ("steps", "now_s", "view", "state"),
    [
        ("", 0, CRASHING, "failed"),
        ("", 0, replace(FAILED, blocked=True), "starting"),
        ("", 0, GOING, "stopping"),
        ("leave", 0, CRASHING, "stopping"),
        ("maintain", 0, OFF, "stopped"),
        ("maintain leave", 0, UP, "stopping"),
        ("fail leave tick", 3_599, OFF, "failed"),
        ("fail leave tick", 3_600, OFF, "stopped"),
        ("fail leave tick hold", 0, OFF, "starting"),
        ("fail leave tick restart", 0, OFF, "stopped"),
        ("fail hold unmaintain", 0, OFF, "failed"),
        ("fail run", 0, OFF, "starting"),
        ("fail stop", 0, OFF, "starting"),
        ("fail unblock", 0, FAILED, "starting"),
        ("fail maintain unmaintain", 0, FAILED, "starting"),
    ],
)
def test_what_is_a_failure_and_what_clears_it(steps, now_s, view, state):
    assert Node(*steps.split()).state(now_s, view) == state


def test_the_third_start_that_ends_at_once_is_a_failure():
    node = Node()
    assert [(node.tick(now_s, OFF), node.state(now_s, OFF)) for now_s in (3, 6)] == [
        ([Start], "starting"),
        ([Start], "failed"),
    ]


@pytest.mark.parametrize(
    ("steps", "lease_s", "times_s", "force"),
    [
        ("", 4, [2.49], []),
        ("", 4, [2.5], [Kill]),
        ("maintain", 4, [2.5], [Kill]),
        ("", 4, [2.5, 3.59], [Kill]),
        ("", 4, [2.5, 3.6], [Reset, Kill]),
        ("", 4, [3, 3.89], [Kill]),
        ("", 4, [3, 3.9], [Reset, Kill]),
        ("leave", 99, range(26), []),
        ("leave", 99, [*range(26), 25.1], [Kill]),
        ("leave tick", 99, [0, 0.99], []),
        ("leave tick", 99, [0, 1], [Kill]),
    ],
)
def test_what_meets_a_process_that_outlasts_its_lease_or_its_stop(steps, lease_s, times_s, force):
    node = Node(*steps.split(), lease_s=lease_s)
    effects = [node.tick(now_s, UP) for now_s in times_s]
    assert [effect for effect in effects[-1] if effect in (Kill, Reset)] == force


@pytest.mark.parametrize(
    ("steps", "now_s", "view", "pause_ms"),
    [
        ("", 0, UP, 450),
        ("", 0, BLOCKED, 450),
        ("", 0, OFF, 50),
        ("maintain", 0, OFF, 450),
        ("leave", 0, UP, 50),
        ("leave tick", 0, UP, 50),
        ("", 2.4, UP, 100),
        ("", 2.5, UP, 50),
    ],
)
def test_the_executor_never_sleeps_past_a_kill(steps, now_s, view, pause_ms):
    assert Node(*steps.split(), lease_s=4).rule.compute_tick_delay_ns(at(now_s), {"wiki": view}) == pause_ms * 1e6


@pytest.mark.parametrize(
    ("restarts", "now_s", "crashes"),
    [
        ({1: 1, 2: 2, 121.9: 3}, 122, True),
        ({1: 1, 2: 2, 122: 3}, 122, False),
        ({120: 1, 121: 2}, 121, False),
        ({120: 1, 121: 3}, 121, True),
        ({1: 1, 2: None, 3: 3}, 12.9, True),
        ({1: 3, 9: 3, 10: None}, 11, False),
        ({1: 3, 9: 0}, 11, True),
        ({1: 3, 10.9: 4}, 11, True),
        ({1: 3, 11: 4}, 11, False),
    ],
)
def test_whether_it_keeps_crashing_by_the_restarts_that_systemd_has_counted(restarts, now_s, crashes):
    endings = CrashHistory()
    for time_s, count in ({0: 0} | restarts).items():
        endings.record_restart_count(at(time_s), count)
    assert endings.keeps_crashing(at(now_s)) is crashes


@pytest.mark.parametrize(("killed_s", "has_run", "crashes"), [(3, True, True), (3.1, True, False), (3, False, False)])
def test_a_kill_by_the_executor_or_a_refused_start_ends_the_row(killed_s, has_run, crashes):
    endings = CrashHistory()
    assert [endings.record_restart_count(at(0), 0), endings.record_restart_count(at(1), 3)] == [False, True]
    endings.excuse_kill(at(killed_s))
    endings.record_restart_count(at(5), 4, has_run=has_run)
    assert endings.keeps_crashing(at(5)) is crashes


@pytest.mark.parametrize(("failed_s", "now_s", "just"), [(19.4, 20, False), (19.5, 21.4, True), (19.5, 21.5, False)])
def test_a_stop_that_reached_its_limit_of_20_s_explains_a_failed_unit_for_a_moment(failed_s, now_s, just):
    endings = CrashHistory()
    endings.follow_stop(at(0), "deactivating", 20)
    endings.follow_stop(at(failed_s), "failed", 20)
    assert endings.was_just_killed(at(now_s)) is just


@pytest.mark.parametrize(
    ("result", "status", "expected"),
    [
        ("success", "0", None),
        ("exit-code", "3", (Code.ENDED, "exited with code 3")),
        ("exit-code", "0", (Code.ENDED, "a pre-start or post-start command failed")),
        ("signal", "9", (Code.ENDED, "was killed by signal 9")),
        ("start-limit-hit", "1", (Code.KEEPS_CRASHING, "keeps crashing")),
    ],
)
def test_the_reason_for_each_result_of_systemd(result, status, expected):
    reason = build_failure_reason(result, status)
    assert (reason and (reason.code, str(reason))) == expected
