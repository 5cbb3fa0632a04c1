"""When things are said again, and what is remembered of the holder before."""

import pytest

from picluster.core.model.messages import Cause, Release
from picluster.failover.ballot import NEVER_NS, Ballot
from picluster.failover.lease import Announcements
from picluster.failover.leaving import ReleaseRepeats
from picluster.failover.previous_holder import PreviousHolder
from picluster.failover.voter import Holder

MS = 1_000_000
LEASE_NS = 160 * MS


def test_neighbours_are_told_often_at_first_and_then_once_a_minute():
    one, taken_ns, told_ms = Announcements(), 7 * MS, []
    assert one.due_ns == NEVER_NS
    one.begin(taken_ns)
    for _ in range(7):
        told_ms.append((one.due_ns - taken_ns) // MS)
        one.record_sent(one.due_ns)
    assert told_ms == [0, 50, 200, 1_000, 3_000, 63_000, 123_000]


def test_a_release_is_said_twice_more():
    one, release = ReleaseRepeats(), Release("web", 5)
    one.begin(0, 10, release)
    assert (one.due_ns, one.take_due(9)) == (10, [])
    assert (one.take_due(10), one.due_ns) == ([release], 20)
    assert (one.take_due(25), one.due_ns) == ([release], NEVER_NS)
    one.begin(0, 10, release)
    one.end()
    assert one.due_ns == NEVER_NS


@pytest.mark.parametrize(("after_ns", "known"), [(LEASE_NS - 1, ("pi1", 40 * MS)), (LEASE_NS, ("pi2", 200 * MS))])
def test_who_gives_up_within_a_lease_has_never_held_the_address(after_ns, known):
    last = PreviousHolder(0)
    last.record_claim(Holder("pi1", 1), 40 * MS)
    last.record_claim(Holder("pi2", 2), 200 * MS)
    last.record_withdrawal("pi2", 200 * MS + after_ns, LEASE_NS)
    assert (last.name, last.heard_ns) == known


def test_whose_silence_made_an_address_vacant_is_known_for_a_while():
    last = PreviousHolder(0)
    assert last.find_silent_holder(0, 10) == ""
    last.record_claim(Holder("pi1", 1), 40)
    assert last.find_silent_holder(1_000, 10) == "pi1", "it is as good as gone"
    last.mark_vacant(50, Cause.SILENCE)
    assert (last.find_silent_holder(59, 10), last.find_silent_holder(60, 10)) == ("pi1", "")
    last.mark_vacant(50, Cause.STOPPED)
    assert last.find_silent_holder(51, 10) == ""


def test_a_lease_lasts_as_long_as_a_majority_stands_by_it():
    ballot, voters = Ballot(), ("pi1", "pi2", "pi3")
    ballot.record_grant("pi1", 30)
    assert ballot.majority_until_ns(voters, 2) == 0
    ballot.record_grant("pi2", 20)
    ballot.record_grant("pi4", 90)
    assert ballot.majority_until_ns(voters, 2) == 20
    ballot.record_grant("pi3", 25)
    ballot.record_grant("pi3", 10)
    assert ballot.majority_until_ns(voters, 2) == 25
    assert (ballot.list_granting_voters(voters, 25), ballot.list_lagging_voters(voters, 25)) == (["pi1"], ["pi2"])
    ballot.void_claims()
    assert ballot.majority_until_ns(voters, 2) == 0
