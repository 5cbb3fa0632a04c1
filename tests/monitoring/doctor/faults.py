"""Evidence of the healthy cluster with one thing changed, for the tests of the checks."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from picluster.core.model.containers import Container, Layer, Volume
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import NodeState, ServiceView
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import run_checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding
from picluster.monitoring.doctor.signs import ArpReply
from picluster.services.evidence import NodeLayers
from picluster.services.layers.remote.layer_usage import DirectoryUsage
from tests.monitoring.doctor.scene import (
    HEALTHY,
    INVENTORY,
    spoiled,
)

BAD, WARNING, UNKNOWN = Rating.BAD, Rating.WARNING, Rating.UNKNOWN


def findings(evidence: Evidence, check: str) -> tuple[Finding, ...]:
    return next((one.findings for one in run_checks(evidence) if one.check.name == check), ())


def facts(**changes: Any) -> Evidence:
    return spoiled("pi2", lambda one: replace(one, facts=replace(one.facts, **changes)))


def signs(**changes: Any) -> Evidence:
    return spoiled("pi2", lambda one: replace(one, signs=replace(one.signs, **changes)))


def vitals(**changes: Any) -> Evidence:
    return spoiled("pi2", lambda one: replace(one, vitals=replace(one.vitals, **changes)))


def snapshot(**changes: Any) -> Callable[[ExaminedNode], ExaminedNode]:
    def spoil(one: ExaminedNode) -> ExaminedNode:
        assert one.snapshot is not None
        return replace(one, snapshot=replace(one.snapshot, **changes))

    return spoil


def deaf(one: ExaminedNode) -> ExaminedNode:
    """Its agent hears nobody."""
    assert one.snapshot is not None
    nodes = [node if node.name == one.node else replace(node, state=NodeState.SILENT) for node in one.snapshot.nodes]
    return snapshot(nodes=tuple(nodes))(one)


def agent_of(**changes: Any) -> Evidence:
    def spoil(one: ExaminedNode) -> ExaminedNode:
        assert one.facts.agent is not None
        return replace(one, facts=replace(one.facts, agent=replace(one.facts.agent, **changes)))

    return spoiled("pi2", spoil)


def heard(*speakers: ArpReply) -> Evidence:
    """All nodes and the floating address were asked for by pi2, and these answered."""
    asked = HEALTHY.patients[1].signs.answers
    assert asked is not None
    return signs(answers=(replace(asked[0], heard=speakers),))


assert HEALTHY.network is not None
assert HEALTHY.keeping is not None
NETWORK = HEALTHY.network
KEEPING = HEALTHY.keeping
NO_AGENT = replace(HEALTHY.patients[1], snapshot=None, sensed=False, facts=replace(HEALTHY.patients[1].facts, agent=None))
FREE = replace(HEALTHY.patients[0].snapshot.addresses[0], holder=None)  # type: ignore[union-attr]


def serving(service: ServiceView) -> Evidence:
    """By the word of all agents."""
    return replace(HEALTHY, patients=[snapshot(services=(service,))(one) for one in HEALTHY.patients])


def with_layer(size_bytes: int) -> Evidence:
    container = Container("news", layer=Layer("news", "/srv/news/_layers/news", "digest"))
    volume = Volume("news", "/srv/news", ("pi1", "pi2"))
    service = Service("news", "news.service", RunMode.ONCE, "web", container=container, volumes=(volume,))
    usage = NodeLayers({"news": [DirectoryUsage("/cache", size_bytes, 0, 0)]})
    evidence = spoiled("pi2", lambda one: replace(one, gathered=(usage,)))
    return replace(evidence, inventory=replace(INVENTORY, services=(service,)))


def maintained(for_s: int) -> Evidence:
    def spoil(one: ExaminedNode) -> ExaminedNode:
        assert one.snapshot is not None
        return snapshot(nodes=tuple(replace(node, maintenance_s=for_s) for node in one.snapshot.nodes))(one)

    return replace(HEALTHY, patients=[spoil(one) for one in HEALTHY.patients])
