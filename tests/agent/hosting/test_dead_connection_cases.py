"""Who learns of connections, and which clients a new holder tickles: "TCP clients" of docs/reference/failover-rules.md."""

from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from picluster.agent.hosting.dead_connections import DeadConnections
from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.messages import Connected, TcpClient
from picluster.failover.ballot import NEVER_NS

MS = 10**6
PEERS = ("pi2", "pi3", "pi4", "pi5", "pi6")
WEB = FloatingAddress("web", ip_address("192.0.2.50"), "eth0", tuple(map(Candidate, ("pi1", *PEERS))))
CLIENTS = tuple(TcpClient(bytes(4), port, 80) for port in range(481))


class Node:
    """Its successor is pi6."""

    def __init__(self, holds="web"):
        self.connected, self.sent, self.tickled, thing = (), [], [], SimpleNamespace
        self.rule = DeadConnections(
            thing(list_connections=lambda _: {"web": self.connected}, tickle=lambda _, client: self.tickled.append(client)),
            thing(get_live_heartbeats=lambda _: PEERS, send=lambda *words: self.sent.append(words)),
            thing(
                configuration=Configuration(1, (), (WEB,)),
                report_leases=lambda _: [thing(address=holds)],
                choose_successor=lambda *_: "pi6",
            ),
            thing(get_floating_address=lambda _: WEB),
        )

    def take_over(self, lists):
        """After these lists, by their time in ms. Returns when it tickled, in ms after the takeover."""
        for now_ms, clients in lists.items():
            self.rule.receive_connections((1_000 + now_ms) * MS, Connected("web", clients))
        self.rule.schedule_tickles(60_000 * MS, "web")
        times_ms = []
        while (now_ns := self.rule.due_ns) < NEVER_NS:
            self.rule.send_next_tickles(now_ns)
            times_ms.append(now_ns / MS - 60_000)
        return times_ms


@pytest.mark.parametrize(
    ("connected", "told"),
    [
        ({0: 0}, []),
        ({0: 1, 1_999: 3, 2_000: 3}, [(0, 1), (2_000, 2)]),
        ({0: 2, 8_000: 2, 10_000: 2}, [(0, 2), (10_000, 2)]),
        ({0: 2, 10_000: 0}, [(0, 2), (10_000, 0)]),
        ({0: 481}, [(0, 48)] * 10),
    ],
    ids=["none", "new ones every 2 s", "all every 10 s", "the last one has ended", "480 at most"],
)
def test_how_many_connections_four_successors_are_told_and_when(connected, told):
    node = Node()
    for now_ms, count in connected.items():
        node.connected = CLIENTS[:count]
        node.rule.share_connections(now_ms * MS)
    heard = {peer: [(at_ns / MS, len(one.clients)) for at_ns, to, one in node.sent if to == peer] for peer in PEERS}
    assert heard == dict.fromkeys(PEERS, told) | {"pi5": []}


@pytest.mark.parametrize(
    ("lists", "holds", "tickled"),
    [
        ({0: CLIENTS[:1], 25_000: ()}, "web", CLIENTS[:1]),
        ({0: CLIENTS[:1], 25_001: ()}, "web", ()),
        ({0: CLIENTS[:2], 30_000: CLIENTS[:1]}, "web", CLIENTS[:1]),
        ({0: CLIENTS}, "web", CLIENTS[1:]),
        ({0: (TcpClient(bytes(16), 1, 80),)}, "web", ()),
        ({0: CLIENTS[:1]}, "another", ()),
    ],
)
def test_which_clients_are_tickled(lists, holds, tickled):
    node = Node(holds)
    node.take_over(lists)
    assert set(node.tickled) == set(tickled)


@pytest.mark.parametrize(
    ("count", "times_ms"), [(16, [10, 700, 2_000, 5_000]), (17, [10, 12, 700, 702, 2_000, 2_002, 5_000, 5_002])]
)
def test_tickles_are_repeated_and_leave_pauses_for_renewals(count, times_ms):
    assert Node().take_over({0: CLIENTS[:count]}) == times_ms
