from itertools import pairwise

import pytest

from picluster.core.stagger import compute_staggered_pause_s


def test_turns_keep_their_period_however_long_the_work_takes():
    turns_s = [1_000 + compute_staggered_pause_s("wiki", 2.0, 1_000)]
    for work_s in (0.01, 1.9, 2.5):
        turns_s.append(turns_s[-1] + work_s + compute_staggered_pause_s("wiki", 2.0, turns_s[-1] + work_s))
    assert [later - earlier for earlier, later in pairwise(turns_s)] == pytest.approx([2, 2, 4])


def test_thirty_similar_names_seldom_wake_together():
    pauses_s = sorted(compute_staggered_pause_s(f"app{number}", 1.0, 1_000) for number in range(30))
    assert 0 < pauses_s[0] < pauses_s[-1] <= 1
    assert sum(later - earlier < 0.002 for earlier, later in pairwise(pauses_s)) <= 5
