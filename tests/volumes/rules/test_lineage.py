"""Whether a service may use a copy: the cases of "Which replica is the newest" in docs/reference/data-rules.md."""

from dataclasses import replace

from picluster.volumes.rules.lineage import Holding, Lineage, Obstacle, Refusal, apply_empty_start, find_copy_refusal
from picluster.volumes.rules.record import Record
from tests.support.tables import cases


def copy(*snapshots, identity="ours", replaces_turn=0):
    return Holding(snapshots, snapshots[-1], Lineage(identity, replaces_turn=replaces_turn))


def listing(*current, writer="pi2"):
    """Every current copy has reached the snapshot 3-5."""
    return Record(3, 2, writer, current, "ours", "3-5")


def elsewhere(*nodes):
    return Refusal(Obstacle.ELSEWHERE, nodes)


def only_older(node):
    return Refusal(Obstacle.OLD, (node,))


BOTH, WRITTEN_HERE = listing("pi1", "pi2"), listing("pi1", "pi2", writer="pi1")
GOOD, OLD, BLANK, OFF = copy("3-7"), copy("3-4"), Holding(), None
USED = replace(copy("3-6"), position="3-7")
FOREIGN, EMPTIED = copy("3-9", identity="other"), copy("1-1", identity="new", replaces_turn=3)

# The record, the copy of pi1, those of pi2 and pi3, and what pi1 is told.
COPIES = {
    "both are current": (BOTH, GOOD, [GOOD], None),
    "the writer has died": (BOTH, GOOD, [OFF], None),
    "exactly at the floor": (BOTH, copy("3-5"), [OFF], None),
    "one below the floor": (BOTH, OLD, [OFF], elsewhere("pi2")),
    "a high number of an earlier turn": (BOTH, copy("2-99"), [GOOD], elsewhere("pi2")),
    "struck out": (listing("pi2"), GOOD, [GOOD], elsewhere("pi2")),
    "struck out, and the writer is off": (listing("pi2"), GOOD, [OFF], elsewhere("pi2")),
    "only nodes with the data are named": (listing("pi2", "pi3"), GOOD, [OLD, GOOD], elsewhere("pi3")),
    "another identity": (BOTH, FOREIGN, [GOOD], elsewhere("pi2")),
    "another identity, and the writer is off": (BOTH, FOREIGN, [OFF], elsewhere("pi2")),
    "another identity is not ahead": (BOTH, GOOD, [FOREIGN], None),
    "a copy of 0.3.0 has no lineage": (BOTH, Holding(("3-1", "3-7"), "3-7"), [OFF], None),
    "a record of 0.3.0 has no identity": (replace(BOTH, identity="", floor=""), FOREIGN, [OFF], None),
    "a record of 0.3.0 and a new card": (replace(BOTH, identity="", floor=""), BLANK, [GOOD], elsewhere("pi2")),
    "the position counts before the snapshots": (BOTH, replace(GOOD, position="3-4"), [GOOD], elsewhere("pi2")),
    "the writer's last snapshot was under way": (BOTH, GOOD, [copy("3-7", "3-8")], None),
    "a card image has less than it had confirmed": (BOTH, GOOD, [copy("3-8", "3-9")], elsewhere("pi2")),
    "a writer has less than it had sent": (WRITTEN_HERE, GOOD, [copy("3-7", "3-8")], elsewhere("pi2")),
    "a writer has all that it had sent": (WRITTEN_HERE, GOOD, [copy("3-6", "3-7")], None),
    "a writer has less, and a failed start wrote the record": (BOTH, USED, [copy("3-7", "3-8")], elsewhere("pi2")),
    "a writer has all, and a failed start wrote the record": (BOTH, USED, [copy("3-5", "3-6")], None),
    "the first snapshot of a writer's successor was under way": (BOTH, USED, [copy("3-6", "4-1")], None),
    "a copy that was struck out is not ahead": (listing("pi1"), GOOD, [copy("3-9")], None),
    "a new volume on its first node": (Record(current=("pi1",)), BLANK, [OFF], None),
    "a new volume on its second node": (Record(current=("pi2",)), BLANK, [BLANK], elsewhere("pi2")),
    "the voters have forgotten a volume": (Record(current=("pi1",)), BLANK, [GOOD], only_older("pi2")),
    "a new card": (BOTH, BLANK, [GOOD], elsewhere("pi2")),
    "a new card, and the writer is off": (BOTH, BLANK, [OFF], Refusal(Obstacle.SILENT, ("pi2",))),
    "a new card that is not listed": (listing("pi2"), BLANK, [OFF], elsewhere("pi2")),
    "a new card, and an older copy is off": (BOTH, BLANK, [BLANK, OFF], Refusal(Obstacle.SILENT, ("pi3",))),
    "the best older copy is here": (BOTH, OLD, [copy("3-3"), OFF], only_older("pi1")),
    "the best older copy is there": (BOTH, copy("2-9"), [copy("2-10"), copy("1-50")], only_older("pi2")),
    "all cards are new": (BOTH, BLANK, [BLANK], Refusal(Obstacle.LOST)),
    "the data has left the inventory": (listing("pi9"), OLD, [BLANK], elsewhere("pi9")),
    "the only data has left the inventory": (listing("pi9"), BLANK, [BLANK], Refusal(Obstacle.LOST, ("pi9",))),
    "started empty here": (listing("pi2"), EMPTIED, [OFF], None),
    "started empty there": (BOTH, GOOD, [EMPTIED], elsewhere("pi2")),
}


