"""Agents that have been running are like agents that have just booted.

A seeded history is played on three Pis with cable and Wi-Fi. Then twins boot on a network of their own, with the same
inventory and the same addresses, and each Pi is compared with its twin. For other histories:

    PICLUSTER_SEED=7 pytest -m scenario tests/scenarios/test_history.py

These differences are intended, and left out:

- which Pi holds an address, since an address stays where it is. Its interface and the number of its holders are compared.
- the order of the gate's rules, each of which is about another address, and the leases in its sets.
- the instance names in mDNS, which are random for each run of an agent.
"""

import ipaddress
import json
import os
import signal
import socket
import subprocess
import time
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.lab.switch import BRIDGE
from picluster.provision.network_settings import SYSCTLS
from tests.agent.support.real import NAMES, RealBench
from tests.needs import need_ipv6
from tests.patience import PATIENCE_S, until
from tests.support.isolation import isolated

SEED = int(os.environ.get("PICLUSTER_SEED") or 11)
REPEATED_STEPS = 6
ETH_P_ALL = 3
AGENT_PORT = (7654).to_bytes(2)


@dataclass
class Home:
    """All that outlasts a reboot: the router's leases and the inventory."""

    leases: dict = field(default_factory=lambda: {name: f"10.77.0.1{name[2]}" for name in NAMES})
    sections: dict = field(default_factory=dict)
    """The edits that are in force, by kind."""


def run_on(pi, line):
    with pi.network.enter():
        return subprocess.run(line.split(), capture_output=True, text=True, check=True).stdout


class Pis(RealBench):
    """Wi-Fi is a second cable to the switch. Addresses and routes come and go as under NetworkManager."""

    def __init__(self, home, network):
        super().__init__(ipv4=False, ipv6=False)
        self.home = home
        self.network = network
        self.write_inventory(more="".join(home.sections.values()))
        for name, pi in self.pis.items():
            with Links() as links:
                links.add_veth(f"air-{name}", "wlan0", peer_namespace=pi.network, peer_mac=f"dc:a6:32:00:01:0{pi.number}")
                links.attach(f"air-{name}", BRIDGE)
            with pi.network.enter():
                for key, value in {**SYSCTLS, "net.ipv6.conf.all.disable_ipv6": "0"}.items():
                    Path("/proc/sys", *key.split(".")).write_text(value)
            run_on(pi, "ip link set wlan0 up")
            run_on(pi, f"ip address add 10.77.0.2{pi.number}/24 dev wlan0 metric 600")
            self.configure_cable(name, "add")

    def configure_cable(self, name, verb):
        run_on(self.pis[name], f"ip address {verb} {self.home.leases[name]}/24 dev eth0 metric 100")

    def is_calm(self):
        return all(
            (status := pi.status()) and all(view["holder"] for view in status["cluster"]["addresses"]) for pi in self.running
        )

    def describe(self):
        """What a look from outside shows, by subject."""
        with ExitStack() as stack, self.network.enter():
            taps = {}
            for name, pi in self.pis.items():
                with pi.network.enter():
                    taps[name] = stack.enter_context(
                        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(ETH_P_ALL))
                    )
            facts = {f"mDNS records of {name}": addresses for name, addresses in self.announced().items()}
            facts |= {f"datagrams of {name}": list_datagram_paths(tap) for name, tap in taps.items()}
        for name, pi in self.pis.items():
            for link in json.loads(run_on(pi, "ip -json -4 address")):
                for address in link["addr_info"]:
                    owner = "a holder" if address["prefixlen"] == 32 else name
                    facts.setdefault(f"{address['local']} on {owner}", []).append(link["ifname"])
            facts[f"routes of {name}"] = sorted(run_on(pi, "ip -4 route").splitlines())
            facts[f"gate of {name}"] = sorted(line.strip() for line in run_on(pi, "nft --terse list ruleset").splitlines())
            cluster = pi.status().get("cluster", {})
            facts[f"peers of {name}"] = {node["name"]: (node["endpoint"], node["note"]) for node in cluster.get("nodes", ())}
            facts[f"notices of {name}"] = cluster.get("notices")
        return facts


