"""When rounds of copying start, and which of them cost the successor: at the default `keep`, in virtual time."""

import itertools

import pytest

from picluster.core.measures import NS_PER_S
from tests.volumes.daemon.simulation import KEEP_S, World

STEP_NS = NS_PER_S // 10
QUICK_S = 0.3
"""A round of PostgreSQL on a busy machine."""


class Rounds:
    """The data on pi1 tells when each round began. A copy that the voters call current must never be as old as `keep`."""

    def __init__(self, nodes=2, first_s=QUICK_S):
        self.world = world = next(world for world in map(World, itertools.count()) if len(world.volume.nodes) == nodes)
        world.start("pi1")
        self.steps_without_successor = 0
        self.step()
        self.play(first_s, QUICK_S)

    def step(self):
        world = self.world
        world.now_ns += STEP_NS
        assert world.sender.record()
        if "pi2" in world.records["pi3"].read("diary").current:
            assert world.now_ns - world.data_of("pi2")[-1] < KEEP_S * NS_PER_S
        else:
            self.steps_without_successor += 1

    def play(self, *lengths_s):
        """Rounds that take so long. Returns whether pi2 could have taken over all the time."""
        self.steps_without_successor = 0
        for length_s in lengths_s:
            while self.world.now_ns < self.world.sender.due_ns("pi2"):
                self.step()
            self.world.during_transfer = lambda length_s=length_s: [self.step() for _ in range(round(length_s * 10))]
            self.world.disks["pi1"].live.append(self.world.now_ns)
            self.world.sender.send("pi2")
        return not self.steps_without_successor

    def interval_s(self):
        """Between quick rounds."""
        self.play(QUICK_S, QUICK_S)
        before_ns = self.world.now_ns
        self.play(QUICK_S)
        return (self.world.now_ns - before_ns) / NS_PER_S


@pytest.mark.parametrize("nodes", [2, 3])
def test_no_order_of_rounds_under_four_and_a_half_seconds_costs_the_successor(nodes):
    assert Rounds(nodes).play(*itertools.chain(*itertools.product((QUICK_S, 2, 4.4), repeat=3)))


@pytest.mark.parametrize(("nodes", "quick_rounds", "slow_s"), [(2, 2, 5), (3, 2, 5), (3, 2, 6.9), (2, 120, 6.9)])
def test_a_slow_round_that_recurs_costs_the_successor_only_once(nodes, quick_rounds, slow_s):
    rounds = Rounds(nodes)
    assert not rounds.play(slow_s)
    assert rounds.play(*([QUICK_S] * quick_rounds + [slow_s]) * 3)


def test_bursts_that_grow_never_cost_the_successor():
    assert Rounds().play(4, QUICK_S, QUICK_S, 5.5, QUICK_S, QUICK_S, 6.9)


@pytest.mark.parametrize("lengths_s", [(5, 5), (QUICK_S, 8), (30,)])
def test_a_copy_that_falls_behind_is_no_successor_until_it_has_caught_up(lengths_s):
    rounds = Rounds()
    rounds.play(6, QUICK_S)
    assert not rounds.play(*lengths_s)
    rounds.play(QUICK_S)
    assert rounds.play(QUICK_S)


@pytest.mark.parametrize(("slow_s", "interval_s"), [(3, 5), (4, 3.5), (9, 2.5), (30, 5)])
def test_a_slow_round_at_most_doubles_the_wear_and_only_for_a_while(slow_s, interval_s):
    rounds = Rounds()
    rounds.play(slow_s)
    assert rounds.interval_s() == interval_s
    rounds.play(*[QUICK_S] * (270 if interval_s < 5 else 0))
    assert rounds.interval_s() == 5


def test_neither_a_first_copy_nor_catching_up_adds_rounds():
    rounds = Rounds(first_s=8)
    assert rounds.interval_s() == 5
    rounds.world.cut("pi2")
    rounds.play(QUICK_S)
    rounds.world.boot("pi2")
    rounds.play(8)
    assert rounds.interval_s() == 5


@pytest.mark.parametrize("steps", range(1, 50, 4))
def test_with_three_nodes_a_round_out_of_turn_leaves_later_ones_their_time(steps):
    """Such as a retry, or the first round after a takeover."""
    rounds = Rounds(3)
    for _ in range(steps):
        rounds.step()
    rounds.world.disks["pi1"].live.append(rounds.world.now_ns)
    rounds.world.sender.send("pi2")
    assert rounds.play(QUICK_S, 4.4)