@cases("record, own, others, expected", COPIES)
def test_whether_a_copy_may_be_used(record, own, others, expected):
    assert find_copy_refusal("pi1", record, own, dict(zip(("pi2", "pi3"), others, strict=False))) == expected


def test_each_obstacle_has_a_case():
    assert {expected.obstacle for *_, expected in COPIES.values() if expected} == set(Obstacle)


def test_two_nodes_with_equal_older_copies_name_the_same_one():
    assert (
        find_copy_refusal("pi1", BOTH, OLD, {"pi2": OLD})
        == find_copy_refusal("pi2", BOTH, OLD, {"pi1": OLD})
        == only_older("pi2")
    )


@cases(
    "turn, holding, counts",
    {
        "the turn that was given up": (3, EMPTIED, True),
        "the very first turn": (1, copy("1-1", identity="new", replaces_turn=1), True),
        "the volume was used since": (4, EMPTIED, False),
        "the empty data is not there yet": (3, replace(EMPTIED, position=""), False),
        "nothing was given up, and nothing recorded": (0, GOOD, False),
    },
)
def test_when_an_empty_start_replaces_the_record(turn, holding, counts):
    record = replace(BOTH, turn=turn)
    assert apply_empty_start(record, {"pi1": holding}) == (Record(turn, 2, "pi2", ("pi1",), "new") if counts else record)


@cases(
    "name, descends",
    {
        "itself": ("5-3", True),
        "earlier in its turn": ("5-2", True),
        "later in its turn": ("5-4", False),
        "where it took over": ("3-7", True),
        "before that": ("3-6", True),
        "what the dead writer had not sent": ("3-8", False),
        "a turn of another branch": ("4-1", False),
    },
)
def test_from_which_snapshots_data_descends(name, descends):
    assert Lineage("ours", ("1-9", "3-7")).includes(name, "5-3") is descends


MANY = tuple(f"{turn}-1" for turn in range(1, 34))


@cases(
    "before, position, after",
    {
        "a new volume": ((), "", ()),
        "a takeover": (("1-9",), "3-7", ("1-9", "3-7")),
        "a repeated start": (("3-7",), "3-7", ("3-7",)),
        "the oldest of 33 is forgotten": (MANY[:32], MANY[32], MANY[1:]),
    },
)
def test_a_turn_remembers_where_it_began(before, position, after):
    assert Lineage("old", before, replaces_turn=3).continue_from(position, "new") == Lineage("new", after, 0)
