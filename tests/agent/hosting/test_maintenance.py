"""Which nodes are in maintenance, by what people have said at one node or another."""

import pytest

from picluster.agent.hosting.maintenance import Maintenance
from picluster.core.model.services import MaintenanceOrder

S = 1_000_000_000
ALL = ()


@pytest.mark.parametrize(
    ("orders", "maintained"),
    [
        ([], []),
        ([(ALL, True)], ["pi1", "pi2"]),
        ([(["pi1"], True)], ["pi1"]),
        ([(ALL, True), (["pi1"], False)], ["pi2"]),
        ([(["pi1"], True), (ALL, False)], []),
        ([(["pi1"], True), (ALL, False), (["pi2"], True)], ["pi2"]),
        ([(["pi1"], False), (ALL, True)], ["pi1", "pi2"]),
    ],
)
def test_the_latest_order_that_concerns_a_node_counts(orders, maintained):
    here, there = Maintenance(), Maintenance()
    for nodes, on in orders:
        here.give(0, nodes, on=on)
    assert [node for node in ("pi1", "pi2") if here.of(node)] == maintained
    there.learn(0, here.orders(0))
    assert [node for node in ("pi1", "pi2") if there.of(node)] == maintained
    assert not here.learn(0, there.orders(0)), "nothing of it is new"


def test_of_two_orders_at_one_time_both_sides_follow_that_which_is_on():
    here, there = Maintenance(), Maintenance()
    here.give(0, ["pi1"], on=False)
    there.give(0, ALL, on=True)
    told = here.orders(0)
    here.learn(0, there.orders(0))
    there.learn(0, told)
    assert (here.of("pi1"), there.of("pi1")) == (True, True)
    assert here.orders(0) == there.orders(0)


def test_it_is_told_since_when():
    here, there = Maintenance([MaintenanceOrder("", 7, True, 100)], 50 * S), Maintenance()
    there.learn(0, here.orders(60 * S))
    assert (here.for_s(60 * S, "pi1"), there.for_s(5 * S, "pi1")) == (110, 115)
