"""A lab of plain processes on 127.0.0.1, for machines without network namespaces (macOS, restricted Linux).

A floating address is a UDP port here that only its holder binds, and the holder's agent answers on it. The agents, mDNS and
the rules are the real ones. The network between the Pis is a relay (`picluster.lab.relay`) for all their datagrams.
The client sends to the port directly, so it reaches the holder on either side of a partition. The kernel's gate is missing;
`remarks` has the differences that follow.
"""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Collection, Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from picluster.errors import LabError
from picluster.lab.cleanup_watchdog import CleanupWatchdog
from picluster.lab.cluster_files import Stack, write_cluster_files
from picluster.lab.processes import ClientFeed, kill_programs, start_module_and_wait, start_program
from picluster.lab.world import CLIENT, Fault, World

HOST = "127.0.0.1"
RELAY = "relay"
RELAY_DEAD = "the relay between the Pis has died, so network faults cannot be injected. Start the demo again"


class LoopbackWorld(World):
    """A lab whose Pis are plain processes on 127.0.0.1."""

    description = "the Pis are processes, and their address is a local port"
    observer_hosts = (HOST,)
    remarks: Mapping[Fault, str] = {
        Fault.PARTITION: "the client stays on the holder's side here, and gets answers until the lease ends; "
        "if it were cut off too, the outage would last the whole lease (--mode namespaces)",
        Fault.FREEZE: "a frozen process keeps its port until it thaws, so here the outage lasts as long as the freeze; "
        "it is shorter if the kernel enforces the lease (--mode namespaces)",
    }

    def __init__(self, stack: Stack) -> None:
        """Choose ports, write the cluster's files, and start the watchdog, the relay and the client. No Pi has power
        yet."""
        self._watchdog = CleanupWatchdog()
        # All labs of this machine share one loopback interface, and receive each other's mDNS there.
        super().__init__(replace(stack, cluster=f"lab-{self._watchdog.group}"), self._watchdog.directory)
        self.switch, *ports = find_free_ports(1 + stack.size + len(stack.floating))
        floating_ports = dict(zip(stack.floating, ports, strict=False))
        port_entries = ", ".join(f"{name} = {port}" for name, port in floating_ports.items())
        agent_settings = (
            f'mode = "loopback"\nhosts = ["{HOST}"]\n[loopback]\nports = {{ {port_entries} }}\nswitch = {self.switch}'
        )
        self._ports = dict(zip(stack.names, ports[len(floating_ports) :], strict=True))
        write_cluster_files(self.stack, self.directory, self._ports, dict.fromkeys(stack.names, agent_settings))
        relay_arguments = map(str, (self.switch, *self._ports.values()))
        self._relay = start_module_and_wait(
            "picluster.lab.relay", relay_arguments, self.log(RELAY), group=self._watchdog.group, writing=True
        )
        command = [sys.executable, "-m", "picluster.lab.client", HOST, str(floating_ports["web"]), "--nodes", *stack.names]
        client = start_program(command, self.log(CLIENT), group=self._watchdog.group, reading=True)
        self.client = ClientFeed(client, stack.names)

    @property
    def logs(self) -> tuple[Path, ...]:
        return (*super().logs, self.log(RELAY))

    def close(self) -> None:
        super().close()
        kill_programs([self._relay])
        self._watchdog.close()

    def _boot(self, name: str) -> list[subprocess.Popen[bytes]]:
        """Start the Pi's executor, if the lab has a service, and its agent. Return the processes."""
        return [*self._start_executor(name, self._watchdog.group), self._start_agent(name, self._watchdog.group)]

    def _restart_agent(self, name: str) -> subprocess.Popen[bytes]:
        return self._start_agent(name, self._watchdog.group)

    def _power_off(self, _name: str, programs: list[subprocess.Popen[bytes]]) -> None:
        """Kill the Pi's programs."""
        kill_programs(programs)

    def _apply_partition(self, names: Collection[str]) -> None:
        """Make the relay drop all datagrams between these Pis and the others. No names end the partition."""
        self._send_relay_order("part", *(self._ports[name] for name in names))

    def _apply_packet_loss(self, percent: int) -> None:
        """Make the relay drop this percentage of the datagrams between Pis."""
        self._send_relay_order("lose", percent)

    def _send_relay_order(self, verb: str, *numbers: int) -> None:
        """Send an order to the relay, and wait until it has taken effect. Raises LabError if the relay has died. `verb` is
        `part`, with the ports to set apart as `numbers`, or `lose`, with the loss in percent."""
        orders = self._relay.stdin
        answers = self._relay.stdout
        assert orders is not None
        assert answers is not None
        try:
            orders.write(" ".join([verb, *map(str, numbers)]).encode() + b"\n")
        except BrokenPipeError:
            raise LabError(RELAY_DEAD) from None
        if not answers.readline():
            raise LabError(RELAY_DEAD)


def find_free_ports(count: int) -> list[int]:
    """Return `count` different UDP ports that are free at the moment."""
    with ExitStack() as open_sockets:
        ports = []
        for _ in range(count):
            probe = open_sockets.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            probe.bind((HOST, 0))
            ports.append(int(probe.getsockname()[1]))
        return ports
