"""The checks of services and of maintenance."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.vitals import Rating
from tests.monitoring.doctor.faults import (
    findings,
    maintained,
    serving,
)
from tests.monitoring.doctor.scene import (
    HEALTHY,
    HOME,
)


def test_a_service_that_was_stopped_by_hand_is_no_fault() -> None:
    evidence = serving(replace(HOME, stopped=True, nodes=HOME.nodes[1:]))
    [finding] = findings(evidence, "running")
    assert (finding.verdict, finding.command) == (Rating.GOOD, "picluster services start home -i home.toml")
    assert findings(evidence, "second node") == ()


def test_who_would_take_a_service_over_is_told() -> None:
    assert [one.seen for one in findings(HEALTHY, "second node")] == ["home: pi2 takes over"]


def test_on_a_node_a_fix_names_no_inventory():
    [finding] = findings(replace(maintained(3 * 86_400), place=""), "maintenance")
    assert finding.command == "picluster maintenance off"
