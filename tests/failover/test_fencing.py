"""Whose power is cut, by whom, and for how long a dead node's grants are answered for."""

import ipaddress

from picluster.core.model.events import EventKind
from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.messages import Dead, Refusal, RefusalReason, Unheard
from picluster.failover.effects import Emit, Send
from picluster.failover.fencing import REPEAT_DEAD_NS, Fencing
from picluster.failover.voter import Holder

VOTERS = ("pi1", "pi2", "pi3", "pi4", "pi5")
PI1, PI4 = Holder("pi1", 1), Holder("pi4", 1)
NOW_NS = 10**12
HOLDERS = {"a": PI1, "b": PI1, "c": PI4}
SUCCESSORS = {"a": ["pi2"], "b": ["pi3"], "c": ["pi3"]}


def address(name, *, fence):
    candidates = tuple(map(Candidate, VOTERS))
    return FloatingAddress(name, ipaddress.ip_address("192.0.2.1"), "eth0", candidates, fence=fence)


class Node:
    """pi1 holds an address with `fence`, and another one without; pi4 holds one with it."""

    configuration = Configuration(1, VOTERS, (address("a", fence=True), address("b", fence=False), address("c", fence=True)))

    def __init__(self, name):
        self.me, self.done = Holder(name, 1), []
        self.add_effect = self.done.append

    def holder_of(self, _now_ns, address):
        return HOLDERS[address]

    def rank_successors(self, _now_ns, floating, _holder):
        return SUCCESSORS[floating.name]

    def forget_dead_holder(self, _now_ns, holder):
        self.done.append(holder)


def orders_of(name):
    """The events by which it has the power cut of pi1, of which a majority hears nothing."""
    node = Node(name)
    fencing = Fencing(node)
    fencing.handle_silent_nodes(NOW_NS, ["pi1"])
    for voter in ("pi4", "pi5"):
        fencing.receive(NOW_NS, voter, Unheard("pi1"))
    return [one.event.node for one in node.done if isinstance(one, Emit) and one.event.kind is EventKind.FENCING]


def test_only_who_takes_over_an_address_with_fence_from_the_silent_node_has_its_power_cut():
    assert orders_of("pi2") == ["pi1"]
    assert orders_of("pi3") == []


def test_a_voter_that_still_refuses_for_a_dead_node_is_told_so_for_a_while():
    node = Node("pi2")
    fencing = Fencing(node)
    refusal = Refusal(address="a", number=1, reason=RefusalReason.HELD, holder="pi1")
    assert fencing.resend_dead_if_missed(NOW_NS, "pi3", refusal) is False
    fencing.receive(NOW_NS, "pi3", Dead("pi1", 1))
    assert fencing.resend_dead_if_missed(NOW_NS + REPEAT_DEAD_NS - 1, "pi3", refusal) is True
    assert node.done[-1] == Send("pi3", Dead("pi1", 1))
    assert fencing.resend_dead_if_missed(NOW_NS + REPEAT_DEAD_NS, "pi3", refusal) is False
