"""Whose copy is current. `tests/volumes/daemon/test_simulation.py` has a seeded search for a walk that ends badly."""

import pytest

from picluster.errors import VolumeWaitsError
from picluster.volumes.rules.record import (
    Record,
    RecordWriter,
    choose_newest_record,
    epoch_of,
    first_turn,
    is_settled,
    read_record,
)
from tests.support.tables import cases

VOTERS = ("pi1", "pi2", "pi3")
NODES = ("pi1", "pi2")
BLANK = Record()


def test_a_new_volume_begins_on_its_first_node_once_all_voters_answer():
    assert choose_newest_record(dict.fromkeys(VOTERS, BLANK), VOTERS, NODES).current == ("pi1",)
    with pytest.raises(VolumeWaitsError, match="all voters because this volume is new; silent: pi3"):
        choose_newest_record({"pi1": BLANK, "pi2": BLANK}, VOTERS, NODES)


def test_the_newest_record_of_a_majority_counts():
    old, new = Record(3, 1, "pi1", NODES), Record(3, 2, "pi1", ("pi1",))
    assert choose_newest_record({"pi2": old, "pi3": new}, VOTERS, NODES) == new
    with pytest.raises(VolumeWaitsError, match="a majority of the voters; silent: pi1, pi3"):
        choose_newest_record({"pi2": old}, VOTERS, NODES)


def test_a_voter_with_a_new_disk_proves_nothing():
    """pi2 was off when it was struck out; what pi3 knew is gone with its card."""
    with pytest.raises(VolumeWaitsError, match="silent: pi1"):
        choose_newest_record({"pi2": Record(3, 1, "pi1", NODES), "pi3": BLANK}, VOTERS, NODES)
    assert (
        choose_newest_record(
            {"pi1": Record(3, 2, "pi1", ("pi1",)), "pi2": Record(3, 1, "pi1", NODES), "pi3": BLANK}, VOTERS, NODES
        ).count
        == 2
    )


def test_a_holder_writes_a_second_record_at_once_and_then_only_changes():
    """The first one may tie with that of a start that has failed."""
    writer = RecordWriter("pi1", 4, NODES)
    for count in (1, 2):
        writer.mark_confirmed(record := writer.prepare_record(NODES))
        assert record.count == count
    assert writer.prepare_record(NODES) is None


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
    writer = RecordWriter("pi1", 4, NODES, "3f9a")
    first = writer.prepare_record(NODES)
    assert writer.overtake({"pi3": met}) is None, "it is no holder yet"
    writer.mark_confirmed(first)
    writer.overtake({"pi3": met})
    assert (writer.prepare_record(("pi1",)) > met) is is_overtaken


def test_identity_and_floor_are_stored_with_the_writer():
    record = Record(3, 2, "pi1", NODES, "3f9a", "3-17")
    assert record.plain() == [3, 2, "pi1 3f9a 3-17", ["pi1", "pi2"]]
    assert read_record(record.plain()) == record
    assert read_record([3, 2, "pi1", ["pi1"]]) == Record(3, 2, "pi1", ("pi1",))


@pytest.mark.parametrize("values", [["3", 2, "pi1", []], [3, 2.0, "pi1", []], [3, 2, None, []], [3, 2, "pi1", "pi1"]])
def test_values_of_other_types_are_no_record(values):
    with pytest.raises(TypeError, match="is not a record"):
        read_record(values)


def test_a_node_without_a_vote_does_not_count():
    old, new = Record(3, 2, "pi1", NODES), Record(4, 2, "pi4", ("pi4",))
    assert choose_newest_record({"pi1": old, "pi2": old, "pi4": new}, VOTERS, NODES) == old


