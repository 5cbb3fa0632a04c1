"""The boundaries of a measured outage, and of its verdict by the formula in docs/reference/failover-rules.md."""

import pytest

from picluster.core.model.probe import Probe
from picluster.core.model.timing import Timing
from picluster.power.drill.outage import Outage, find_longest_outage, judge_outage

MS = 10**6


@pytest.mark.parametrize(
    ("answered_ms", "lost_ms", "since_ms", "expected"),
    [
        ((0, 50), (), 0, None),
        ((0, 14), (5,), 0, None),
        ((0, 15, 99), (5,), 0, (10, 1, 10)),
        ((0, 15), (5,), 15, None),
        ((0, 50, 65), (55, 60, 66), 0, (10, 2, 5)),
        ((0, 15, 40), (5, 20, 30), 0, (20, 2, 10)),
        ((0,), (5, 20), 99, (None, 2, 15)),
        ((), (0, 50), 0, None),
    ],
)
def test_length_lost_requests_and_longest_pause(answered_ms, lost_ms, since_ms, expected):
    probes = [Probe(at_ms * MS, None if at_ms in lost_ms else at_ms * MS) for at_ms in sorted((*answered_ms, *lost_ms))]
    outage = find_longest_outage(probes, since_ms * MS)
    assert (outage and (outage.length_ms, outage.unanswered, outage.pause_ns / MS)) == expected


@pytest.mark.parametrize(
    ("length_ms", "interval_ms", "pause_ms", "word"),
    [
        (105, 2, 2, "met"),
        (106, 2, 20, "not met"),
        (106, 2, 21, "unclear"),
        (82, 2, 21, "met"),
        (83, 2, 21, "unclear"),
        (100, 15, 30, "met"),
        (100, 15, 31, "unclear"),
    ],
)
def test_a_lease_of_100_ms_allows_103_ms_and_one_interval(length_ms, interval_ms, pause_ms, word):
    verdict = judge_outage(Outage(0, 0, length_ms * MS, 1, pause_ms * MS), Timing(lease_ms=100), 0.2, interval_ms, None)
    assert (verdict.word, verdict.longest_ms) == (word, 103)
