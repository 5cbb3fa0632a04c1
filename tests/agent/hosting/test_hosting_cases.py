"""Tables for "When a service counts as running" and "What clients notice" of docs/reference/service-rules.md, and for
handovers."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.agent.hosting.data_handovers import DataHandovers
from picluster.agent.hosting.service_states import Readiness
from picluster.agent.hosting.waiting_clients import WaitingClients
from picluster.core.conditions.reasons import Code
from picluster.core.model.containers import Port
from picluster.core.model.executor_messages import DataSent
from picluster.core.model.services import Check, CheckKind, RunMode, Service, ServiceReport, ServiceState

PLAIN = Service("wiki", "wiki.service", RunMode.ONCE, "web")
WITH_PORT = replace(PLAIN, ports=(Port(80, 80),))
CHECKED = replace(PLAIN, check=Check(CheckKind.TCP, ("8080",), every_s=5))
ACTIVE = ServiceReport("wiki", ServiceState.RUNNING)
PASSED, MISSED, FAILED = ("", True), ("", False), ("refused", False)
"""A check that is missed has not failed often enough yet."""


def at(time_s):
    return round((1_000 + time_s) * 1e9)


def after(results, found_s=0):
    readiness = Readiness(at(0), at(found_s))
    for time_s, (problem, passed) in results.items():
        readiness.record_check(at(time_s), problem, passed=passed)
    return readiness


@pytest.mark.parametrize(
    ("service", "results", "now_s", "state", "codes"),
    [
        (PLAIN, {}, 2.9, "starting", []),
        (PLAIN, {}, 3, "running", []),
        (WITH_PORT, {1: PASSED}, 1, "running", []),
        (WITH_PORT, {1: MISSED}, 59.9, "starting", [Code.PORT_PENDING]),
        (WITH_PORT, {1: MISSED}, 60, "running", [Code.PORT_SILENT]),
        (WITH_PORT, {}, 60, "running", []),
        (WITH_PORT, {1: FAILED}, 1, "unwell", [Code.CHECK_FAILED]),
        (CHECKED, {1: PASSED}, 1, "running", []),
        (CHECKED, {59: FAILED}, 59.9, "starting", [Code.CHECK_PENDING]),
        (CHECKED, {59: FAILED}, 60, "unwell", [Code.CHECK_FAILED]),
        (CHECKED, {1: PASSED, 6: MISSED}, 6, "running", []),
        (CHECKED, {1: PASSED, 16: FAILED}, 16, "unwell", [Code.CHECK_FAILED]),
        (CHECKED, {1: PASSED, 16: FAILED, 21: PASSED}, 21, "running", []),
        # no result for three periods and 15 s
        (CHECKED, {}, 29.9, "starting", [Code.CHECK_PENDING]),
        (CHECKED, {}, 30, "running", [Code.NOT_CHECKED]),
        (CHECKED, {1: PASSED}, 30.9, "running", []),
        (CHECKED, {1: PASSED}, 31, "unwell", [Code.CHECKS_STOPPED]),
    ],
)
def test_when_a_service_counts_as_running(service, results, now_s, state, codes):
    report = after(results).judge_report(at(now_s), service, ACTIVE)
    assert (report.state.value, [reason.code for reason in report.reasons]) == (state, codes)


@pytest.mark.parametrize(
    ("found_s", "results", "for_s"),
    [(0, {5: PASSED, 18: PASSED}, 15), (3, {18: PASSED}, 2), (10, {18: PASSED}, 20), (10, {11: MISSED, 18: PASSED}, 2)],
)
def test_its_time_counts_from_the_first_answer_unless_a_restarted_agent_found_it_answering(found_s, results, for_s):
    report = after(results, found_s).judge_report(at(20), CHECKED, ACTIVE)
    assert (report.for_s, report.passed_s) == (for_s, 2)


@pytest.mark.parametrize(
    ("first", "second", "is_news"),
    [
        (MISSED, MISSED, False),
        (MISSED, PASSED, True),
        (PASSED, PASSED, False),
        (PASSED, FAILED, True),
        (FAILED, FAILED, False),
    ],
)
def test_which_result_is_news(first, second, is_news):
    assert after({1: first}).record_check(at(2), second[0], passed=second[1]) is is_news


@pytest.mark.parametrize(("results", "now_s", "is_unchecked"), [({}, 1.9, False), ({}, 2, True), ({1: MISSED}, 9, False)])
def test_when_nothing_checks_it(results, now_s, is_unchecked):
    assert after(results).is_unchecked(at(now_s)) is is_unchecked


@pytest.mark.parametrize(
    ("coming", "expected"),
    [
        ({0: [PLAIN]}, []),
        ({0: [replace(PLAIN, ports=(Port(53, 53, "udp"),))]}, []),
        ({0: [CHECKED]}, [("web", 8080)]),
        ({0: [WITH_PORT], 19.9: [WITH_PORT]}, [("web", 80)]),
        ({0: [WITH_PORT], 20: [WITH_PORT]}, [("web", 80), "let in"]),
        ({0: [WITH_PORT], 20: [WITH_PORT], 21: [WITH_PORT]}, [("web", 80), "let in"]),
        ({0: [WITH_PORT], 1: [], 30: [WITH_PORT]}, [("web", 80), "let in", ("web", 80)]),
    ],
)
def test_new_clients_wait_at_tcp_ports_for_20_s_of_each_start(coming, expected):
    done, by_time = [], {at(time_s): services for time_s, services in coming.items()}
    kernel = SimpleNamespace(
        keep_waiting=lambda address, _, ports: done.append((address, *ports)), let_in=lambda _: done.append("let in")
    )
    clients = WaitingClients(
        kernel,
        SimpleNamespace(list_services_about_to_answer=lambda now_ns, _reports: by_time[now_ns]),
        SimpleNamespace(get_floating_address=str),
    )
    for now_ns in by_time:
        clients.update_queues(now_ns)
    assert done == expected


def handing_over():
    asked = []
    handovers = DataHandovers(asked.append)
    handovers.request_copy(at(0), "web", "pi2", ("pages",))
    return handovers, asked


@pytest.mark.parametrize(
    ("answer", "results", "progress"),
    [
        ({}, {"web": ""}, ""),
        ({"text": "no space"}, {"web": "no space"}, ""),
        ({"done": False, "text": "43 %"}, {}, "copying to pi2: 43 %"),
        ({"number": 1}, {}, "copying to pi2"),
        ({"address": "dns"}, {}, "copying to pi2"),
    ],
)
def test_what_an_answer_of_the_replicator_means(answer, results, progress):
    handovers, asked = handing_over()
    handovers.receive(at(1), replace(DataSent("web", asked[0].number, done=True), **answer))
    assert (handovers.describe_progress("web"), handovers.take_results(), handovers.take_results()) == (
        progress,
        results,
        {},
    )


@pytest.mark.parametrize(("heard_s", "now_s", "gives_up"), [(0, 14.9, False), (0, 15, True), (10, 24.9, False)])
def test_a_silent_replicator_is_asked_again_for_15_s(heard_s, now_s, gives_up):
    handovers, asked = handing_over()
    handovers.receive(at(heard_s), DataSent("web", asked[0].number, done=False))
    handovers.repeat_requests(at(now_s))
    assert (bool(handovers.take_results().get("web")), len(asked)) == ((True, 1) if gives_up else (False, 2))


@pytest.mark.parametrize("steps", ["answer begin", "begin answer", "answer forget", "forget answer"])
def test_the_answer_to_an_earlier_request_ends_no_handover(steps):
    handovers, asked = handing_over()
    actions = {
        "answer": lambda: handovers.receive(at(0), DataSent("web", asked[0].number, done=True)),
        "begin": lambda: handovers.request_copy(at(0), "web", "pi3", ("pages",)),
        "forget": lambda: handovers.forget("web"),
    }
    for step in steps.split():
        actions[step]()
    assert handovers.take_results() == {}
