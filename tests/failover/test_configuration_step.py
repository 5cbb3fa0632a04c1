"""Any two majorities share a voter: safety rule 3 of docs/project/protocol.md. Each letter is a voter, `+` the gateway."""

import pytest

from picluster.core.majority import is_majority
from picluster.core.model.inventory import Configuration
from picluster.errors import TransitionError
from picluster.failover.configuration_step import check_step, compute_recovery_epoch, supersedes


def configuration(voters, epoch=5):
    return Configuration(epoch, tuple(voters.rstrip("+")), (), tie_breaker="+" in voters)


@pytest.mark.parametrize(
    ("old", "new", "epoch"), [("abc", "cba", 5), ("abc", "abc", 6), ("abc", "abcd", 6), ("abc", "ab", 6), ("ab", "ab+", 6)]
)
def test_what_may_follow_epoch_5(old, new, epoch):
    check_step(configuration(old), configuration(new, epoch))


@pytest.mark.parametrize(
    ("old", "new", "epoch", "why"),
    [
        ("abc", "abc", 4, "does not directly follow"),
        ("abc", "abc", 7, "does not directly follow"),
        ("abc", "abcd", 5, "must increase"),
        ("ab", "ab+", 5, "must increase"),
        ("abc", "abcde", 6, "one at a time"),
        ("abc", "abd", 6, "one at a time"),
        ("ab+", "abc", 6, "one at a time"),
    ],
)
def test_what_may_not_follow_epoch_5(old, new, epoch, why):
    with pytest.raises(TransitionError, match=why):
        check_step(configuration(old), configuration(new, epoch))


@pytest.mark.parametrize(("leap", "is_recovery"), [(-100, False), (1, False), (99, False), (100, True)])
def test_a_leap_of_100_is_a_recovery(leap, is_recovery):
    assert supersedes(500 + leap, 500) is is_recovery


@pytest.mark.parametrize("epoch", [5, 2_000_000_000])
@pytest.mark.parametrize("now_s", [0, 1.9e9, 1e12])
def test_by_any_clock_a_recovery_fits_32_bits_and_supersedes_nodes_that_were_some_steps_ahead(epoch, now_s):
    assert epoch + 99 + 100 <= compute_recovery_epoch(epoch, now_s) < 2**32


def test_the_later_of_two_recoveries_counts():
    assert supersedes(compute_recovery_epoch(5, 1.9e9 + 100), compute_recovery_epoch(9, 1.9e9))


@pytest.mark.parametrize(
    ("voters", "nodes", "expected"),
    [("abc", "ab", True), ("abc", "ax", False), ("abcd", "ab", False), ("ab+", "ab", True)],
)
def test_whether_holder_and_successor_are_a_majority(voters, nodes, expected):
    assert is_majority(nodes, configuration(voters).electorate) is expected
