"""A lab of Pis that really boot, with the agent as a systemd service, as on a real Pi. It needs root.

The network between them, the client and the auditor are those of `picluster.lab.namespaces`. Only here, systemd starts the
agent from its unit, with its user, capabilities and sandbox, and restarts it; the watchdog kills a hung agent; a Pi shuts
down and boots again; and `cgroup.freeze` suspends all processes of a Pi at once while its kernel answers ARP.

It runs within `run_isolated(…, users=False)`, so a lab that is killed leaves only empty control groups behind, which the
next lab removes.
"""

from __future__ import annotations

import os
import secrets
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import mount_memory, run_isolated
from picluster.errors import ControlError, LabError
from picluster.lab.backend import mount_memory_directory
from picluster.lab.booted import control_groups, disk, root_system
from picluster.lab.booted.card_storage import CardStorage, reset_loop_queues
from picluster.lab.booted.control_groups import UNLIMITED, ControlGroup
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, SLOW_BYTES_PER_S, Hardware
from picluster.lab.booted.machine import REBOOT_EXIT_CODE, Machine, find_booted_lab_obstacle
from picluster.lab.cluster_files import SERVICE_PORT, Stack
from picluster.lab.namespaces import NamespaceWorld

CONTROLLER = "controller"
"""The user's own machine, which is connected to the switch like all others."""
ROUTER = "10.77.0.1"
"""The default route leads to the switch; there is no network behind it."""
CONTROLLER_MAC = "02:00:00:00:00:04"
CONTROLLER_ADDRESSES = ("10.77.0.4/24", "fd77::4/64")

UNIT = disk.UNIT
SLOW_LINK = ("tbf", "rate", f"{SLOW_BYTES_PER_S}bps", "burst", "64kb", "latency", "20ms")
"""A queue as short as that of a switch (man 8 tc-tbf); tc's `bps` are bytes."""
SHUTDOWN_TIMEOUT_S = 30.0
LONGEST_STALL_S = 120.0
"""The longest allowed stall of a card. A `sync` on this machine waits for a stalled card too."""
WRITE_BACK_S = 30.0
"""A Pi's kernel keeps unsynced data in memory for this long. This machine may keep it longer."""
FIRMWARE_S = 2.0
"""A Pi that reboots is off for this long. Otherwise it could be back within its lease, which no real board is."""
POLL_INTERVAL_S = 0.01


