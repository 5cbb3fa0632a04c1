"""What an observer tells of services, from one picture to the next."""

from dataclasses import replace

from picluster.agent.observation.snapshot_diff import SnapshotDiff
from picluster.core.model.events import Severity
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ServiceNodeView
from tests.dashboard.example import SCENES

SCENE = SCENES["services"]


def picture(stopped=False, **states):
    nodes = tuple(ServiceNodeView(node, state, note="no answer") for node, state in states.items())
    return replace(SCENE, services=(replace(SCENE.services[0], nodes=nodes, stopped=stopped),))


def news(*pictures, arriving=False):
    narrator = SnapshotDiff()
    return [(one.severity, one.text) for seen in pictures for one in narrator.compare(seen, arriving=arriving)]


RUNS, IDLE = picture(pi1=ServiceState.RUNNING), picture(pi1=ServiceState.STOPPED, pi2=ServiceState.RUNNING)


def test_a_service_begins_elsewhere():
    assert news(RUNS, RUNS, IDLE, IDLE) == [(Severity.INFO, "home runs on pi2")]
    assert news(RUNS, IDLE, arriving=True) == []


def test_a_service_is_unhealthy_or_was_stopped():
    unhealthy = picture(pi1=ServiceState.UNHEALTHY)
    assert news(RUNS, unhealthy, unhealthy) == [(Severity.BAD, "home unhealthy on pi1: no answer")]
    stopped = picture(stopped=True, pi1=ServiceState.STOPPED)
    assert news(RUNS, stopped, stopped) == [(Severity.INFO, "home was stopped by hand")]
