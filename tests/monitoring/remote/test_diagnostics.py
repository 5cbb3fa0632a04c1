"""Signs: who answers for which address on a real network, and what only a doctor asks of a node."""

from __future__ import annotations

import json
import os
import socket
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest

from picluster.core.model.serialization import to_plain
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.monitoring.doctor.signs import ProbeTargets
from picluster.monitoring.remote.diagnostics import collect_signs
from picluster.provision.facts import Facts, FactsQuery, InterfaceFact
from picluster.provision.remote.arp import probe_by_arp
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.node import Node
from tests.discovery.system.surroundings_scene import BOARD, BOX, OWN, PI, PLACES, switch_with_boards
from tests.patience import until
from tests.provision.remote.stage import Pretended
from tests.support.isolation import isolated, unprivileged

NOBODYS = "10.77.0.99"


@pytest.fixture
def node(tmp_path):
    return Pretended(tmp_path)


@contextmanager
def dhcp_server(board: NetworkNamespace, first: str, last: str) -> Iterator[None]:
    """Offers whatever is wished for from its range, else the first of it. dnsmasq 2.90 does the same, after asking for three
    seconds whether the address is free."""
    with board.enter():
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        server.bind(("", 67))

    def serve() -> None:
        while request := server.recv(2_048):
            wish = request[request.index(b"\x32\x04", 240) + 2 :][:4]
            given = wish if socket.inet_aton(first) <= wish <= socket.inet_aton(last) else socket.inet_aton(first)
            offer = b"\x02" + request[1:16] + given + request[20:240] + b"\x35\x01\x02\xff"
            server.sendto(offer, ("255.255.255.255", 68))

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    try:
        yield
    finally:
        server.close()


def find_signs(node, **targets):
    return collect_signs(node, collect_facts(node, FactsQuery()), ProbeTargets(**targets))


def signs(node: Pretended, *floating: str) -> dict[str, object]:
    return to_plain(find_signs(node.node(), floating=floating))


@isolated
def test_everybody_who_has_an_address_is_heard_and_so_is_a_second_one() -> None:
    with switch_with_boards() as boards, Links(boards[BOX]) as box:
        asked = (*PLACES.values(), NOBODYS)
        alone = {(address, mac) for mac, address in PLACES.items()}
        until(lambda: set(probe_by_arp("eth0", [OWN], asked, 0.3)) == alone, "the cables are up, and each board answers")
        box.add_address("eth0", f"{PLACES[PI]}/24")
        until(
            lambda: set(probe_by_arp("eth0", [OWN], asked, 0.3)) == {*alone, (PLACES[PI], BOX)}, "two answer for one address"
        )


@pytest.mark.needs("ip")
@isolated
def test_a_node_asks_about_its_own_address_too_and_only_where_it_belongs() -> None:
    with switch_with_boards() as boards, Links(boards[BOARD]) as board:
        board.add_address("eth0", f"{OWN}/24")
        node = Node()

        def heard() -> list[dict[str, object]]:
            return to_plain(find_signs(node, addresses=(OWN, "192.168.1.1")).answers)

        wanted = {"interface": "eth0", "asked": [OWN], "heard": [{"address": OWN, "mac": BOARD}]}
        until(lambda: wanted in heard(), heard)


@pytest.mark.slow
@pytest.mark.needs("ip")
@isolated
def test_a_dhcp_server_is_asked_whether_it_would_give_an_address_away() -> None:
    """Where somebody has it already, those on both sides of it are wished for."""
    with switch_with_boards() as boards, dhcp_server(boards[BOX], "10.77.0.50", "10.77.0.99"), Links(boards[PI]) as pi:

        def offered(address: str) -> tuple[object, ...]:
            [told] = find_signs(Node(), ranged=(address,)).wishes
            return tuple(zip(told.wished, told.offered, strict=True))

        until(lambda: offered("10.77.0.60") == (("10.77.0.60", "10.77.0.60"),), "the server is there, and gives it away")
        until(lambda: offered("10.77.0.200") == (("10.77.0.200", "10.77.0.50"),), "another one is offered")
        pi.add_address("eth0", "10.77.0.60/24")
        sides = tuple((address, address) for address in ("10.77.0.59", "10.77.0.61"))
        until(lambda: offered("10.77.0.60") == sides, "the address is taken")

        def offered_at_once() -> list[object]:
            several = find_signs(Node(), ranged=("10.77.0.60", "10.77.0.61", "10.77.0.200")).wishes
            return [list(one.offered) for one in several]

        until(
            lambda: offered_at_once() == [["10.77.0.59", "10.77.0.61"], ["10.77.0.61"], ["10.77.0.50"]],
            "each wish is answered",
        )