class MachineWorld(NamespaceWorld):
    """A lab of Pis that boot Debian in containers, with picluster installed."""

    description = "booted Debian systems with systemd (systemd-nspawn), on one switch"

    def __init__(self, stack: Stack, directory: Path, hardware: Hardware, *, network_manager: bool = False) -> None:
        """Set up the network, the controller and the shared disk layer. No Pi has power yet.

        `hardware` must be prepared. With `network_manager`, NetworkManager instead of the lab enables each Pi's `eth0` and
        sets its addresses, as on Raspberry Pi OS.
        """
        self._token = secrets.token_hex(4)
        self.hardware = hardware
        self.is_counting = True
        self._slow = hardware.slow or bool(hardware.like)
        self._storage: dict[str, CardStorage] = {}
        """The storage of each Pi's present card."""
        self._network_manager = network_manager
        self._pis: dict[str, Machine] = {}
        self._has_ended = threading.Event()
        super().__init__(stack, directory)
        self._shared = directory / "shared"
        """The layer of the disks that all Pis share."""
        self._shared.mkdir(mode=0o755)
        self._write_shared_layer()
        with Links(self.connect_guest(CONTROLLER, CONTROLLER_MAC, CONTROLLER_ADDRESSES)) as links:
            links.add_default_route("eth0", ROUTER)
        threading.Thread(target=self._write_cards_back, daemon=True).start()

    def pi(self, name: str) -> Machine:
        """Return the machine of the named Pi, which must have had power at least once."""
        return self._pis[name]

    def layers(self, name: str) -> tuple[Path, ...]:
        """Return the directories of the disk layers below a Pi's own files, the topmost first."""
        return self._shared, root_system.cache_directory_of(self.hardware.system_of(name)) / "root"

    def set_client_running(self, *, going: bool) -> None:
        """Resume the client's requests to the floating address if `going` is true, and suspend them otherwise."""
        self.is_counting = going
        self.client.process.send_signal(signal.SIGCONT if going else signal.SIGSTOP)

    def redirect_client(self, address: str) -> None:
        """Replace the client by one that asks this address, and is suspended if the former one was."""
        super().redirect_client(address)
        self.set_client_running(going=self.is_counting)

    def cut_all(self) -> None:
        """Cut the power of all Pis at once: none of them notices that another one is gone."""
        names = list(self.powered)
        for name in names:
            self._switch.down(name)
        for name in names:
            self._end_writing(name, self._powered[name])
        for name in names:
            self._pis[name].kill(wait=False)
        for name in names:
            self.cut(name)

    def plug_all(self) -> None:
        """Give power to all Pis that have none; they boot side by side."""
        for name in self.stack.names:
            if name not in self.powered:
                self.plug(name)

    def slow_down(self) -> None:
        """Limit each card, and each direction of each Pi's link, as `Hardware` says, also after later boots. Raises
        LabError where this machine cannot."""
        self._set_speed(slow=True)

    def speed_up(self) -> None:
        """Remove the speed limits that `slow_down` put on cards and links."""
        self._set_speed(slow=False)

    def stall(self, name: str, seconds: float) -> None:
        """Block all reads and writes of the Pi's card for some seconds, and return at once. Raises LabError."""
        if not 0 < seconds <= LONGEST_STALL_S:
            raise LabError(f"a stall must last more than 0 s and at most {LONGEST_STALL_S:g} s, not {seconds:g} s")
        self._pis[name].stall_disk(self._storage[name].device, seconds)

    def replug(self, name: str) -> None:
        """Connect the Pi's network adapter again, and restore its speed limit if the lab is slowed down."""
        super().replug(name)
        if self._slow:
            self._set_pi_speed(name, slow=True)

    def run_dir(self, name: str) -> Path:
        """Return the directory with the control socket of the Pi's agent, or a missing directory if the Pi is not
        running."""
        try:
            return self._pis[name].host_path_of("/run/picluster")
        except (KeyError, LabError):
            return self.directory / name / "without power"

    def freeze(self, name: str, *, whole: bool = False) -> None:
        """Suspend the Pi's agent or, with `whole`, all processes of the Pi."""
        if whole:
            self._pis[name].freeze()
            self.frozen.add(name)
        else:
            # This does not last long, since the unit has a watchdog.
            self.signal_agent(name, signal.SIGSTOP)

    def thaw(self, name: str) -> None:
        """Resume all processes of the Pi, including an agent that was suspended alone."""
        self._pis[name].thaw()
        # The watchdog may have restarted the agent meanwhile, or be about to; then this signal has no effect.
        with suppress(LabError):
            self.signal_agent(name, signal.SIGCONT)
        self.frozen.discard(name)

    def signal_agent(self, name: str, number: signal.Signals) -> None:
        """Send the agent a signal; its unit decides what follows."""
        self._pis[name].run("systemctl", "kill", f"--signal={number.value}", "--kill-whom=main", UNIT)

    def end_agent(self, name: str, number: signal.Signals = signal.SIGTERM) -> int:
        """Stop the agent with this signal, without a restart. Returns its exit code, or the negative number of the signal
        that ended it."""
        self._agentless.add(name)
        pi = self._pis[name]
        if number is not signal.SIGTERM:
            self.signal_agent(name, number)
        pi.run("systemctl", "stop", UNIT)
        output = pi.run("systemctl", "show", "--property=ExecMainCode,ExecMainStatus", UNIT)
        properties = dict(line.split("=") for line in output.splitlines())
        status = int(properties["ExecMainStatus"])
        return status if properties["ExecMainCode"] == str(os.CLD_EXITED) else -status

    def start_agent(self, name: str) -> None:
        self._pis[name].run("systemctl", "start", UNIT)
        self._agentless.discard(name)

    def reboot(self, name: str) -> None:
        """Shut the Pi down cleanly, wait for that, and power it on again, without waiting for its boot. The wait also ends
        if another Pi shuts down first. Raises LabError after `SHUTDOWN_TIMEOUT_S`."""
        self._pis[name].run("systemctl", "reboot")
        deadline = time.monotonic() + SHUTDOWN_TIMEOUT_S
        while not self.handle_shutdowns():
            if time.monotonic() > deadline:
                raise LabError(f"{name} did not shut down within {SHUTDOWN_TIMEOUT_S:.0f} s. See its log")
            self.client.read_records(POLL_INTERVAL_S)

    def handle_shutdowns(self) -> list[str]:
        """Cut the power of the Pis that have shut down, and return their names. Each that asked for a reboot is powered on
        again after a wait of `FIRMWARE_S`."""
        shut_down_pis = []
        for name, (process,) in list(self._powered.items()):
            if process.poll() is None:
                continue
            shut_down_pis.append(name)
            self.cut(name)
            if process.returncode == REBOOT_EXIT_CODE:
                off_until_s = time.monotonic() + FIRMWARE_S
                while time.monotonic() < off_until_s:
                    self.client.read_records(POLL_INTERVAL_S)
                self.plug(name)
        return shut_down_pis

    def state(self, name: str) -> str:
        """Return the state that a Pi with power reports for itself.

        The string is empty if the state is not known, or if the Pi does not know all other Pis with power yet.
        """
        try:
            states = self.status(name)
        except ControlError:
            return self._find_state_without_agent(name)
        return states[name] if all(other in states for other in self.powered) else ""

    def list_crashed_pis(self) -> tuple[str, ...]:
        """Return the names of the Pis with power whose container has ended with an error."""
        # Another thread may cut a Pi's power meanwhile.
        failed_pis = [
            name for name, (process,) in list(self._powered.items()) if process.poll() not in (None, 0, REBOOT_EXIT_CODE)
        ]
        return tuple(name for name in failed_pis if name in self._powered)

    def close(self) -> None:
        """End all Pis, remove their control groups, and reset the queues of the loop devices."""
        self._has_ended.set()
        super().close()
        for pi in self._pis.values():
            pi.close()
        reset_loop_queues()

    def _boot(self, name: str) -> list[subprocess.Popen[bytes]]:
        """Connect the Pi to the switch, create its machine at the first boot, and boot it. Return its nspawn process in a
        list. Each boot gets a new network namespace, and the speed limits if they are on."""
        pi = self.stack.pi(name)
        managed = self._uses_network_manager(name)
        self._machines[name] = self._connect_new_namespace(name, self._mac_address_of(name), () if managed else pi.addresses)
        if managed:
            with Links(self._machines[name]) as links:
                links.down("eth0")
        if name not in self._pis:
            self._pis[name] = self._install_machine(name)
            if self.hardware.profile:
                self._pis[name].imitate_board(self.hardware.profile, self.directory / f"{name}.meminfo")
        self._storage[name].write_back()  # what was put on it while it had no power
        if self._slow:
            self._set_pi_speed(name, slow=True)
        return [self._pis[name].boot(self._machines[name], self.log(name), self._kernel_arguments_of(name))]

    def _set_speed(self, *, slow: bool) -> None:
        """Apply or remove the speed limits of cards and links, for all Pis with power and for later boots."""
        if slow != self._slow:
            for name in self.powered:
                self._set_pi_speed(name, slow=slow)
            self._slow = slow

    def _set_pi_speed(self, name: str, *, slow: bool) -> None:
        """Apply or remove the speed limit of one Pi's card and, if the hardware has slow links, that of its network link."""
        self._pis[name].limit_disk(self._storage[name].device, self.hardware.card_speed if slow else UNLIMITED)
        if not self.hardware.has_slow_links:
            return
        _limit_link(name, slow=slow)
        with self._machines[name].enter():
            _limit_link("eth0", slow=slow)

    def _write_shared_layer(self) -> None:
        disk.write_software(self._shared, SERVICE_PORT, self.stack.floating, self.hardware.systems)

    def _find_state_without_agent(self, name: str) -> str:  # noqa: ARG002  subclasses use the name
        """Return the state of a Pi whose agent does not answer. In this lab it is unknown, so the string is empty."""
        return ""

    def _uses_network_manager(self, name: str) -> bool:  # noqa: ARG002  subclasses use the name
        return self._network_manager

    def _kernel_arguments_of(self, name: str) -> Sequence[str]:  # noqa: ARG002  subclasses read the Pi's boot partition
        """Return the command line that a Pi's firmware passes to its kernel. It is empty in this lab."""
        return ()

    def _mac_address_of(self, name: str) -> str:
        return self.stack.pi(name).mac

    def _install_machine(self, name: str) -> Machine:
        """Create the Pi's machine with a new card that has the agent's user and configuration, ready for its first boot."""
        machine = self._assemble_machine(name, self._create_card(name))
        disk.create_agent_user(machine.root)
        disk.write_node_files(machine.root, name, self.directory / "cluster.toml", self.directory / "cluster.key")
        if self._network_manager:
            disk.enable_network_manager(machine.root, self.stack.pi(name).addresses)
        return machine

    def _create_card(self, name: str) -> Path:
        """Create an empty card for the Pi, and return its directory. An old card stays, since the kernel may still use
        it."""
        number = sum(1 for _ in self.directory.glob(f"{name}-card-*"))
        home = self.directory / f"{name}-card-{number}"
        self._storage[name] = self._make_storage(home)
        return self._storage[name].home

    def _make_storage(self, home: Path) -> CardStorage:
        return CardStorage(home, root_system.cache_directory_of().parent)

    def _assemble_machine(self, name: str, home: Path) -> Machine:
        return Machine(name, home, list(self.layers(name)), ControlGroup(f"{self._token}-{name}"))

    def _power_off(self, name: str, programs: list[subprocess.Popen[bytes]]) -> None:
        """Disconnect the Pi from the switch, kill all its processes, and remove its network namespace. Unless the Pi has
        shut down, what has not reached its card is lost."""
        self._switch.down(name)
        self._end_writing(name, programs)
        self._pis[name].kill()
        self._switch.unplug(name)
        self._machines.pop(name).close()
        if name in self._storage and not self._has_ended.is_set():
            self._storage[name].remount()
            self._pis[name].mount_disk()

    def _end_writing(self, name: str, programs: list[subprocess.Popen[bytes]]) -> None:
        """Take the power from the Pi's card. This comes before the kill, at which the kernel would write out its volumes."""
        if card := self._storage.get(name):
            with suppress(FileNotFoundError):  # its control group is gone already
                self._pis[name].freeze(wait=False)  # or its programs would see their writes fail
            self._pis[name].limit_disk(card.device, UNLIMITED)  # the Pi is not gone while a write waits
            if programs[0].poll() is not None:
                card.write_back()  # in a container, systemd leaves that out of a shutdown
            card.lose_power()

    def _write_cards_back(self) -> None:
        while not self._has_ended.wait(WRITE_BACK_S):
            for card in list(self._storage.values()):
                threading.Thread(target=card.write_back, daemon=True).start()  # a card may be stalled


