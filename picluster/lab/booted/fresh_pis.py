"""A lab of Pis with fresh cards: they boot, accept SSH logins, and do not have picluster yet.

    with world.controller.entered():     # processes started here run in the controller's network
        subprocess.run(["picluster", "up", "lab"])

Each Pi has a card of its own, `picluster.lab.booted.stock_system`, of a limited size; so a card can be full, and be
replaced. The names of Pis here, such as `pi1`, are like labels on their cases: the host name depends on the card.

The client that counts answers is suspended until `count` starts it: before there is a floating address it would get no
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
from picluster.lab.booted.hardware import USUAL, Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import CONTROLLER, MachineWorld, run_world
from picluster.lab.booted.stock_system import REPOSITORY, WITNESS_MAC, Card, write_card, write_shared
from picluster.lab.cluster_files import SERVICE_PORT, Stack
from picluster.lab.processes import kill, started

BOOTING_S = 30.0
SSH_S = 0.5
STEP_S = 0.02
SSH_PORT = 22


class FreshWorld(MachineWorld):
    description = "booted Debians as fresh as a card from Raspberry Pi OS (systemd-nspawn), on one switch"

    def __init__(self, stack: Stack, directory: Path, hardware: Hardware, cards: Mapping[str, Card]) -> None:
        """`cards` by the name of the Pi; the others get an ordinary one. `hardware`: see `MachineWorld`."""
        self._cards = {name: cards.get(name, Card()) for name in stack.names}
        super().__init__(stack, directory, hardware)
        served = directory / "packages"
        served.mkdir()
        for debian in root_system.RELEASES:
            system = replace(root_system.LAB, debian=debian)
            with suppress(FileExistsError):  # on Ubuntu all are the same
                (served / root_system.code_name(system)).symlink_to(root_system.served_packages(system))
        self._shop = started(
            "picluster.lab.booted.apt_repository", [str(served), *map(str, REPOSITORY)], directory / "packages.log"
        )
        self.count(going=False)

    @property
    def controller(self) -> NetworkNamespace:
        return self.machine(CONTROLLER)

    def card(self, name: str) -> Card:
        return self._cards[name]

    def address(self, name: str) -> str:
        """A Pi's IPv4 address, without its prefix."""
        return self.stack.pi(name).addresses[0].partition("/")[0]

    def state(self, name: str) -> str:
        """As in other labs; or `fresh` where no agent answers and SSH does; or `named otherwise` where the agent runs with
        another name than the Pi's."""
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
        """Power on all Pis, and wait until they can be reached over SSH; returns how long that took, in s."""
        began = time.monotonic()
        self.plug_all()
        for name in self.stack.names:
            self.until_reached(name)
        return time.monotonic() - began

    def until_reached(self, name: str) -> None:
        """Wait until a Pi can be reached over SSH. Raises LabError after `BOOTING_S`."""
        deadline = time.monotonic() + BOOTING_S
        while not self.is_reached(name):
            if time.monotonic() > deadline or self.crashed():
                raise LabError(f"{name} cannot be reached over SSH within {BOOTING_S:.0f} s. See its log")
            self.tend()
            time.sleep(STEP_S)

    def is_reached(self, name: str) -> bool:
        """Whether the Pi's SSH server answers. The switch asks, which the server does not lock out for it."""
        try:
            with socket.create_connection((self.address(name), SSH_PORT), SSH_S) as asked:
                return asked.recv(4) == b"SSH-"
        except OSError:
            return False

    def fill(self, name: str, left_bytes: int) -> None:
        """Fill the card so that only `left_bytes` are free."""
        self._storage[name].fill(left_bytes)

    def empty(self, name: str) -> None:
        """Undo `fill`."""
        self._storage[name].empty()

    def card_device(self, name: str) -> str:
        """As `major:minor`."""
        return self._storage[name].device

    def written(self, name: str) -> Path:
        """The directory with a card's own layer: all files that differ from the shared ones."""
        return self._storage[name].home / "disk"

    def close(self) -> None:
        super().close()
        kill([self._shop])

    def _write_shared(self) -> None:
        write_shared(self._shared)

    def _without_agent(self, name: str) -> str:
        return "fresh" if self.is_reached(name) else ""

    def _is_managed(self, name: str) -> bool:
        return self._cards[name].network_manager

    def _mac(self, name: str) -> str:
        pi = self.stack.pi(name)
        return pi.mac if self._cards[name].raspberry else f"{WITNESS_MAC}{pi.number:02x}"

    def _installed(self, name: str) -> Machine:
        machine = self._assembled(name, self._new_card(name))
        self._write_own(name, machine.root)
        return machine

    def _write_own(self, name: str, root: Path) -> None:
        """Write the card's own files."""
        write_card(
            root,
            self._cards[name],
            name=name,
            port=SERVICE_PORT,
            floating=self.stack.floating.values(),
            addresses=self.stack.pi(name).addresses,
        )


def run_fresh(
    stack: Stack,
    body: Callable[[FreshWorld], int],
    emit: Callable[[str], None],
    cards: Mapping[str, Card] | None = None,
    hardware: Hardware = USUAL,
) -> int:
    """As `picluster.lab.booted.machines.run_machines`."""
    return run_world(lambda place, prepared: FreshWorld(stack, place, prepared, cards or {}), body, emit, hardware)