@cases(
    "turns, voters, settled",
    {
        "two of three": ((4, 4, 3), 3, True),
        "one of three": ((4, 3, 3), 3, False),
        "two of three, and one is silent": ((4, 4), 3, True),
        "the only one that answers": ((4,), 3, False),
        "a later turn counts": ((4, 5, 0), 3, True),
        "half is no majority": ((4, 4, 3, 3), 4, False),
        "a single voter": ((4,), 1, True),
    },
)
def test_turn_5_begins_only_when_a_majority_has_turn_4(turns, voters, settled):
    names = (*VOTERS, "pi4")[:voters]
    assert is_settled(4, dict(zip(names, map(Record, turns), strict=False)), names) is settled


@cases(
    "record, had_data",
    {
        "never opened": (BLANK, False),
        "the first start has failed": (Record(1, 1, "pi1", ("pi1",), "3f9a"), False),
        "the second one too": (Record(2, 1, "pi1", ("pi1",), "3f9a"), False),
        "it was opened": (Record(1, 2, "pi1", ("pi1",), "3f9a"), True),
        "it was copied": (Record(2, 1, "pi1", NODES, "3f9a"), True),
        "it has a snapshot": (Record(2, 1, "pi1", ("pi1",), "3f9a", "1-1"), True),
        "the first start of 0.3.0": (Record(1, 1, "pi1", ("pi1",)), False),
        "a later start of 0.3.0": (Record(2, 1, "pi1", ("pi1",)), True),
    },
)
def test_whether_an_empty_start_would_lose_data(record, had_data):
    assert record.had_data is had_data


def test_only_a_recovery_begins_a_new_range_of_turns():
    recovery = 1_800_000_000
    assert (first_turn(1), first_turn(50), epoch_of(999_999)) == (0, 0, 0)
    assert [epoch_of(first_turn(recovery) + turns) for turns in (1, 999_999)] == [recovery, recovery]


def holder():
    """A majority has its second record."""
    writer = RecordWriter("pi1", 4, NODES, "3f9a", "3-7")
    for _ in range(2):
        writer.mark_confirmed(writer.prepare_record(NODES))
    return writer


@cases(
    "current, floor, written",
    {
        "the same nodes in another order": (("pi2", "pi1"), "", None),
        "only a new floor": (NODES, "4-1", None),
        "a copy is struck out": (("pi1",), "", Record(4, 3, "pi1", ("pi1",), "3f9a", "3-7")),
        "a copy joins": (VOTERS, "4-1", Record(4, 3, "pi1", VOTERS, "3f9a", "4-1")),
    },
)
def test_what_a_holder_writes(current, floor, written):
    assert holder().prepare_record(current, floor) == written


def test_a_write_without_a_majority_is_taken_back_by_the_next():
    writer = holder()
    writer.prepare_record(("pi1",), "4-1")
    assert writer.prepare_record(NODES) == Record(4, 4, "pi1", NODES, "3f9a", "3-7")


def test_a_repeated_write_renews_the_floor():
    writer = holder()
    writer.repeat()
    writer.mark_confirmed(writer.prepare_record(NODES, "4-9"))
    assert (writer.floor, writer.prepare_record(NODES)) == ("4-9", None)


@cases(
    "answer, is_unknown, next_turn",
    {
        "the same record": (Record(4, 2, "pi1", NODES, "3f9a", "3-7"), False, None),
        "the one before": (Record(4, 1, "pi1", NODES, "3f9a", "3-7"), True, None),
        "a new disk": (BLANK, True, None),
        "a failed start with this data": (Record(6, 1, "pi2", NODES, "3f9a", "4-1"), True, (7, 2)),
        "a start with later data": (Record(6, 1, "pi2", NODES, "3f9a", "5-1"), False, None),
    },
)
def test_what_a_holder_makes_of_the_record_of_a_voter(answer, is_unknown, next_turn):
    writer = holder()
    assert writer.is_unknown_to({"pi3": answer}) is is_unknown
    assert writer.overtake({"pi3": answer}) == (answer if next_turn else None)
    written = writer.prepare_record(NODES)
    assert (written and (written.turn, written.count)) == next_turn
