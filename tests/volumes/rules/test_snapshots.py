"""Names of snapshots, and which are needed."""

from picluster.volumes.rules.snapshots import (
    find_common_parent,
    list_obsolete_snapshots,
    next_snapshot_name,
    sort_snapshot_names,
    turn_of,
)

NAMES = ["9-2", "10-1", "9-10", "live", "9-1", "kept", "0-1"]


def test_they_are_ordered_by_number():
    assert sort_snapshot_names(NAMES) == ["9-1", "9-2", "9-10", "10-1"]
    assert turn_of("10-1") == 10
    assert next_snapshot_name(NAMES, 9) == "9-11"
    assert next_snapshot_name(NAMES, 11) == "11-1"


def test_the_difference_is_sent_to_the_newest_that_both_have():
    assert find_common_parent("10-1", NAMES, ["9-1", "9-2", "8-1"]) == "9-2"
    assert find_common_parent("10-1", NAMES, ["8-1"]) is None


def test_those_that_others_have_last_and_the_newest_stay():
    assert list_obsolete_snapshots(NAMES, ["9-2"]) == ["9-1", "9-10"]
