"""Whose copy is current. `tests/volumes/daemon/test_simulation.py` has a seeded search for a walk that ends badly."""

import pytest

from picluster.errors import VolumeWaitsError
from picluster.volumes.rules.record import Record, Writer, newest, read_record

VOTERS = ("pi1", "pi2", "pi3")
NODES = ("pi1", "pi2")
BLANK = Record()


def test_a_new_volume_begins_on_its_first_node_once_all_voters_answer():
    assert newest(dict.fromkeys(VOTERS, BLANK), VOTERS, NODES).current == ("pi1",)
    with pytest.raises(VolumeWaitsError, match="all voters, since this volume is new; silent: pi3"):
        newest({"pi1": BLANK, "pi2": BLANK}, VOTERS, NODES)


def test_the_newest_record_of_a_majority_counts():
    old, new = Record(3, 1, "pi1", NODES), Record(3, 2, "pi1", ("pi1",))
    assert newest({"pi2": old, "pi3": new}, VOTERS, NODES) == new
    with pytest.raises(VolumeWaitsError, match="a majority of the voters; silent: pi1, pi3"):
        newest({"pi2": old}, VOTERS, NODES)


def test_a_voter_with_a_new_disk_proves_nothing():
    """pi2 was off when it was struck out; what pi3 knew is gone with its card."""
    with pytest.raises(VolumeWaitsError, match="silent: pi1"):
        newest({"pi2": Record(3, 1, "pi1", NODES), "pi3": BLANK}, VOTERS, NODES)
    assert (
        newest({"pi1": Record(3, 2, "pi1", ("pi1",)), "pi2": Record(3, 1, "pi1", NODES), "pi3": BLANK}, VOTERS, NODES).count
        == 2
    )


def test_a_holder_writes_a_second_record_at_once_and_then_only_changes():
    """The first one may tie with that of a start that has failed."""
    writer = Writer("pi1", 4, NODES)
    for count in (1, 2):
        writer.confirmed(record := writer.next(NODES))
        assert record.count == count
    assert writer.next(NODES) is None


@pytest.mark.parametrize(
    ("met", "is_overtaken"),
    [
        (Record(5, 1, "pi2", NODES), True),
        (Record(5, 2, "pi2", ("pi2",)), False),
        (Record(9, 1, "pi2", ("pi2",), "3f9a", "8-70"), False),
        (Record(5, 1, "pi2", ("pi2",), "other"), False),
    ],
)
def test_a_holder_overtakes_only_a_turn_in_which_the_volume_was_not_used(met, is_overtaken):
    writer = Writer("pi1", 4, NODES, "3f9a")
    first = writer.next(NODES)
    assert writer.overtake({"pi3": met}) is None, "it is no holder yet"
    writer.confirmed(first)
    writer.overtake({"pi3": met})
    assert (writer.next(("pi1",)) > met) is is_overtaken


def test_voters_of_0_3_0_can_keep_identity_and_floor():
    record = Record(3, 2, "pi1", NODES, "3f9a", "3-17")
    assert record.plain() == [3, 2, "pi1 3f9a 3-17", ["pi1", "pi2"]]
    assert read_record(record.plain()) == record
    assert read_record([3, 2, "pi1", ["pi1"]]) == Record(3, 2, "pi1", ("pi1",))
