"""Each check changes its verdict exactly at its documented limit."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.vitals import Rating
from picluster.monitoring.doctor.signs import SecurityUpdates
from tests.monitoring.doctor.faults import KEEPING, WARNING, facts, findings, signs, snapshot
from tests.monitoring.doctor.scene import HEALTHY, NOW_S, spoiled


def loss(percent):
    """Of what is sent to pi2."""

    def spoil(one):
        return snapshot(nodes=tuple(replace(node, loss_to_percent=percent) for node in one.snapshot.nodes))(one)

    return spoiled("pi2", spoil)


def copied(**changes):
    return replace(HEALTHY, keeping=replace(KEEPING, **changes))


@pytest.mark.parametrize(
    ("check", "evidence", "verdict"),
    [
        ("clock", facts(clock_s=NOW_S - 60, synchronised=False), Rating.GOOD),
        ("clock", facts(clock_s=NOW_S - 61, synchronised=False), WARNING),
        ("clock", facts(clock_s=NOW_S + 61, synchronised=False), WARNING),
        ("security updates", signs(security_updates=SecurityUpdates(0, 7 * 86_400)), Rating.GOOD),
        ("security updates", signs(security_updates=SecurityUpdates(0, 7 * 86_400 + 1)), WARNING),
        ("NetworkManager", signs(network_manager="[device]\nkeep-configuration=yes\nmanaged=no\n"), Rating.GOOD),
        ("losses", loss(4), Rating.GOOD),
        ("losses", loss(5), WARNING),
        ("NetworkManager", signs(network_manager="[device]\ncarrier-wait-timeout=5000\n"), Rating.GOOD),
        ("NetworkManager", signs(network_manager="[device]\ncarrier-wait-timeout=4999\n"), WARNING),
        ("secrets copied", copied(changed_s=NOW_S, copied_s=NOW_S), Rating.GOOD),
        ("secrets copied", copied(changed_s=NOW_S, copied_s=NOW_S - 1), WARNING),
        ("secrets copied", copied(changed_s=NOW_S - 7 * 86_400 + 1, copied_s=None), Rating.GOOD),
        ("secrets copied", copied(changed_s=NOW_S - 7 * 86_400, copied_s=None), WARNING),
    ],
)
def test_a_limit_is_where_it_is_said_to_be(check, evidence, verdict):
    verdicts = [one.verdict for one in findings(evidence, check) if one.about in {"", "pi2"}]
    assert verdicts == [verdict]
