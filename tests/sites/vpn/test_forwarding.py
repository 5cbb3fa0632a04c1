"""What a Pi forwards, with the real nftables in network namespaces. Plain links stand for the tunnel and the bridge."""

import os
import re
import shutil
import socket
import subprocess
from contextlib import ExitStack, suppress

import pytest

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.inventory import load
from picluster.provision.node_context import SourceFile
from picluster.sites.vpn.service import RULES, TEMPLATE, find_vpn_service
from tests.sites.outside import run
from tests.support.rulesets import LIST_RULES, read_rules
from tests.support.step_script import StepScript

pytestmark = pytest.mark.needs("root", "nft", "ip")

HOME = """
[cluster]
name = "home"
[network]
subnet = "10.77.0.0/24"
[nodes.pi1]
[addresses.vpn]
address = "10.77.0.100"
[services.vpn]
unit = "wg-quick@picluster.service"
address = "vpn"
run = "everywhere"
ports = ["51820/udp"]
"""
LINKS = {"eth0": "10.77.0", "picluster": "10.213.0", "podman0": "10.88.0", "wlan0": "192.168.5"}
PUBLISH = "table ip podman { chain in { type nat hook prerouting priority -100; tcp dport 8080 dnat to 10.88.0.2:80; }; }"


class Networks:
    """A Pi, and behind each of its links a machine that listens on port 80."""

    def __init__(self, stack):
        self.pi, self.machines = stack.enter_context(NetworkNamespace.create()), {}
        for link, network in LINKS.items():
            machine = self.machines[link] = stack.enter_context(NetworkNamespace.create())
            with machine.enter():
                stack.enter_context(socket.create_server(("", 80)))
                path = f"/proc/{os.getpid()}/fd/{stack.enter_context(open('/proc/thread-self/ns/net')).fileno()}"  # noqa: PTH123, SIM115
            run(self.pi, "ip", "link", "add", link, "up", "type", "veth", "peer", "name", "own", "netns", path)
            run(self.pi, "ip", "address", "add", f"{network}.100/24", "dev", link)
            run(machine, "sh", "-ec", f"ip link set own up; ip address add {network}.2/24 dev own")
            run(machine, "ip", "route", "add", "default", "via", f"{network}.100")
        run(self.pi, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        run(self.pi, "nft", PUBLISH)

    def reaches(self, link, address, port=80, most_s=20):
        with self.machines[link].enter(), suppress(TimeoutError), socket.create_connection((address, port), most_s):
            return True
        return False


@pytest.fixture
def networks():
    with ExitStack() as stack:
        yield Networks(stack)


def test_only_published_ports_of_containers_are_reached(networks, tmp_path):
    assert networks.reaches("eth0", "10.88.0.2")
    inventory = load(f'{HOME}[services.wiki]\nimage = "wiki:1"\naddress = "vpn"', "home.toml")
    run(networks.pi, *StepScript(tmp_path).write_rules(inventory, "pi1"))
    assert networks.reaches("eth0", "10.77.0.100", 8080)
    assert networks.reaches("podman0", "10.77.0.2")
    assert networks.reaches("eth0", "192.168.5.2"), "other forwarding is the owner's matter"
    assert not networks.reaches("eth0", "10.88.0.2", most_s=0.5)


def test_devices_reach_the_home_and_what_the_template_adds(networks, tmp_path):
    inventory = load(f'{HOME}files = {{ "{TEMPLATE}" = "device.conf" }}', "home.toml")
    [(_, unit)] = find_vpn_service(inventory).firewall_files
    scripts = StepScript(tmp_path)

    def start(text, encoding="utf-8"):
        scripts.write_rules(inventory, "pi1", {"device.conf": SourceFile(text.encode(encoding), 0o644)})
        for command in re.findall("^ExecStartPre=(.*)", scripts.redirect(unit), re.MULTILINE):
            if "await-guards" not in command:  # no companion runs here
                run(networks.pi, "sh", "-c", command)

    if shutil.which("iptables"):  # as Docker leaves it
        run(
            networks.pi, "sh", "-ec", "iptables -N DOCKER-USER; iptables -I FORWARD -j DOCKER-USER; iptables -P FORWARD DROP"
        )
    start("AllowedIPs = 172.16.0.0/12\r\nallowedips=999.1.1.1, 192.168.5.1/24, ::/0\r\n", "utf-16")
    assert networks.reaches("picluster", "192.168.5.2")
    start("#AllowedIPs = 0.0.0.0/0\nAllowedIPs = 172.16.0.0/12 # not 192.168.5.0/24\n")
    assert networks.reaches("picluster", "10.77.0.2")
    assert networks.reaches("picluster", "10.77.0.100", 8080)
    assert not networks.reaches("picluster", "192.168.5.2", most_s=0.5)
    assert not networks.reaches("picluster", "10.88.0.2", most_s=0.5)
    start("AllowedIPs = 0.0.0.0/0, ::/0\n")
    assert networks.reaches("picluster", "192.168.5.2")


def test_the_service_loads_the_rules_that_the_node_has_already(networks, tmp_path):
    def list_rules():
        with networks.pi.enter():
            return read_rules(subprocess.check_output(["sh", "-c", LIST_RULES], text=True))

    inventory = load(HOME, "home.toml")
    run(networks.pi, *StepScript(tmp_path).write_rules(inventory, "pi1"))
    derived = list_rules()
    (tmp_path / "own").write_text(dict(find_vpn_service(inventory).made_files)[RULES])
    run(networks.pi, "nft", "-f", str(tmp_path / "own"))
    assert "snat to" in str(derived)
    assert list_rules() == derived
