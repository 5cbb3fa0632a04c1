"""The previous holder, outage and cause that are reported for a takeover."""

import pytest

from picluster.core.model.messages import Cause
from picluster.failover.previous_holder import PreviousHolder
from picluster.failover.voter import Holder
from tests.failover.stage import MS, Stage

LEASE_NS = 150


def after_pi3_gave_up(at_ns, released=None):
    last = PreviousHolder(0)
    last.record_claim(Holder("pi1", 1), 10)
    if released:
        last.mark_vacant(20, released)
    last.record_claim(Holder("pi3", 1), 200)
    last.mark_vacant(at_ns, Cause.EXPIRED)
    last.record_withdrawal("pi3", at_ns, LEASE_NS)
    return last.name, last.last_hold.cause


@pytest.mark.parametrize("released", [None, Cause.STANDBY])
def test_a_claim_that_came_to_nothing_does_not_change_it(released):
    assert after_pi3_gave_up(210, released) == ("pi1", released or Cause.SILENCE)


def test_a_node_that_has_held_the_address_lost_its_majority():
    assert after_pi3_gave_up(200 + LEASE_NS) == ("pi3", Cause.EXPIRED)


@pytest.mark.parametrize("claimants", [["pi2"], ["pi2", "pi2", "pi2"], ["pi2", "pi4"], ["pi1"]])
def test_claims_whose_withdrawal_is_lost_do_not_restart_the_outage(claimants):
    last = PreviousHolder(0)
    last.record_claim(Holder("pi1", 1), 10)
    for number, node in enumerate(claimants, 1):
        last.mark_vacant(last.claimed_ns, Cause.SILENCE)
        last.record_claim(Holder(node, 1), number * 3 * LEASE_NS)
    last.confirm_holder("pi5")
    assert last.last_hold == ("pi1", 10, Cause.SILENCE)
    last.confirm_holder(claimants[-1])
    assert last.last_hold[:2] == (claimants[-1], len(claimants) * 3 * LEASE_NS)


def play(stage, script):
    for line in script.split(";"):
        stage.play(line)
    return {name: held for name, actor in stage.actors.items() for held in actor.member.report_leases(stage.now_ns)}


@pytest.mark.parametrize("fault", ["lose grant; run 108; kill pi2; keep", "run 1"])
def test_the_outage_counts_from_the_last_node_that_answered(fault):
    stage = Stage()
    nodes = "pi1 pi2 pi3 pi4 pi5 pi6 pi7"
    [first] = play(stage, f"nodes {nodes}; addresses web; start {nodes}; run 500")
    for faults in (fault, "run 1"):
        died_ns = stage.now_ns
        [(holder, held)] = play(stage, f"kill {first}; {faults}; run 600").items()
        real_outage_ns = stage.now_ns - held.held_for_us * 1_000 - died_ns
        assert (held.previous, held.cause) == (first, Cause.SILENCE)
        assert real_outage_ns - 2 * MS <= held.outage_us * 1_000 <= real_outage_ns + 50 * MS
        first = holder
