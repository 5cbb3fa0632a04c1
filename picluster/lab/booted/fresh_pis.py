"""A lab of Pis with fresh cards: they boot, accept SSH logins, and do not have picluster yet.

    with world.controller.enter():     # processes started here run in the controller's network
        subprocess.run(["picluster", "up", "lab"])

Each Pi has a card of its own, `picluster.lab.booted.stock_system`, of a limited size; so a card can be full, and be
replaced. The names of Pis here, such as `pi1`, are like labels on their cases: the host name depends on the card.

The client that counts answers is suspended until a caller resumes it: before there is a floating address it would get no
answers, and only take CPU time from measurements.

All Pis share this machine's kernel: their clocks cannot be wrong, and they have no access to /proc/sysrq-trigger. But
`reboot --force --force` resets a Pi at once, as its key `b` would.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.errors import LabError
from picluster.lab.booted import root_system
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import CONTROLLER, MachineWorld, run_world
from picluster.lab.booted.stock_system import REPOSITORY, WITNESS_MAC, Card, write_card, write_shared_layer
from picluster.lab.cluster_files import SERVICE_PORT, Stack
from picluster.lab.processes import kill_programs, start_module_and_wait
from picluster.lab.responder import EVERY_ADDRESS

BOOT_TIMEOUT_S = 30.0
SSH_TIMEOUT_S = 0.5
POLL_INTERVAL_S = 0.02
SSH_PORT = 22


class FreshWorld(MachineWorld):
    """A lab of booted Pis on which picluster is not installed yet."""

    description = "booted Debian systems, like a fresh Raspberry Pi OS card (systemd-nspawn), on one switch"

    def __init__(self, stack: Stack, directory: Path, hardware: Hardware, cards: Mapping[str, Card]) -> None:
        """Set up the lab, start its apt repository, and suspend its client.

        `cards` has cards by the name of the Pi; other Pis get an ordinary card. `hardware` must be prepared.
        """
        self._cards = {name: cards.get(name, Card()) for name in stack.names}
        super().__init__(stack, directory, hardware)
        packages_dir = directory / "packages"
        packages_dir.mkdir()
        for debian in root_system.RELEASES:
            system = replace(root_system.LAB, debian=debian)
            with suppress(FileExistsError):  # on Ubuntu all releases have the same code name
                (packages_dir / root_system.code_name(system)).symlink_to(root_system.repository_directory_of(system))
        self._apt_server = start_module_and_wait(
            "picluster.lab.booted.apt_repository", [str(packages_dir), *map(str, REPOSITORY)], directory / "packages.log"
        )
        self.set_client_running(going=False)

    @property
    def controller(self) -> NetworkNamespace:
        """The network namespace in which the controller's commands run."""
        return self.machine(CONTROLLER)

    def card(self, name: str) -> Card:
        return self._cards[name]

    def address(self, name: str) -> str:
        """Return the named Pi's IPv4 address, without its prefix length."""
        return self.stack.pi(name).addresses[0].partition("/")[0]

    def state(self, name: str) -> str:
        """Return the state that the Pi's agent reports for itself, or an empty string if it is not known yet.

        The state is `fresh` if SSH answers and no agent does, and `named otherwise` if the agent runs under another name
        than the Pi's.
        """
        try:
            return super().state(name)
        except KeyError:
            return "named otherwise"

    def flash(self, name: str, card: Card | None = None) -> None:
        """Put a new card into a Pi, of the same kind if none is given. The content of the old one is lost. The Pi has no
        power afterwards."""
        if name in self.powered:
            self.cut(name)
        if name in self._pis:
            self._pis.pop(name).close()
        self._cards[name] = card or self._cards[name]

    def boot_all(self) -> float:
        """Power on all Pis, wait until they can be reached over SSH, and return the seconds that this took."""
        started_s = time.monotonic()
        self.plug_all()
        for name in self.stack.names:
            self.wait_for_ssh(name)
        return time.monotonic() - started_s

    def wait_for_ssh(self, name: str) -> None:
        """Wait until a Pi can be reached over SSH, and carry out the Pis' reboots and shutdowns meanwhile. Raises LabError
        after `BOOT_TIMEOUT_S`, or as soon as any Pi has crashed."""
        deadline = time.monotonic() + BOOT_TIMEOUT_S
        while not self.is_ssh_reachable(name):
            if time.monotonic() > deadline or self.list_crashed_pis():
                raise LabError(f"{name} was not reachable over SSH within {BOOT_TIMEOUT_S:.0f} s. See its log")
            self.handle_shutdowns()
            time.sleep(POLL_INTERVAL_S)

    def is_ssh_reachable(self, name: str) -> bool:
        """Return whether the Pi's SSH server answers. The probe comes from the switch, which the server never locks out."""
        try:
            with socket.create_connection((self.address(name), SSH_PORT), SSH_TIMEOUT_S) as connection:
                return connection.recv(4) == b"SSH-"
        except OSError:
            return False

    def fill_card(self, name: str, left_bytes: int) -> None:
        self._storage[name].fill(left_bytes)

    def remove_card_filler(self, name: str) -> None:
        self._storage[name].remove_filler()

    def card_device(self, name: str) -> str:
        """Return the numbers of the block device of the Pi's card, as `major:minor`."""
        return self._storage[name].device

    def card_layer_of(self, name: str) -> Path:
        """Return the directory with the card's own layer, which has all files that differ from the shared ones."""
        return self._storage[name].home / "disk"

    def close(self) -> None:
        super().close()
        kill_programs([self._apt_server])

    def _write_shared_layer(self) -> None:
        write_shared_layer(self._shared)

    def _find_state_without_agent(self, name: str) -> str:
        """Return the state of a Pi whose agent does not answer: `fresh` if SSH answers, else an empty string."""
        return "fresh" if self.is_ssh_reachable(name) else ""

    def _uses_network_manager(self, name: str) -> bool:
        return self._cards[name].network_manager

    def _mac_address_of(self, name: str) -> str:
        """Return the Pi's hardware address, which has a Raspberry Pi prefix only if its card has Raspberry Pi OS."""
        pi = self.stack.pi(name)
        return pi.mac if self._cards[name].raspberry else f"{WITNESS_MAC}{pi.number:02x}"

    def _install_machine(self, name: str) -> Machine:
        """Create the Pi's machine with a freshly flashed card, ready for its first boot."""
        machine = self._assemble_machine(name, self._create_card(name))
        self._write_card_files(name, machine.root)
        return machine

    def _write_card_files(self, name: str, root: Path) -> None:
        """Write the files that belong to this Pi's card alone, such as its host name and user, below `root`."""
        write_card(
            root,
            self._cards[name],
            name=name,
            port=SERVICE_PORT,
            floating=(EVERY_ADDRESS,),
            addresses=self.stack.pi(name).addresses,
        )


def run_fresh_lab(
    stack: Stack,
    body: Callable[[FreshWorld], int],
    emit: Callable[[str], None],
    cards: Mapping[str, Card] | None = None,
    hardware: Hardware = DEFAULT_HARDWARE,
) -> int:
    """Start a lab of Pis with fresh cards, call `body` with it, end the lab, and return the body's exit code.

    Raises LabError if this machine cannot run the lab.
    """
    return run_world(
        lambda directory, prepared_hardware: FreshWorld(stack, directory, prepared_hardware, cards or {}),
        body,
        emit,
        hardware,
    )
