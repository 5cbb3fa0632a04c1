"""A node renews all its leases together. Real agents run in virtual time."""

from collections import Counter
from dataclasses import replace

import pytest

from picluster import __version__
from picluster.core.model.messages import Bundle, Grant
from picluster.errors import KernelError
from tests.agent.support import fleet
from tests.agent.support.fleet import Fleet, held_by
from tests.agent.support.workbench import Bench

S = 1_000_000_000


def settle(monkeypatch, count):
    monkeypatch.setattr(fleet, "ADDRESSES", {f"app{number}": "pi1" for number in range(count)})
    monkeypatch.setattr(fleet, "MOVED_NS", S // 10)
    cluster = Fleet(3, 3)
    cluster.settle()
    cluster.go_on(S)
    return cluster


def count_datagrams(cluster, monkeypatch):
    counts, draw = Counter(), cluster._network.draw_delays_ns
    monkeypatch.setattr(cluster._network, "draw_delays_ns", lambda *ends: counts.update([ends]) or draw(*ends))
    cluster.go_on(S)
    return counts


@pytest.mark.parametrize(("count", "datagrams"), [(10, 1), (25, 2)])
def test_many_addresses_need_few_datagrams(monkeypatch, count, datagrams):
    alone = count_datagrams(settle(monkeypatch, 1), monkeypatch).total()
    cluster = settle(monkeypatch, count)
    assert count_datagrams(cluster, monkeypatch).total() <= 1.1 * datagrams * alone
    assert len(held_by(cluster.boards["pi1"].agent)) == count


def test_an_agent_of_0_7_0_gets_each_claim_alone(monkeypatch):
    cluster = settle(monkeypatch, 10)
    monkeypatch.setattr("picluster.agent.daemon.__version__", "0.7.0")
    cluster.go_on(S)
    monkeypatch.setattr("picluster.agent.messenger.Bundle", pytest.fail)
    cluster.go_on(S)
    assert len(held_by(cluster.boards["pi1"].agent)) == 10


@pytest.mark.parametrize(("silent_s", "kinds"), [(0, [Bundle]), (60, [Grant, Grant])])
def test_a_silent_peer_gets_each_message_alone_since_it_may_return_with_older_software(monkeypatch, silent_s, kinds):
    bench = Bench()
    peer = bench.puppets["pi2"]
    peer.state = replace(peer.state, version=__version__)
    bench.ready()
    messenger, sent = bench.puppets["pi3"].messenger, []
    monkeypatch.setattr(messenger, "send", lambda _now_ns, _to, message: sent.append(type(message)))
    messenger.send_together(bench.clock.ns + silent_s * S, "pi2", [Grant("web", 1), Grant("dns", 1)])
    assert sent == kinds


def test_an_address_that_the_kernel_refuses_is_given_up_and_none_is_held_after_that(monkeypatch):
    cluster = settle(monkeypatch, 5)
    agent = cluster.boards["pi1"].agent
    in_kernel = set(held_by(agent))

    def hold(floating, _until_ns):
        if floating.name == "app2":
            raise KernelError("no")
        in_kernel.add(floating.name)
        return True

    monkeypatch.setattr(agent.ports.keeper, "hold", hold)
    monkeypatch.setattr(agent.ports.keeper, "let_go", lambda floating: in_kernel.discard(floating.name))
    for _ in range(100):
        cluster.go_on(S // 100)
        assert in_kernel == set(held_by(agent))
    assert "app2" not in in_kernel