def list_datagram_paths(tap):
    """The interfaces and destinations of the datagrams that an agent has sent."""
    paths = set()
    with suppress(BlockingIOError):
        while True:
            packet, (interface, _, direction, *_) = tap.recvfrom(64)
            protocol, destination, udp = {4: (9, slice(16, 20), 20), 6: (6, slice(24, 40), 40)}.get(
                packet[0] >> 4, (0, 0, 0)
            )
            is_agent = udp and packet[protocol] == socket.IPPROTO_UDP and packet[udp : udp + 2] == AGENT_PORT
            if is_agent and direction == socket.PACKET_OUTGOING:
                paths.add(f"{interface} to {ipaddress.ip_address(packet[destination])}")
    return sorted(paths)


class History:
    """Each public method is a step. An edit that is in force is undone by its next step."""

    def __init__(self, pis, chance):
        self._pis = pis
        self._home = pis.home
        self._chance = chance
        self._free_addresses = (f"10.77.0.{number}" for number in range(30, 99))
        self._old_address = None

    def _edit(self, kind, section):
        if not self._home.sections.pop(kind, None):
            self._home.sections[kind] = section
        self._pis.write_inventory(more="".join(self._home.sections.values()))
        self._pis.reload()

    def _change_lease(self, name, address):
        self._pis.configure_cable(name, "delete")
        self._home.leases[name] = address
        self._pis.configure_cable(name, "add")

    def add_address(self):
        candidates = json.dumps(self._chance.sample(NAMES, 2))
        self._edit("extra", f'[addresses.extra]\naddress = "{next(self._free_addresses)}"\ncandidates = {candidates}\n')

    def float_own_address(self):
        if self._old_address:
            self._edit("house", "")
            self._change_lease(*self._old_address)
            self._old_address = None
            return
        name = self._chance.choice(NAMES)
        self._old_address = name, self._home.leases[name]
        self._change_lease(name, next(self._free_addresses))
        self._edit("house", f'[addresses.house]\naddress = "{self._old_address[1]}"\n')

    def name_interface(self):
        self._edit("network", '[network]\ninterface = "eth0"\n')

    def add_node(self):
        self._edit("node", "[nodes.pi4]\n")

    def renew_lease(self):
        self._change_lease(self._chance.choice(NAMES), next(self._free_addresses))

    def freeze_holder(self):
        name = self._pis.holder()
        self._pis.pis[name].agent.send_signal(signal.SIGSTOP)
        other = self._pis.pis[next(other for other in NAMES if other != name)]
        until(lambda: other.holder() not in ("", name), "another Pi takes over")
        self._pis.pis[name].agent.send_signal(signal.SIGCONT)

    def pull_cable(self, names=()):
        names = names or [self._chance.choice(NAMES)]
        for name in names:
            self._pis.switch.down(name)
        time.sleep(2.0)  # NetworkManager keeps the address of a dead link for a few seconds, and the agents fall back first
        for name in names:
            self._pis.configure_cable(name, "delete")
        until(self._pis.is_calm, "each address has a holder")
        for name in names:
            self._pis.switch.up(name)
            self._pis.configure_cable(name, "add")

    def reboot_switch(self):
        self.pull_cable(NAMES)

    def flush_ruleset(self):
        for name in self._chance.sample(NAMES, 2):
            run_on(self._pis.pis[name], "nft flush ruleset")


@pytest.mark.scenario
@pytest.mark.needs("ip", "nft")
@isolated
def test_pis_with_a_history_are_like_pis_that_have_just_booted():
    need_ipv6()
    chance = Random(SEED)
    steps = [name for name in vars(History) if not name.startswith("_")]
    steps += chance.sample(steps, REPEATED_STEPS)
    chance.shuffle(steps)
    home = Home()
    network, other_network = NetworkNamespace.create(), NetworkNamespace.create()
    with network.enter(), Pis(home, network) as pis:
        pis.start()
        history = History(pis, chance)
        for step in steps:
            getattr(history, step)()
            until(pis.is_calm, f"each address has a holder after {step}; seed {SEED}: {steps}")
        with other_network.enter(), Pis(home, other_network) as twins:
            for twin in twins.pis.values():
                twin.start()
            until(twins.is_calm, "the twins hold each address")
            deadline_s = time.monotonic() + PATIENCE_S
            while (differences := compare(pis, twins)) and time.monotonic() < deadline_s:
                pass
        assert not differences, f"seed {SEED}: {steps}\n" + "\n".join(differences)


def compare(pis, twins):
    running, booted = pis.describe(), twins.describe()
    assert all(booted.get(f"datagrams of {name}") for name in NAMES)
    return [
        f"{subject}: {running.get(subject)}, but after a boot {booted.get(subject)}"
        for subject in sorted(running.keys() | booted.keys())
        if running.get(subject) != booted.get(subject)
    ]
