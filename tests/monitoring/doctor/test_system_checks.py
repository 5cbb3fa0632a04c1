"""The checks of one node's board and system settings."""

from __future__ import annotations

from dataclasses import replace

import pytest

from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import run_checks
from picluster.monitoring.doctor.evidence import (
    Evidence,
)
from tests.monitoring.doctor.faults import (
    BAD,
    NO_AGENT,
    UNKNOWN,
    WARNING,
    findings,
    signs,
    snapshot,
    vitals,
)
from tests.monitoring.doctor.scene import (
    HOME,
    spoiled,
)


@pytest.mark.parametrize("model", ["Raspberry Pi 500 Rev 1.0", "Raspberry Pi Compute Module 5 Rev 1.0"])
def test_some_boards_stay_off_unless_they_are_told_otherwise(model):
    """The default of POWER_OFF_ON_HALT depends on the board."""

    def finding(settings):
        one = spoiled("pi2", lambda one: replace(one, facts=replace(one.facts, model=model))).patients[1]
        return findings(Evidence([replace(one, signs=replace(one.signs, bootloader=settings))]), "boot on power")[0]

    assert finding("[all]\nWAIT_FOR_POWER_BUTTON=1\n").verdict is BAD
    assert finding("[all]\nWAIT_FOR_POWER_BUTTON=1\nPOWER_OFF_ON_HALT=0\n").verdict is Rating.GOOD
    assert finding("[all]\nBOOT_UART=0\n").verdict is Rating.GOOD


@pytest.mark.parametrize(("check", "amount"), [("load", "98 % CPU"), ("memory", "812 MB")])
def test_the_finding_of_a_busy_board_names_the_app(check, amount):
    home = replace(HOME, nodes=(replace(HOME.nodes[0], cpu_percent=98.0, memory_mb=812),))

    def make_busy(one):
        return replace(snapshot(services=(home,))(one), vitals=replace(one.vitals, load_percent=250, memory_percent=92))

    [finding] = (one for one in findings(spoiled("pi1", make_busy), check) if one.verdict is WARNING)
    assert finding.seen.endswith(f"; home uses {amount}")
    assert "move it to another Pi" in finding.fix


def test_a_pi_5_does_not_stay_off_unless_it_is_told_to():
    assert findings(signs(bootloader="[all]\nWAIT_FOR_POWER_BUTTON=1\n"), "boot on power")[0].verdict is Rating.GOOD


def test_one_pi_alone_without_anything_is_judged_by_what_it_is() -> None:
    alone = Evidence([replace(NO_AGENT, asked_s=None)])
    told = {one.check.name for one in run_checks(alone)}
    assert {"agent", "sensors", "watchdog", "boot on power"} <= told
    assert not {"epoch", "held", "common fate", "secrets copied", "mDNS", "clock"} & told


def test_a_reading_belongs_to_one_check_and_a_missing_one_to_none():
    hot = run_checks(vitals(temperature_c=86.0))
    assert [one.check.name for one in hot if one.findings_with(BAD, WARNING, UNKNOWN)] == ["heat"]
    assert [one.about for one in findings(vitals(memory_percent=None), "memory")] == ["pi1", "pi3"]
