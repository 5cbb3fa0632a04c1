"""The part that asks services whether they are well, and what it tells the agent."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.containers import Container, Port
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import Check, CheckKind, RunMode, Service, ServiceReport, ServiceState
from picluster.services.worker import SLOW_S, check_services

DNS = Service(
    "dns", "dnsmasq.service", RunMode.EVERYWHERE, "dns", check=Check(CheckKind.TCP, ("53",), every_s=0, failures=2)
)


def agent(state, heard, ports=None, reasons=()):
    """An agent of pi1 on which the service is in that state; what it is told of checks goes into the list."""

    def ask(request):
        if request["do"] == "checked":
            heard.append(request["problem"])
        if request["do"] == "restart-service":
            heard.append("restart")
        return {"reports": to_plain([ServiceReport("dns", state, ports=ports, reasons=reasons)])}

    return AgentClient(ask, lambda _request: iter(()))


def test_one_failure_is_none_and_a_row_of_them_is():
    heard = []
    watch = agent(ServiceState.RUNNING, heard)
    found = iter(["", "no answer", "", "no answer", "no answer", "no answer"])

    def problem_of(_check):
        problem = next(found, "over")
        if problem == "over":
            watch.end()
            return ""
        return problem

    check_services([DNS], problem_of, watch)
    assert heard == ["", "", "", "", "no answer", "no answer", ""]


@pytest.mark.parametrize("problem", ["", "no answer"])
def test_an_answer_of_a_container_is_marked_for_the_runtime(tmp_path, problem):
    watch = agent(ServiceState.RUNNING, [])
    check_services(
        [replace(DNS, container=Container("dns:1"))], lambda _check: watch.end() or problem, watch, run_dir=tmp_path
    )
    assert [file.name for file in tmp_path.iterdir()] == ["unanswered.dns" if problem else "answered.dns"]


def test_a_port_that_is_reserved_before_its_rules_are_there_causes_no_restart(monkeypatch):
    monkeypatch.setattr("picluster.services.worker.LOST_S", 0)  # however slow the start is
    heard = []
    watch = agent(ServiceState.STARTING, heard)
    pauses_of(watch, 5)
    service = replace(DNS, container=Container("dns"), ports=(Port(53, 53),))
    check_services([service], lambda _check: "", watch, leads_nowhere=lambda _port: True)
    assert heard == [], "nor does the reservation count as an answer"


def test_a_published_port_that_leads_nowhere_is_reported_and_restarts_nothing(monkeypatch):
    monkeypatch.setattr("picluster.services.worker.LOST_S", 0)
    heard = []
    watch = agent(ServiceState.RUNNING, heard)
    watch.wait = lambda _time_s: len(heard) > 3 and watch.end()
    service = replace(DNS, container=Container("dns"), ports=(Port(53, 53),))
    check_services([service], lambda _check: "", watch, leads_nowhere=lambda _port: True)
    assert "port 53 is unreachable" in heard[0]
    assert "restart" not in heard


@pytest.mark.parametrize(("running", "tried"), [(None, ["9090"]), ((9090,), ["9090"]), ((8080,), ["8080"]), ((), [])])
def test_a_service_without_a_check_is_awaited_at_the_port_of_the_version_that_runs(running, tried):
    heard, targets = [], []
    watch = agent(ServiceState.STARTING, heard, running, [make_reason(Code.PORT_PENDING, 9090)])
    pauses_of(watch, 1)
    service = replace(DNS, check=None, container=Container("dns"), ports=(Port(9090, 80),))
    check_services([service], lambda check: targets.extend(check.target) or "", watch)
    assert (targets, heard) == (tried, [""])


def test_what_does_not_run_here_is_not_asked():
    heard = []
    watch = agent(ServiceState.STOPPED, heard)
    pauses = pauses_of(watch, 3)
    check_services([DNS], lambda _check: "it was asked", watch)
    assert heard == []
    assert min(pauses) > SLOW_S, "the agent reports a start"


def test_a_service_that_starts_is_checked_more_often_than_its_check_says():
    heard = []
    watch = agent(ServiceState.STARTING, heard, reasons=[Reason(Code.CHECK_PENDING)])
    pauses = pauses_of(watch, 3)
    wait = watch.wait
    watch.wait = lambda time_s: time.sleep(max(0, time_s)) or wait(time_s)
    check_services([replace(DNS, check=replace(DNS.check, every_s=600))], lambda _check: "refused", watch)
    assert heard == ["", "", ""], "only a check that was due counts as a failure"
    assert max(pauses) <= SLOW_S


def test_a_service_is_not_checked_before_its_unit_is_active():
    """The agent would ignore the result."""
    heard = []
    watch = agent(ServiceState.STARTING, heard)
    pauses_of(watch, 3)
    check_services([DNS], lambda _check: "", watch)
    assert heard == []


def test_events_of_other_services_cause_no_further_checks_of_one_that_starts(monkeypatch):
    monkeypatch.setattr("picluster.services.worker.time", SimpleNamespace(monotonic=lambda: 1.0))
    heard = []
    watch = agent(ServiceState.STARTING, heard, reasons=[Reason(Code.CHECK_PENDING)])
    pauses_of(watch, 30)
    check_services([replace(DNS, check=replace(DNS.check, every_s=600))], lambda _check: "refused", watch)
    assert len(heard) == 1


def pauses_of(watch, turns):
    """The companion does not wait, and ends after so many turns."""
    pauses = []
    watch.wait = lambda time_s: pauses.append(time_s) or (len(pauses) == turns and watch.end())
    return pauses
