from dataclasses import replace

import pytest

from picluster.lab.cluster_files import Stack
from picluster.lab.demo.script import plan_spreading
from tests.dashboard.example import HEALTHY, WEB, node


@pytest.mark.parametrize("size", range(4, 11))
def test_every_pi_of_a_larger_demo_gets_work_and_web_stays(size):
    stack = Stack(size, diary=True, has_apps=True)
    holders = {name: f"pi{number % 3 + 1}" for number, name in enumerate(stack.floating)}
    addresses = tuple(replace(WEB, name=name, holder=holder) for name, holder in holders.items())
    snapshot = replace(HEALTHY, nodes=tuple(node(pi.number) for pi in stack.pis), addresses=addresses)
    for asked, move in plan_spreading(snapshot):
        assert asked == holders[move.address]
        holders[move.address] = move.to
    assert sorted(holders.values()) == sorted(stack.names)
    assert holders["web"] == "pi1"
    assert len(set(stack.floating.values())) == size
