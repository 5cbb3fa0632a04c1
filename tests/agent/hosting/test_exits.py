"""A container's exit, from its note through the executor and the agent to what peers and events say."""

import pytest

from picluster.core.model.messages import Envelope
from picluster.failover.wire.fragments import Reassembly, split_into_fragments
from tests.agent.hosting.test_app_moves import Home, S, fails
from tests.support.tables import cases

pytestmark = pytest.mark.slow


def receive(home, part):
    """Return the report of pi1 as a peer gets it."""
    [fragment] = split_into_fragments(home.pis["pi1"].services.reporter.build_summary(home.now_s * S))
    summary = Reassembly().add(Envelope("pi1", 1, "pi2", 1, 0, fragment), fragment)
    return next(report for report in summary.reports if report.service == part)


def list_exit_events(home):
    return [text.partition(".")[0] for text in home.events if "--previous" in text]


def ends_at(part, code, *times_s):
    return lambda name, _pi, now_s, _run_s: code if name == part and now_s in times_s else None


@cases(
    "code, kill_s, phrase",
    {
        "an exit code": (3, 0, "exited with code 3"),
        "a signal": (139, 0, "was killed by SIGSEGV (code 139)"),
        "SIGKILL alone is no lack of memory": (137, 0, "was killed by SIGKILL (code 137)"),
        "the kernel's kill is noticed before the exit": (137, 39, "ran out of memory"),
        "or after it": (137, 43, "ran out of memory"),
        "a child was killed long before": (137, 15, "was killed by SIGKILL (code 137)"),
        "a child was killed, and the program gave up": (1, 39, "exited with code 1"),
    },
)
def test_a_crash_is_one_event_with_its_cause(code, kill_s, phrase):
    home = Home(ends_at("server", code, 40))
    while home.after(1).now_s < 60:
        if home.now_s == kill_s:
            home.pis["pi1"].memory_kills_ns["server"] = kill_s * S
    report = receive(home, "server")
    assert (report.restarts, report.last_exit.code, report.last_exit.is_recent_crash) == (1, code, True)
    assert 18 <= report.last_exit.ago_s <= 20
    assert list_exit_events(home) == [f"server {phrase} on pi1"]
    assert (receive(home, "db").restarts, receive(home, "db").last_exit) == (0, None)


def test_each_crash_counts_until_there_is_a_new_version():
    home = Home(ends_at("server", 3, 40, 76)).after(80)
    assert (receive(home, "server").restarts, len(list_exit_events(home))) == (2, 2)
    home.pis["pi1"].digest = "second"
    report = receive(home.after(3), "server")
    assert (report.restarts, report.last_exit) == (0, None)


def test_a_stop_and_a_start_by_hand_are_no_restart():
    home = Home(lambda *_: None).after(20)
    for stopped in (True, False):
        home.pis["pi1"].services.orders.give_order("server", stopped=stopped)
        home.after(5)
    report = receive(home, "server")
    assert (home.starts.count("server"), report.restarts, report.last_exit) == (2, 0, None)


@cases(
    "lives, part",
    {
        "it waits for its database by ending": (fails("server", 1, since_s=0, until_s=20, after_s=0), "server"),
        "it has done its work": (ends_at("learning", 0, 40), "learning"),
    },
)
def test_what_is_no_crash(lives, part):
    report = receive(Home(lives).after(60), part)
    assert (report.restarts > 0, report.last_exit.is_crash) == (True, False)
