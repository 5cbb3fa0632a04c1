"""A node renews all its leases together. Real agents run in virtual time."""

from collections import Counter

import pytest

from picluster.errors import KernelError
from tests.agent.support import fleet
from tests.agent.support.fleet import Fleet, held_by

S = 1_000_000_000


def settle(monkeypatch, count):
    monkeypatch.setattr(fleet, "ADDRESSES", {f"app{number}": "pi1" for number in range(count)})
    monkeypatch.setattr(fleet, "MOVED_NS", S // 10)
    cluster = Fleet(3, 3)
    cluster.settle()
    cluster.go_on(S)
    return cluster


def count_datagrams(cluster, monkeypatch):
    counts, draw = Counter(), cluster.network.draw_delays_ns
    monkeypatch.setattr(cluster.network, "draw_delays_ns", lambda *ends: counts.update([ends]) or draw(*ends))
    cluster.go_on(S)
    return counts


@pytest.mark.parametrize(("count", "datagrams"), [(10, 1), (25, 2)])
def test_many_addresses_need_few_datagrams(monkeypatch, count, datagrams):
    alone = count_datagrams(settle(monkeypatch, 1), monkeypatch).total()
    cluster = settle(monkeypatch, count)
    assert count_datagrams(cluster, monkeypatch).total() <= 1.1 * datagrams * alone
    assert len(held_by(cluster.boards["pi1"].agent)) == count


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