def test_without_privileges_it_says_that_it_may_not_ask() -> None:
    def say() -> str:
        facts = Facts(interfaces=(InterfaceFact("lo", "", ("127.0.0.1/8",), wireless=False, up=True),))
        return str(collect_signs(Node(), facts, ProbeTargets(("127.0.0.1",))).answers)

    assert unprivileged(say) == "None"


def test_what_programs_say_and_none_where_there_is_no_such_program(node: Pretended) -> None:
    node.put("/sys/class/net/wlan0/flags", "0x1003")
    node.at("/sys/class/net/wlan0/wireless").mkdir()
    told = signs(node)
    assert told["power_saving"] == [{"interface": "wlan0", "on": None}]
    assert told["bootloader"] is told["network_manager"] is told["status"] is None
    node.play("iw", "import sys; print('Power save: on' if sys.argv[2:] == ['wlan0', 'get', 'power_save'] else 'no')")
    node.play("vcgencmd", "print('[all]\\nBOOT_UART=0')")
    node.play("NetworkManager", "print('[main]')")
    told = signs(node)
    assert told["power_saving"] == [{"interface": "wlan0", "on": True}]
    assert (told["bootloader"], told["network_manager"]) == ("[all]\nBOOT_UART=0\n", "[main]\n")


def test_databases_are_found_by_what_they_are_and_not_by_their_names(node: Pretended) -> None:
    node.put("/srv/shared/notes.db", "SQLite format 3 is a format" + " " * 485)
    node.put("/srv/shared/empty.sqlite", "")
    node.at("/srv/shared/photos").mkdir()
    os.mkfifo(node.at("/srv/shared/pipe"))
    for name in ("shared/photos/catalogue", "elsewhere"):
        with closing(sqlite3.connect(node.at(f"/srv/{name}"))) as database, database:
            database.execute("CREATE TABLE photo (name)")
    told = find_signs(node.node(), shared=("/srv/shared", "/srv/missing"))
    assert told.databases == ("photos/catalogue",)


@pytest.mark.parametrize(
    ("file", "text", "found"),
    [
        ("/etc/dhcpcd.conf", "static ip_address=10.77.0.5/24\n", True),
        ("/etc/dhcpcd.conf", "# static ip_address=10.77.0.5/24\n", False),
        ("/etc/dhcpcd.conf", "static ip_address=10.77.0.55/24\n", False),
        ("/etc/netplan/50-cloud.yaml", 'addresses: ["10.77.0.9/24", "10.77.0.5/32"]\n', True),
        ("/etc/netplan/50-cloud.yaml", "nameservers:\n  addresses: [10.77.0.5]\n", False),
        ("/etc/NetworkManager/system-connections/a.nmconnection", "address1=10.77.0.9/24\ndns=10.77.0.5;\n", False),
        ("/etc/network/interfaces.d/web", "address 10.77.0.5\n", True),
        ("/etc/NetworkManager/system-connections/a.nmconnection", "psk=secret\naddress1=10.77.0.5/24,10.77.0.1\n", True),
    ],
)
def test_files_that_give_away_a_floating_address_are_told_and_nothing_of_what_they_say(
    node: Pretended, file: str, text: str, found: bool
) -> None:
    node.put(file, text)
    told = signs(node, "10.77.0.5")
    assert told["fixed"] == ([{"file": file, "address": "10.77.0.5"}] if found else [])
    assert "secret" not in json.dumps(told)
