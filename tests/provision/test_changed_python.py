"""After an upgrade of Debian in place, `doctor` and the plan name the new Python, and do not blame the card."""

from dataclasses import replace

import pytest

from picluster.provision.facts import Facts
from picluster.services.card.install import DamagedCard
from picluster.services.card.places import LIBRARIES
from picluster.services.card.remote.repair import DiscardDamage
from tests.monitoring.doctor.faults import facts, findings

UPGRADED = Facts(python="3.13.5", software_python="3.11")
CAUSE = "Python has changed from 3.11 to 3.13"


@pytest.mark.parametrize(
    ("python", "built_for", "cause"), [("3.13.5", "3.11", CAUSE), ("3.11.9", "3.11", ""), ("3.13.5", "", "")]
)
def test_only_another_minor_version_counts(python, built_for, cause):
    assert Facts(python=python, software_python=built_for).python_change == cause


@pytest.mark.parametrize("reported", [(), (LIBRARIES,)], ids=["before the card's check", "after it"])
def test_the_same_run_clears_the_report_of_the_old_software(reported):
    [change] = DamagedCard("services").plan_changes(replace(UPGRADED, damaged=frozenset(reported)))
    assert (change.steps, change.meaning) == ((DiscardDamage(()),), "")
    assert CAUSE in change.reason


def test_other_damage_is_still_named():
    [change] = DamagedCard("services").plan_changes(replace(UPGRADED, damaged=frozenset({LIBRARIES, "/etc/picluster/x"})))
    assert change.reason.endswith(": /etc/picluster/x")


def test_doctor_leads_to_up():
    [finding] = [
        finding
        for finding in findings(facts(agent=None, python="3.13.5", software_python="3.11"), "agent")
        if CAUSE in finding.seen
    ]
    assert finding.command.startswith("picluster up")
