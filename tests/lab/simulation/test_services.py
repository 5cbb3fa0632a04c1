"""A service that may not run twice never does, and each rule that this rests on is missed when it is broken."""

import pytest

from picluster.failover.candidacy import Candidacy
from picluster.failover.fencing import Fencing
from picluster.failover.leaving import Leaving
from picluster.failover.member import Member
from picluster.lab.simulation.safety_checker import Breach
from picluster.lab.simulation.world import World
from picluster.services.rules.lifecycle import ServiceLifecycle

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(12))
@pytest.mark.scenario
def test_nothing_goes_wrong(seed):
    outcome = World(seed, services=True).run()
    assert not outcome.violations


class HastyLeaving(Leaving):
    def hand_over(self, now_ns, cause, successor):
        self.has_exclusive_service = False
        super().hand_over(now_ns, cause, successor)


class HastyCandidacy(Candidacy):
    leaving_kind = HastyLeaving


class HandsOverFirst(Member):
    """An address goes while its services are still ending."""

    candidacy_kind = HastyCandidacy


class ForgetfulLeaving(Leaving):
    def reconfigure(self, floating):
        self.floating = floating


class ForgetfulCandidacy(Candidacy):
    leaving_kind = ForgetfulLeaving


class DoesNotNoteWhatComes(Member):
    """A service that comes to a held address is not stopped before that goes."""

    candidacy_kind = ForgetfulCandidacy


class TalkativeLeaving(Leaving):
    def silence_then_release(self, now_ns, cause, successor, answer=None):
        self.has_exclusive_service = False
        super().silence_then_release(now_ns, cause, successor, answer)


class TalkativeCandidacy(Candidacy):
    leaving_kind = TalkativeLeaving


class ReleasesWhatIsOccupied(Member):
    """A holder that lets go in a hurry says that the address is free, though its services may still run."""

    candidacy_kind = TalkativeCandidacy


class HastyFencing(Fencing):
    def _report_silent_holder(self, now_ns, holder):
        super()._report_silent_holder(now_ns, holder)
        self.handle_power_off(now_ns, holder.node, silent=True)


class DoesNotWaitForTheOutlet(Member):
    """A silent holder counts as dead as soon as somebody wants it switched off."""

    fencing_kind = HastyFencing


def seeds_needed(most, sin=Breach.TWO_COPIES, **arguments):
    """How many worlds it takes until that is seen; `most` and one more if it is not."""
    for seed in range(most):
        if any(violation.sin is sin for violation in World(seed, services=True, **arguments).run().violations):
            return seed + 1
    return most + 1


@pytest.mark.parametrize(
    ("member_kind", "only"),
    [
        pytest.param(HandsOverFirst, {"move", "standby"}, id="the address goes before its services have ended"),
        pytest.param(ReleasesWhatIsOccupied, {"kernel refuses", "pause"}, id="released in a hurry"),
    ],
)
def test_a_broken_rule_is_found_out(member_kind, only):
    assert seeds_needed(20, member_kind=member_kind, only=only) <= 20


PLANNED = frozenset({"voters", "move", "standby"})


@pytest.mark.parametrize("seed", [29, 31])
def test_a_successor_that_is_named_while_requests_end_gets_the_last_copy_too(seed):
    assert World(seed, services=True, only=PLANNED).run().violations == ()


def test_a_service_that_came_later_is_found_out_as_well():
    """Few worlds have such a moment; this one does."""
    found = [
        World(44, services=True, member_kind=kind, only=PLANNED).run().violations for kind in (Member, DoesNotNoteWhatComes)
    ]
    assert [{one.sin for one in violations} for violations in found] == [set(), {Breach.TWO_COPIES}]


def test_a_node_that_counts_as_dead_before_its_outlet_is_off_is_found_out():
    only = {"partition", "pause"}
    assert seeds_needed(20, Breach.UNBACKED, member_kind=DoesNotWaitForTheOutlet, only=only) <= 20


class KillsTooLate(ServiceLifecycle):
    """What still runs is ended after the lease, and not before."""

    kill_ns, reset_ns = -500_000_000, -1_500_000_000


def test_an_executor_that_kills_too_late_is_found_out():
    assert seeds_needed(20, executor_rules=KillsTooLate, only={"partition", "pause"}) <= 20


class TrustingLeaving(Leaving):
    def _request_final_copy(self, now_ns, handover):
        self._finish_moving_services(now_ns, handover)


class TrustingCandidacy(Candidacy):
    leaving_kind = TrustingLeaving


class DoesNotConfirmTheLastCopy(Member):
    """An address goes as soon as its services have stopped."""

    candidacy_kind = TrustingCandidacy


def test_a_move_without_its_last_copy_is_noticed():
    assert seeds_needed(20, Breach.DATA_LOST, member_kind=DoesNotConfirmTheLastCopy, only=frozenset({"move"})) <= 20
