"""A lab of network namespaces: each virtual Pi has a kernel network of its own, and a cable to a switch.

    pi1: eth0 ──┐                        ┌── client: sends to the floating address by its ARP cache
    pi2: eth0 ──┼── switch (a bridge) ───┤
    pi3: eth0 ──┘        │               └── auditor: asks all machines at once, on both sides of a partition
                     dashboard

The agents use a real kernel here: netlink, nftables and ARP are those of a Pi. A Pi gets a new namespace at each boot, so no
address and no rule survives a power cut. This lab has to run within `picluster.core.system.network.namespaces.run_isolated`.
"""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.lab.cluster_files import SERVICE_PORT, Stack, write_cluster_files
from picluster.lab.link_faults import Flaws, start_faulty_cable
from picluster.lab.processes import READY_TIMEOUT_S, ClientFeed, kill_programs, start_module_and_wait, start_program
from picluster.lab.switch import Switch
from picluster.lab.world import Fault, World

CLIENT = "client"
AUDITOR = "auditor"
ADDRESSES = {CLIENT: ("10.77.0.2/24", "fd77::2/64"), AUDITOR: ("10.77.0.3/24", "fd77::3/64")}
MACS = {CLIENT: "02:00:00:00:00:02", AUDITOR: "02:00:00:00:00:03"}
AUDITOR_HOST = ("10.77.0.3", 7778)
ETH_P_ARP = 0x0806


