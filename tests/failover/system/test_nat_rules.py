"""Ports of containers and port forwards at a floating address answer during the lease alone, as services of the Pi do."""

from __future__ import annotations

import ipaddress
import re
import socket
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.failover.system.gate import Gate
from tests.failover.system.scene import FLOATING, Scene, host_route
from tests.patience import PATIENCE_S, until
from tests.support.isolation import isolated
from tests.support.namespaces import remove_address

pytestmark = pytest.mark.needs("nft")

VIP, OWN, PUBLISHED, ELSEWHERE = str(FLOATING.address), "10.77.0.1", 8080, 7777
PUBLISH = f"""table ip nat {{
    chain prerouting {{ type nat hook prerouting priority dstnat;
        ip daddr {{ {VIP}, {OWN} }} udp dport {PUBLISHED} dnat to 172.17.1.2:80; }}
    chain postrouting {{ type nat hook postrouting priority srcnat; ip saddr 172.17.0.0/16 oifname "eth0" masquerade; }}
}}"""


def container(pi: Links, number: int) -> NetworkNamespace:
    """172.17.NUMBER.2, behind this machine."""
    box = NetworkNamespace.create()
    pi.add_veth(f"box{number}", "eth0", peer_namespace=box)
    pi.add_address(f"box{number}", f"172.17.{number}.1/24")
    pi.up(f"box{number}")
    with Links(box) as inside:
        inside.add_address("eth0", f"172.17.{number}.2/24")
        inside.up("eth0")
        inside.add_default_route("eth0", f"172.17.{number}.1")
    return box


def voice(machine: NetworkNamespace, port: int = 0) -> socket.socket:
    with machine.enter():
        opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    opened.bind(("0.0.0.0", port))
    opened.settimeout(PATIENCE_S)
    return opened


class Conversation:
    """With what is published on the Pi's own address, and on the floating one. What goes through the first comes after what
    would have gone through the second."""

    def __init__(self, client: NetworkNamespace, service: socket.socket) -> None:
        self.floating, self.own, self.service = voice(client), voice(client), service

    def begin(self) -> None:
        self.floating.sendto(b"floating", (VIP, PUBLISHED))
        _, self.asker = self.service.recvfrom(100)
        self.own.sendto(b"own", (OWN, PUBLISHED))
        _, self.witness = self.service.recvfrom(100)

    def is_heard(self) -> bool:
        """Whether a question at the floating address reaches the service."""
        self.floating.sendto(b"floating", (VIP, PUBLISHED))
        self.own.sendto(b"own", (OWN, PUBLISHED))
        heard = self.service.recv(100)
        return heard == b"floating" and self.service.recv(100) == b"own"

    def is_answered(self) -> bool:
        """Whether what the service says of its own accord reaches the client."""
        self.service.sendto(b"floating", self.asker)
        self.service.sendto(b"own", self.witness)
        assert self.own.recv(100) == b"own"
        self.floating.settimeout(0)
        try:
            return self.floating.recv(100) == b"floating"
        except BlockingIOError:
            return False


@isolated
def test_a_published_port_answers_during_the_lease_alone() -> None:
    with Scene() as scene:
        keeper = scene.keeper()
        box, other = container(scene.pi, 1), container(scene.pi, 2)
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")
        subprocess.run(["nft", "--file", "-"], input=PUBLISH, text=True, check=True)
        assert scene.client.reaches(ipaddress.ip_address(OWN))
        service = voice(box, 80)
        scene.take(keeper, FLOATING)
        talk = Conversation(scene.client.namespace, service)
        talk.begin()
        assert talk.is_heard()
        assert talk.is_answered()
        keeper.let_go(FLOATING)
        assert not talk.is_heard()
        assert not talk.is_answered()

        # Containers of this machine reach the address wherever it is, and what is published on this machine as before.
        scene.intruder.links.add_address("eth0", host_route(FLOATING))
        holder, asker = voice(scene.intruder.namespace, ELSEWHERE), voice(other)
        holder.settimeout(0.1)

        def reached() -> bool:
            asker.sendto(b"?", (VIP, ELSEWHERE))
            try:
                return holder.recv(100) == b"?"
            except TimeoutError:
                return False

        until(reached, "the container reaches the new holder")
        asker.sendto(b"from a container", (VIP, PUBLISHED))
        assert service.recv(100) == b"from a container"

        remove_address(scene.intruder.links, "eth0", host_route(FLOATING))
        scene.take(keeper, FLOATING)
        assert talk.is_heard()


@isolated
def test_the_rules_follow_the_address_to_another_interface() -> None:
    with Scene() as scene:
        subprocess.run(["nft", "--file", "-"], input=PUBLISH, text=True, check=True)
        assert scene.client.reaches(ipaddress.ip_address(OWN))
        gate = Gate()
        for interface in ("eth0", "end0"):
            gate.cover(replace(FLOATING, interface=interface))
            listed = subprocess.run(
                ["nft", "list", "table", "inet", "picluster"], capture_output=True, text=True, check=True
            )
            assert set(re.findall(r'iifname "(\w+)"', listed.stdout)) == {interface}
