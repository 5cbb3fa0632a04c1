"""What gives way to what. `tests/volumes/space/test_order_of_rank.py` shows the effect on real cards."""

import pytest

from picluster.volumes.rules.space_ranks import Concession, Rank, decide_concession, rank_copy

CONCESSIONS = {
    (Rank.HISTORY, Rank.CURRENT_COPY): Concession.IS_DELETED,
    (Rank.HISTORY, Rank.RUNNING_APP): Concession.IS_DELETED,
    (Rank.HISTORY, Rank.ONLY_COPY): Concession.IS_DELETED,
    (Rank.CURRENT_COPY, Rank.RUNNING_APP): Concession.STOPS_GROWING,
    (Rank.CURRENT_COPY, Rank.ONLY_COPY): Concession.STOPS_GROWING,
}


@pytest.mark.parametrize("held", Rank)
@pytest.mark.parametrize("wanted_for", Rank)
def test_only_history_is_deleted_and_only_copies_stop_growing(held, wanted_for):
    assert decide_concession(held, wanted_for) is CONCESSIONS.get((held, wanted_for), Concession.NONE)


@pytest.mark.parametrize(
    ("current", "has_own_writes", "rank"),
    [
        ("pi1", False, Rank.ONLY_COPY),
        ("pi1 pi2", False, Rank.ONLY_COPY),
        ("pi1 pi3", True, Rank.ONLY_COPY),
        ("pi1 pi3", False, Rank.HISTORY),
        ("pi1 pi2 pi3", False, Rank.CURRENT_COPY),
    ],
)
def test_a_copy_is_the_only_one_unless_two_other_nodes_have_all_its_data(current, has_own_writes, rank):
    assert rank_copy("pi2", current.split(), has_own_writes=has_own_writes) is rank
