"""Whose copy is current: walks that have to end well, and a seeded search for one that does not."""

import random

import pytest

from picluster.errors import VolumeWaitsError
from picluster.volumes.rules.record import Record, Writer, is_majority, newest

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


class House:
    """Nodes that open a volume, write, are cut off, lose power and return. An opening relies on `newest`, and data is
    counted: what was confirmed to a copy is never lost by a later opening."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.voters = ("pi1", "pi2", "pi3", "pi4", "pi5")[: self.chance.choice((3, 5))]
        self.nodes = self.voters[: self.chance.choice((2, 3))]
        self.records = dict.fromkeys(self.voters, BLANK)
        self.data = dict.fromkeys(self.nodes, 0)
        self.up = set(self.voters)
        self.writer, self.record = None, None
        self.written = 0

    def write_record(self, record):
        """Each voter that is up may get it, or not; it counts with a majority."""
        got = [voter for voter in self.up if self.chance.random() < 0.9]
        for voter in got:
            self.records[voter] = max(self.records[voter], record)
        return is_majority(len(got), self.voters)

    def step(self):
        event = self.chance.random()
        if event < 0.25:
            self.power(self.chance.choice(self.voters))
        elif self.writer is None:
            self.open(self.chance.choice(self.nodes))
        elif event < 0.5:
            self.copy()
        else:
            self.write()

    def power(self, node):
        self.up ^= {node}
        if node == self.writer or not is_majority(len(self.up), self.voters):
            self.writer = None  # its lease ends

    def record_current(self, current):
        record = self.record.next(current)
        if record is None:
            return True
        if confirmed := self.write_record(record):
            self.record.confirmed(record)
        return confirmed

    def open(self, node):
        if node not in self.up:
            return
        try:
            before = newest({voter: self.records[voter] for voter in self.up}, self.voters, self.nodes)
        except VolumeWaitsError:
            return
        self.record = Writer(node, before.turn + 1, before.current)
        if node in before.current and self.record_current(before.current):
            self.writer = node
            assert self.data[node] >= self.promised, f"{node} opens {self.data[node]}, promised were {self.promised}"

    promised = 0
    """What every copy in the record has at least."""

    def write(self):
        """Data that a copy lacks is written only after that copy was struck out; one step may be under way."""
        if self.record_current(tuple(node for node in self.record.current if self.data[node] == self.data[self.writer])):
            self.promised = self.data[self.writer]
            self.data[self.writer] += 1

    def copy(self):
        there = tuple(node for node in self.nodes if node in self.up)
        for node in there:
            self.data[node] = self.data[self.writer]
        self.record_current(there)


@pytest.mark.parametrize("seed", range(150))
def test_no_opening_loses_more_than_one_step(seed):
    house = House(seed)
    for _ in range(400):
        house.step()