class NamespaceWorld(World):
    """A lab in which each Pi is a network namespace, connected to one switch."""

    description = "each Pi has its own network stack, on one switch"

    def __init__(self, stack: Stack, directory: Path) -> None:
        """Write the cluster's files, create the switch, and start the client. No Pi has power yet."""
        super().__init__(stack, directory)
        write_cluster_files(stack, directory)
        self._machines: dict[str, NetworkNamespace] = {}
        self._cables: dict[str, subprocess.Popen[bytes]] = {}
        """The programs that replace faulty cables (`picluster.lab.link_faults`), by machine."""
        self.disabled_ports: set[str] = set()
        """The ports of the switch that are off, also for a Pi that boots."""
        self._switch = Switch()
        obstacle = self._switch.find_filter_obstacle()
        self.cannot = {Fault.PARTITION: obstacle, Fault.LOSS: obstacle} if obstacle else {}
        for name in (CLIENT, AUDITOR):
            self._machines[name] = self._connect_new_namespace(name, MACS[name], ADDRESSES[name])
        self.asked_address = stack.floating["web"]
        self.client = self._start_client()

    def redirect_client(self, address: str) -> None:
        """Replace the client by one that asks this address, and wait until it runs. Its counts begin at zero."""
        kill_programs([self.client.process])
        self.asked_address = address
        self.client = self._start_client()
        self.client.read_records(READY_TIMEOUT_S)

    def machine(self, name: str) -> NetworkNamespace:
        """Return the network namespace of a Pi with power, of the client, or of a guest."""
        return self._machines[name]

    def connect_guest(self, name: str, mac: str, addresses: Collection[str]) -> NetworkNamespace:
        """Connect a guest, a machine that is none of the Pis, to the switch, and return its network namespace. The namespace
        is new, has the IP `addresses`, and is kept among the lab's machines under `name`."""
        self._machines[name] = self._connect_new_namespace(name, mac, addresses)
        return self._machines[name]

    def disconnect_guest(self, name: str) -> None:
        """Disconnect a guest machine from the switch at once, and remove its network namespace."""
        self._switch.unplug(name)
        self._machines.pop(name).close()

    def connect_client(self, name: str, mac: str, addresses: Collection[str]) -> ClientFeed:
        """Start another ordinary client, for instance on the other side of a partition. The caller has to end it. It runs on
        a new guest machine, whose own hardware and IP addresses are `mac` and `addresses`."""
        with self.connect_guest(name, mac, addresses).enter():
            return ClientFeed(start_program(self._client_command(), self.log(name), reading=True), self.stack.names)

    def block(self, directions: Iterable[tuple[str, str]]) -> None:
        """Drop all frames from the first machine of each pair in `directions` to the second, until `heal`. This replaces
        what was blocked before."""
        self._switch.block(directions)

    def unplug(self, name: str) -> None:
        """Remove the network adapter of a Pi with its `eth0`. The Pi keeps its power."""
        self._switch.unplug(name)

    def replug(self, name: str) -> None:
        """Connect the Pi's network adapter again after `unplug`, with the same hardware address."""
        pi = self.stack.pi(name)
        self._switch.plug(name, self._machines[name], pi.mac, pi.addresses)

    def set_carrier(self, name: str, *, up: bool) -> None:
        """Plug the named machine's network cable in at the switch if `up` is true, and otherwise unplug it."""
        if up:
            self._switch.up(name)
        else:
            self._switch.down(name)

    def switch_off(self, *pis: str) -> None:
        """Turn off the switch ports of these Pis. If no Pi is named, turn off all ports, as when the switch reboots."""
        self.disabled_ports.update(pis or (*self.stack.names, *self._machines))
        for port in self.disabled_ports.intersection(self._machines):
            self._switch.down(port)

    def switch_on(self, *pis: str) -> None:
        """Turn on the switch ports of these Pis, or of all if none is named. The ports of clients and guests are always
        turned on."""
        still_off = self.disabled_ports.intersection(self.stack.names).difference(pis or self.stack.names)
        for port in (self.disabled_ports - still_off).intersection(self._machines):
            self._switch.up(port)
        self.disabled_ports = still_off

    def insert_faulty_cable(self, name: str, flaws: Flaws) -> None:
        """Replace the machine's cable by a faulty one, in both directions."""
        self._cables[name] = start_faulty_cable(partial(self._switch.splice, name), self.log(name), flaws)

    def remove_faulty_cable(self, name: str) -> None:
        kill_programs([self._cables.pop(name)])
        self._switch.unsplice(name)

    def close(self) -> None:
        super().close()
        kill_programs(self._cables.values())
        self._switch.close()
        for machine in self._machines.values():
            machine.close()

    def _start_client(self) -> ClientFeed:
        """Start the program of the client and the auditor, and return the feed of its records."""
        with self._machines[AUDITOR].enter():
            wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ETH_P_ARP))
            answers = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with wire, answers, self._machines[CLIENT].enter():
            wire.bind(("eth0", ETH_P_ARP))
            answers.bind(AUDITOR_HOST)
            command = [*self._client_command(), "--audit", str(wire.fileno()), str(answers.fileno())]
            inherited_fds = (wire.fileno(), answers.fileno())
            return ClientFeed(start_program(command, self.log(CLIENT), keep=inherited_fds, reading=True), self.stack.names)

    def _client_command(self) -> list[str]:
        target = (self.asked_address, str(SERVICE_PORT))
        return [sys.executable, "-m", "picluster.lab.client", *target, "--nodes", *self.stack.names]

    def _boot(self, name: str) -> list[subprocess.Popen[bytes]]:
        """Connect a new network namespace for the Pi, start its responder, executor and agent there, and return the
        processes."""
        pi = self.stack.pi(name)
        self._machines[name] = self._connect_new_namespace(name, pi.mac, pi.addresses)
        with self._machines[name].enter():
            arguments = [name, str(SERVICE_PORT), *self.stack.floating.values()]
            responder = start_module_and_wait("picluster.lab.responder", arguments, self.log(name))
            return [responder, *self._start_executor(name), self._start_agent(name)]

    def _restart_agent(self, name: str) -> subprocess.Popen[bytes]:
        with self._machines[name].enter():
            return self._start_agent(name)

    def _connect_new_namespace(self, port: str, mac: str, addresses: Collection[str]) -> NetworkNamespace:
        """Create a network namespace with these addresses, connect it to a port of the switch, and return it. A port in
        `disabled_ports` is left without a link."""
        machine = NetworkNamespace.create()
        with machine.enter(), suppress(OSError):
            # Skips duplicate address detection (RFC 4862 section 5.4), so that link-local addresses work without a wait of a
            # second. Some containers forbid this, which only delays them.
            Path("/proc/sys/net/ipv6/conf/default/accept_dad").write_text("0", encoding="ascii")
        self._switch.plug(port, machine, mac, addresses)
        if port in self.disabled_ports:
            self._switch.down(port)
        return machine

    def _power_off(self, name: str, programs: list[subprocess.Popen[bytes]]) -> None:
        """Disconnect the Pi from the switch, kill its programs, and remove its network namespace."""
        # The link goes down first, so that programs that are killed cannot send a last packet.
        self._switch.down(name)
        kill_programs(programs)
        self._switch.unplug(name)
        self._machines.pop(name).close()

    def _apply_partition(self, names: Collection[str]) -> None:
        """Make the switch cut these Pis off from the other Pis and the client. No names end the partition."""
        others = [name for name in self.powered if name not in names]
        self._switch.partition([name for name in names if name in self.powered], [*others, CLIENT])

    def _apply_packet_loss(self, percent: int) -> None:
        """Make the switch drop this percentage of all frames, except those of the client and the auditor."""
        self._switch.set_packet_loss(percent, spared=[CLIENT, AUDITOR])