def _limit_link(interface: str, *, slow: bool) -> None:
    arguments = ["replace", "dev", interface, "root", *SLOW_LINK] if slow else ["delete", "dev", interface, "root"]
    process = subprocess.run(["tc", "qdisc", *arguments], capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise LabError(f"cannot change the speed of a link. tc reports: {process.stderr.strip()}")


AnyWorld = TypeVar("AnyWorld", bound=MachineWorld)


def run_machines(
    stack: Stack,
    body: Callable[[MachineWorld], int],
    emit: Callable[[str], None],
    *,
    network_manager: bool = False,
    hardware: Hardware = DEFAULT_HARDWARE,
) -> int:
    """Start a lab, call `body` with it, end the lab, and return the body's exit code. Raises LabError where this machine
    cannot run it. With `network_manager`, NetworkManager sets the Pis' addresses instead of the lab."""

    def create_world(directory: Path, prepared_hardware: Hardware) -> MachineWorld:
        return MachineWorld(stack, directory, prepared_hardware, network_manager=network_manager)

    return run_world(create_world, body, emit, hardware)


def run_world(
    create_world: Callable[[Path, Hardware], AnyWorld],
    body: Callable[[AnyWorld], int],
    emit: Callable[[str], None],
    hardware: Hardware = DEFAULT_HARDWARE,
) -> int:
    """Create a lab of booted Pis in new namespaces, call `body` with it, end the lab, and return the body's exit code.

    `create_world` gets a directory for the lab's files, and the prepared hardware. `emit` receives a text for each step that
    may take long. Raises LabError if this machine cannot run the lab.
    """
    obstacle = find_booted_lab_obstacle(hardware)
    if obstacle:
        raise LabError(f"this machine cannot boot virtual Pis: {obstacle}")
    hardware.prepare(emit)
    control_groups.remove_abandoned_groups()

    def run_lab_in_child() -> int:
        directory = mount_memory_directory()
        # nspawn writes the state of its containers to /run; it has to be deleted with them.
        mount_memory(Path("/run"))
        with create_world(directory, hardware) as world:
            return body(world)

    try:
        return run_isolated(run_lab_in_child, users=False)
    finally:
        control_groups.remove_abandoned_groups()
