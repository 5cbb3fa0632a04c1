"""A holder tells its successors about its TCP connections, and the next holder tickles their clients."""

import pytest

from picluster.agent.hosting.dead_connections import MOST_KEPT, ROUNDS_MS
from picluster.core.model.messages import Connected, Envelope, TcpClient
from picluster.failover.wire.connected import MOST_CLIENTS
from tests.agent.support.workbench import TWO_ADDRESSES, Bench, inventory


def clients(count, first=40_000):
    return [TcpClient(bytes([10, 77, 0, 9]), port, 1883) for port in range(first, first + count)]


def told(puppet):
    """The lists that it got since the last call."""
    lists = [message.clients for message in puppet.heard_of(Connected)]
    puppet.heard.clear()
    return lists


def test_successors_get_new_connections_soon_and_all_of_them_now_and_then():
    bench = Bench().holding()
    successor = bench.puppets["pi2"]
    assert told(successor) == [], "an address without clients causes no traffic"
    bench.clients.open = clients(100)
    bench.run(2_500)
    assert {client for some in told(successor) for client in some} == set(clients(100))
    bench.clients.open = clients(101)
    bench.run(2_500)
    assert told(successor) == [tuple(clients(1, 40_100))]
    bench.run(11_000)
    assert sum(map(len, told(successor))) == 101


def test_a_connection_that_began_just_before_a_move_reaches_the_successor():
    bench = Bench().holding()
    bench.clients.open = clients(1)
    bench.agent.move("web", "pi2")
    bench.run(25)
    assert bench.keeper.held == set()
    assert told(bench.puppets["pi2"]) == [tuple(clients(1))]


@pytest.mark.parametrize(
    "edited",
    ["", '[addresses.dns]\naddress = "10.77.0.177"\n', TWO_ADDRESSES + 'candidates = ["pi2", "pi3"]\n'],
    ids=["removed", "another IP address", "only other nodes"],
)
def test_an_edit_takes_an_address_with_clients_away_and_the_others_stay(edited):
    bench = Bench(TWO_ADDRESSES).holding()
    bench.clients.open = clients(1)
    bench.agent.reconfigure(bench.settings_with(inventory(more=edited)))
    assert bench.keeper.held == {"web"}
    bench.run(25)
    assert "dns" in {message.address for message in bench.puppets["pi2"].heard_of(Connected)}
    bench.run(3_000)
    assert "web" in bench.keeper.held


def successor_that_heard(*lists, pause_ms=0):
    """It takes the address after it has got these lists."""
    bench = Bench()
    for puppet in bench.puppets.values():
        puppet.mute = True
    bench.ready()
    for some in lists:
        bench.puppets["pi2"].say(Connected("web", tuple(some)))
        bench.run(10 + pause_ms)
    assert not bench.clients.tickled
    for puppet in bench.puppets.values():
        puppet.mute = False
    bench.run(9_000)
    return [client for _, _, client in bench.clients.tickled]


def test_the_next_holder_tickles_each_client_a_few_times():
    other_family = TcpClient(bytes(16), 1, 1)
    tickled = successor_that_heard(clients(40), [*clients(2, 50_000), other_family])
    assert sorted(tickled) == sorted((clients(40) + clients(2, 50_000)) * len(ROUNDS_MS))


@pytest.mark.slow
def test_connections_that_have_left_the_lists_are_forgotten():
    assert set(successor_that_heard(clients(2), clients(1), clients(1), pause_ms=13_000)) == set(clients(1))


def test_of_very_many_connections_the_newest_are_kept():
    lists = [clients(MOST_CLIENTS, 1_000 * number) for number in range(1, 13)]
    tickled = set(successor_that_heard(*lists))
    assert len(tickled) == MOST_KEPT
    assert tickled >= set(lists[-1])


def test_the_longest_list_fits_into_a_datagram():
    name = "n" * 32
    longest = Envelope(name, 1, name, 1, 1, Connected(name, (TcpClient(bytes(16), 1, 1),) * MOST_CLIENTS))
    codec = Bench().codec
    assert codec.decode(codec.encode(longest)) == longest
