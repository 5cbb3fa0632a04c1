"""Real TCP clients of a floating address, with a real kernel: they are found, woken up, and kept waiting."""

import os
import select
import socket
import subprocess
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from picluster.agent.system import tcp_clients
from picluster.agent.system.connection_queues import MOST_PACKETS, ConnectionQueues
from picluster.agent.system.tcp_clients import KernelClients
from picluster.core.model.messages import TcpClient
from tests.failover.system.scene import BOTH, FLOATING, Scene, tables
from tests.failover.system.test_nat_rules import container
from tests.patience import PATIENCE_S, until
from tests.support.isolation import isolated

PORT = 8080
TCP_REPAIR = 19
PUBLISH = f"""table ip nat {{
    chain prerouting {{ type nat hook prerouting priority dstnat; tcp dport {PORT} dnat to 172.17.1.2:80; }}
}}"""
STRICT_FIREWALL = """table inet strict {
    chain input { type filter hook input priority 0; meta l4proto tcp ct state invalid drop; }
}"""


def listening(port=PORT):
    return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=1_000)


def connecting(scene, address, port=PORT):
    with scene.client.namespace.enter():
        client = socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6)
    client.setblocking(False)
    client.connect_ex((str(address), port))
    return client


def outcome(client):
    """0 if it is connected, or else the number of its error."""
    assert select.select([], [client], [], PATIENCE_S)[1]
    client.settimeout(PATIENCE_S)
    return client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


def as_listed(client):
    host, port = client.getsockname()[:2]
    return TcpClient(ip_address(host).packed, port, PORT)


def vanish(served):
    """Without a word to its client, as in a power cut."""
    served.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    served.close()


def nft(rules):
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True)


def queued():
    """Only root may read it."""
    lines = Path("/proc/thread-self/net/netfilter/nfnetlink_queue").read_text().splitlines()
    return sum(int(line.split()[2]) for line in lines)


def holding(scene):
    keeper = scene.keeper()
    scene.take(keeper, *BOTH)
    return keeper, KernelClients()


def behind_published_port(scene):
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    box = container(scene.pi, 1)
    nft(PUBLISH)
    with box.enter():
        return listening(80)


@pytest.mark.needs("nft")
@isolated
def test_a_client_that_only_listens_learns_that_its_connection_is_dead_also_behind_a_firewall():
    with Scene() as scene, listening() as service:
        with scene.client.namespace.enter():
            nft(STRICT_FIREWALL)
        _keeper, clients = holding(scene)
        ends = [connecting(scene, address) for address in (*(one.address for one in BOTH), ip_address("10.77.0.1"))]
        assert [outcome(client) for client in ends] == [0, 0, 0]
        served = [service.accept()[0] for _ in ends]
        assert clients.list_connections(BOTH) == {"web": [as_listed(ends[0])], "web6": [as_listed(ends[1])]}
        for one in served:
            vanish(one)
        for floating, client in zip(BOTH, ends, strict=False):
            assert not select.select([client], [], [], 0)[0]
            clients.tickle(floating, as_listed(client))
            with pytest.raises(ConnectionResetError):
                client.recv(1)


@isolated
def test_a_tickle_does_not_harm_a_connection_that_is_alive():
    with Scene() as scene, listening() as service:
        _keeper, clients = holding(scene)
        for floating in BOTH:
            client = connecting(scene, floating.address)
            assert outcome(client) == 0
            served = service.accept()[0]
            clients.tickle(floating, as_listed(client))
            served.send(b"still there")
            assert client.recv(100) == b"still there"
            client.send(b"too")
            assert served.recv(100) == b"too"


@pytest.mark.needs("nft")
@isolated
def test_connections_to_a_published_port_are_found_while_they_are_open():
    with Scene() as scene, behind_published_port(scene) as service:
        _keeper, clients = holding(scene)
        client = connecting(scene, FLOATING.address)
        assert outcome(client) == 0
        served = service.accept()[0]
        with_service = [replace(FLOATING, once=True)]
        assert clients.list_connections(with_service) == {"web": [as_listed(client)]}
        served.close()
        assert client.recv(1) == b""
        assert clients.list_connections(with_service) == {"web": []}


