"""Two nodes whose tie the gateway breaks: never do both answer, and one that is left alone takes the address."""

import pytest

from picluster.failover.ballot import Ballot
from picluster.failover.candidacy import Candidacy
from picluster.failover.member import Member
from picluster.lab.simulation.safety_checker import Breach
from picluster.lab.simulation.world import World

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("first", range(0, 40, 10))
@pytest.mark.scenario
def test_nothing_goes_wrong(first):
    for seed in range(first, first + 10):
        assert not World(seed, gateway=True).run().violations, seed


class HastyBallot(Ballot):
    def record_connectivity(self, number):
        """Whether this node has a cable is all the same."""


class HastyCandidacy(Candidacy):
    ballot_kind = HastyBallot


class TrustsTheGatewayAtOnce(Member):
    """A node whose cable is back takes the other one for dead, though it was deaf itself."""

    candidacy_kind = HastyCandidacy


@pytest.mark.scenario
def test_a_node_that_trusts_the_gateway_at_once_is_found_out():
    sins = {
        violation.sin
        for seed in range(60)
        for violation in World(seed, gateway=True, member_kind=TrustsTheGatewayAtOnce).run().violations
    }
    assert Breach.TWO_HOLDERS in sins


def test_the_gateway_is_asked_as_soon_as_the_silence_is_long_enough():
    """With a long lease, the survivor's questions are far apart by then."""
    assert not World(770_025, gateway=True, services=True).run().violations
