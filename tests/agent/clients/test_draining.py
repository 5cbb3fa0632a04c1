"""A node with copied data reboots or restarts only after its services have moved."""

import json
from contextlib import contextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.agent.control import build_agent_status
from picluster.core.model.messages import Services
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.snapshot import ServiceNodeView
from picluster.errors import ProvisionError
from picluster.provision.nodes.pool import NodePool
from tests.agent.hosting.test_data_handovers import COPIED, sent, stopped
from tests.agent.hosting.test_services import well
from tests.agent.support.workbench import Bench
from tests.controller.shells import Answering, Heard, agents_of


@pytest.fixture
def bench():
    made = Bench(more=COPIED).holding()
    well(*made.puppets.values())
    made.executor.say(ServiceReport("home", ServiceState.RUNNING))
    made.run(10)
    return made


@contextmanager
def drained(bench, *steps, going=None, **status):
    """The agent takes one of these steps in each pause; then time passes."""
    steps, pauses = list(steps), []

    def program(line, _root):
        if "standby" in line or '"active"' in line:
            bench.agent.set_standby("standby" in line)
        return 0, [json.dumps({"ok": True, "status": build_agent_status(bench.agent) | status})]

    def pause(seconds):
        pauses.append(seconds)
        if steps:
            steps.pop(0)(bench)

    pool = NodePool(lambda _node: Answering(program=program), Heard().prompts())
    with pool, Cluster(pool, bench.inventory, pause, now_s=lambda: sum(pauses)).drain_node("pi1", going):
        yield


def test_it_goes_on_when_the_address_has_left(bench):
    with drained(bench, sent, stopped, sent):
        assert not bench.keeper.held


def test_it_is_left_as_it_was_if_the_data_is_not_copied(bench):
    with pytest.raises(ProvisionError, match="pi2 is full"), drained(bench, lambda _: sent(bench, "pi2 is full")):
        pytest.fail("it must not reboot")


@pytest.mark.slow
def test_it_is_active_again_if_the_address_does_not_leave(bench):
    with pytest.raises(ProvisionError, match="still holds"), drained(bench, leaving={}):
        pytest.fail("it must not reboot")
    assert not bench.agent.member.standby


@pytest.mark.slow
def test_without_a_successor_only_a_rolling_step_is_refused(bench):
    bench.puppets["pi2"].say(Services((ServiceReport("home", ServiceState.MISSING, note="no image"),)))
    bench.run(10)
    with drained(bench, going=["pi1"]):
        assert not bench.agent.member.standby
    with pytest.raises(ProvisionError, match="pi2 cannot run home: no image"), drained(bench):
        pytest.fail("it must not reboot")


@pytest.mark.slow
def test_a_move_ends_when_the_service_has_passed_its_check_or_has_failed(bench):
    cluster = bench.agent.build_snapshot("")
    cluster = replace(cluster, addresses=(replace(cluster.addresses[0], holder="pi2"),))

    def silent(*states):
        reports, pauses = [ServiceNodeView("pi2", state) for state in states], []

        def snapshot():
            report = reports.pop(0) if len(reports) > 1 else reports[0]
            return replace(cluster, services=(replace(cluster.services[0], nodes=(report,)),))

        agents = agents_of(SimpleNamespace(snapshot=snapshot), pauses.append, lambda: sum(pauses))
        return agents.wait_until_healthy("pi2", ["home"], address="web"), len(reports)

    assert silent(ServiceState.STOPPED, *[ServiceState.STARTING] * 500, ServiceState.RUNNING) == ({}, 1)
    assert silent(ServiceState.FAILED) == ({"home": "failed on pi2"}, 1)