@isolated
def test_a_table_that_takes_too_long_is_read_in_part_each_time():
    tcp_clients.READING_NS = 0  # in this test's own process
    with Scene() as scene, listening():
        _keeper, clients = holding(scene)
        ends = [connecting(scene, FLOATING.address) for _ in range(300)]
        assert not any(map(outcome, ends))
        for _ in range(3):
            assert 0 < len(clients.list_connections([FLOATING])["web"]) < len(ends)


@pytest.mark.needs("root")
@isolated
def test_new_clients_wait_for_a_service_that_starts_and_others_are_refused_as_before():
    with Scene() as scene:
        keeper, clients = holding(scene)
        for floating in BOTH:
            clients.keep_waiting(floating, floating.name, [PORT])
        waiting = [connecting(scene, floating.address) for floating in BOTH]
        assert outcome(connecting(scene, FLOATING.address, PORT + 1))
        assert outcome(connecting(scene, ip_address("10.77.0.1")))
        scene.pi.up("lo")
        with pytest.raises(ConnectionRefusedError):  # the node's own checks
            socket.create_connection((str(FLOATING.address), PORT), PATIENCE_S)
        until(lambda: queued() >= 2, "both wait")
        with listening():
            clients.let_in("web")
            assert outcome(waiting[0]) == 0
            assert not select.select([], [waiting[1]], [], 0)[1]
            clients.let_in("web6")
            assert queued() == 0
            assert outcome(waiting[1]) == 0
        clients.close()
        keeper.close()
        assert tables() == []


@pytest.mark.needs("nft", "root")
@isolated
def test_a_client_that_has_waited_reaches_a_port_that_was_published_meanwhile():
    with Scene() as scene, listening():  # Podman reserves the port, and never accepts a connection there
        _keeper, clients = holding(scene)
        clients.keep_waiting(FLOATING, "home", [PORT])
        client = connecting(scene, FLOATING.address)
        until(queued, "it waits")
        with behind_published_port(scene) as service:
            clients.let_in("home")
            assert outcome(client) == 0
            service.settimeout(PATIENCE_S)
            assert service.accept()[1][1] == client.getsockname()[1]


@pytest.mark.needs("root")
@isolated
def test_clients_that_find_the_queue_full_get_in_when_they_ask_again():
    with Scene() as scene:
        _keeper, clients = holding(scene)
        for _ in range(2):
            clients.keep_waiting(FLOATING, "home", [PORT])
            ends = [connecting(scene, FLOATING.address) for _ in range(MOST_PACKETS + 20)]
            assert 0 < queued() <= MOST_PACKETS
            with listening():
                clients.let_in("home")
                assert (outcome(ends[0]), outcome(ends[-1])) == (0, 0)
            for client in ends:
                client.close()


@pytest.mark.needs("root")
@isolated
def test_the_proxy_of_the_same_node_waits_too_and_its_other_users_do_not():
    with Scene() as scene, socket.socket() as proxy:
        _keeper, _clients = holding(scene)
        scene.pi.up("lo")
        queues = ConnectionQueues(iter([os.getuid() + 1, os.getuid()]).__next__)
        queues.keep_waiting(FLOATING, "home", [PORT])
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((str(FLOATING.address), PORT), PATIENCE_S)
        queues.keep_waiting(FLOATING, "home", [PORT])
        proxy.setblocking(False)
        proxy.connect_ex((str(FLOATING.address), PORT))
        until(queued, "it waits")
        with listening():
            queues.let_in("home")
            assert outcome(proxy) == 0


@pytest.mark.needs("nft")
@isolated
def test_rules_that_another_program_has_flushed_and_an_unknown_interface_do_no_harm():
    with Scene() as scene, listening():
        _keeper, clients = holding(scene)
        clients.keep_waiting(FLOATING, "home", [PORT])
        clients.keep_waiting(replace(FLOATING, interface="eth9"), "other", [PORT])
        nft("flush ruleset")
        clients.let_in("home")
        clients.let_in("never")
        assert outcome(connecting(scene, FLOATING.address)) == 0
