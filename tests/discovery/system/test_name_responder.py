"""Real beacons announce names to a real avahi, on a switch of namespaces."""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

import pytest
from zeroconf import DNSIncoming, DNSOutgoing, DNSQuestion

from picluster.core.model.inventory import Role
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.discovery.records import Announcement
from picluster.discovery.system.beacon import ZeroconfBeacon
from tests.discovery.system.avahi import avahi
from tests.discovery.system.surroundings_scene import BOARD, BOX, OWN, PI, PLACES, switch_with_boards
from tests.patience import until
from tests.support.isolation import isolated

pytestmark = [pytest.mark.slow, pytest.mark.needs("avahi-daemon", "unshare")]

WIKI, PROXY = "10.77.0.60", "10.77.0.50"
GROUP = ("224.0.0.251", 5353)


@contextmanager
def announcing(machine: NetworkNamespace, names: dict[str, str]) -> Iterator[ZeroconfBeacon]:
    """The beacon's thread stays in the namespace in which it was started."""
    with machine.enter():
        beacon = ZeroconfBeacon(Announcement("home", "pi", Role.MEMBER, "0.1.0", int.from_bytes(os.urandom(4)), 7654))
    try:
        beacon.announce_names(names)
        yield beacon
    finally:
        beacon.close()


def ask_once(name: str, place: tuple[str, int] = GROUP, before: tuple[bytes, ...] = ()) -> dict[str, list[str]]:
    """Ask as an ordinary resolver does, and return the addresses by the machine that has answered."""
    query = DNSOutgoing(0, multicast=False, id_=77)
    query.add_question(DNSQuestion(f"{name}.", 1, 1))
    answers = {}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as channel:
        channel.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(OWN))
        channel.settimeout(0.4)
        for packet in (*before, *query.packets()):
            channel.sendto(packet, place)
        try:
            while True:
                data, sender = channel.recvfrom(9_000)
                if (message := DNSIncoming(data)).id == 77:
                    answers[sender[0]] = [socket.inet_ntoa(record.address) for record in message.answers()]
        except TimeoutError:
            return answers


@isolated
def test_a_name_outlasts_a_dead_pi_and_a_stopped_one_and_follows_an_edit() -> None:
    with switch_with_boards() as boards, ExitStack() as stack:
        stack.enter_context(avahi("pi1", boards[PI]))
        names = {"wiki.local": WIKI, "six.local": "fd00::60"}
        beacons = {mac: stack.enter_context(announcing(board, names)) for mac, board in boards.items()}
        until(lambda: ask_once("WIKI.local") == {place: [WIKI] for place in PLACES.values()}, "all answer")
        with avahi("desk") as desk:
            assert [desk.resolve("wiki.local"), desk.resolve("six.local", 6)] == [WIKI, "fd00::60"]
            assert desk.resolve("pi1.local") == PLACES[PI]
        with Links(boards[PI]) as links:
            links.down("eth0")
        beacons.pop(BOARD).close()
        with avahi("laptop") as laptop:  # its cache is empty
            assert laptop.resolve("wiki.local") == WIKI
            beacons[BOX].announce_names({"wiki.local": PROXY})
            until(lambda: laptop.resolve("wiki.local") == PROXY, "the new address replaces the cached one")
        assert beacons[BOX].taken_names() == ()

        with Links(boards[PI]) as links:
            links.up("eth0")
        until(lambda: beacons[PI].taken_names() == (("wiki.local", PROXY),), "a Pi that missed the edit stays silent")
        assert ask_once("wiki.local") == {PLACES[BOX]: [PROXY]}


@isolated
def test_a_device_keeps_its_name_whether_it_starts_before_the_pis_or_after_them() -> None:
    names = {"nas.local": PROXY, "wiki.local": WIKI}
    taken = (("nas.local", PLACES[BOX]),)
    with switch_with_boards() as boards, ExitStack() as stack:
        with avahi("nas", boards[BOX]):
            beacons = [stack.enter_context(announcing(boards[mac], names)) for mac in (PI, BOARD)]
            until(lambda: len(ask_once("wiki.local")) == 2, "the free name is announced")
            assert [beacon.taken_names() for beacon in beacons] == [taken] * 2
            assert ask_once("nas.local") == {PLACES[BOX]: [PLACES[BOX]]}
        until(lambda: list(ask_once("nas.local").values()) == [[PROXY]] * 2, "its goodbye frees the name")
        assert [beacon.taken_names() for beacon in beacons] == [()] * 2
        with avahi("nas", boards[BOX]) as nas:
            assert nas.name == "nas.local"
            assert [beacon.taken_names() for beacon in beacons] == [taken] * 2
            with avahi("desk") as desk:
                assert desk.resolve("nas.local") == PLACES[BOX]


@isolated
def test_only_multicast_in_the_network_of_the_addresses_is_answered_and_garbage_is_ignored() -> None:
    with (
        switch_with_boards() as boards,
        announcing(boards[BOARD], {"far.local": "10.99.0.60"}),
        announcing(boards[PI], {"wiki.local": WIKI}) as beacon,
    ):
        until(lambda: ask_once("wiki.local"), "it answers")
        assert ask_once("wiki.local", (PLACES[PI], 5353)) == {}
        header = bytes(5) + b"\1" + bytes(6)
        garbage = (b"\4wiki", header + b"\4wiki\5loc", header + b"\4wiki\xc0\x0c\0\1\0\1", b"\xff" * 12 + b"\4wiki")
        assert ask_once("wiki.local", before=garbage) == {PLACES[PI]: [WIKI]}
        assert ask_once("far.local") == {}
        beacon.announce_names({})
        until(lambda: not ask_once("wiki.local"), "it stops")


def ask_by_ipv6(name: str, port: int) -> list[str]:
    """From port 5353, the answer is multicast. From any other, it comes back to that port."""
    query = DNSOutgoing(0)
    query.add_question(DNSQuestion(f"{name}.", 1, 1))
    index = socket.if_nametoindex("eth0")
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as channel, suppress(OSError):  # also: it has no address yet
        channel.bind(("::", port))
        group = socket.inet_pton(socket.AF_INET6, "ff02::fb") + struct.pack("=I", index)
        channel.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group)
        channel.settimeout(0.4)
        channel.sendto(query.packets()[0], ("ff02::fb", 5353, 0, index))
        while not (message := DNSIncoming(channel.recv(9_000))).is_response() or name not in str(message.answers()):
            pass
        return [socket.inet_ntoa(record.address) for record in message.answers() if record.type == 1]
    return []


@isolated
def test_a_query_by_ipv6_gets_the_same_record() -> None:
    with switch_with_boards() as boards, announcing(boards[PI], {"wiki.local": WIKI}):
        until(lambda: ask_by_ipv6("wiki.local", 0) == [WIKI], "an ordinary resolver is answered")
        until(lambda: ask_by_ipv6("wiki.local", 5353) == [WIKI], "the group is answered")
