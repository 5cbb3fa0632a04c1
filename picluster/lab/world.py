"""The common base of all labs: power cuts, frozen processes, partitions and losses.

A power cut kills all programs of a Pi at once, before any can send another datagram. On a frozen Pi the agent does not run
(SIGSTOP), while the kernel and the service do, as after a hang, heavy swapping or a bug; if the whole Pi is frozen, only its
kernel runs. A partition cuts the network between two groups of machines, and all carriers stay up.
"""

from __future__ import annotations

import enum
import shutil
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from picluster.agent.configuration import read_keyring
from picluster.agent.observation.entry import open_observer
from picluster.agent.observation.observer import SnapshotFeed
from picluster.agent.requests import GetStatus
from picluster.agent.system.control import ask
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.status import read_status
from picluster.errors import ControlError, LabError
from picluster.failover.system.boot_state import STANDBY_FILE_NAME
from picluster.inventory.files import read_inventory
from picluster.lab.cluster_files import Stack, agent_command
from picluster.lab.processes import ClientFeed, kill_programs, start_module_and_wait, start_program

CLIENT = "client"
ANSWER_TIMEOUT_S = 1.0
"""How long an agent may take to answer a question."""
AGENT_EXIT_TIMEOUT_S = 5.0
"""How long an agent may take to end."""


class Fault(enum.Enum):
    """Faults that not every lab supports."""

    PARTITION = "partition"
    FREEZE = "freeze"
    LOSS = "loss"


class World(ABC):
    """A running stack of virtual Pis. `cannot` has the faults that it does not support, each with the reason; `remarks` has
    those whose results differ from real Pis."""

    description: str
    """What the virtual Pis are, as text for users."""
    cannot: Mapping[Fault, str]
    remarks: Mapping[Fault, str] = {}
    client: ClientFeed
    observer_hosts: tuple[str, ...] = ()
    """The addresses on which an observer has to listen; empty: all."""
    switch: int | None = None
    """The port of the relay between the Pis; None where they have a network."""

    def __init__(self, stack: Stack, directory: Path) -> None:
        """Set up a lab without any Pi that has power. `directory` is empty; its files must be written before the first Pi
        gets power."""
        self.stack = stack
        self.directory = directory
        self.cannot = {}
        self.frozen: set[str] = set()
        self.isolated_pis: frozenset[str] = frozenset()
        """The Pis on the far side of a partition."""
        self.loss_percent = 0
        self.hot: frozenset[str] = frozenset()
        """The Pis whose sensors report a high temperature (`picluster.lab.fake_sensors`)."""
        self._powered: dict[str, list[subprocess.Popen[bytes]]] = {}
        """The programs of each Pi that has power; the agent is the last of them."""
        self._agentless: set[str] = set()
        """Pis with power whose agent was stopped on purpose."""

    @property
    def powered(self) -> Collection[str]:
        return self._powered.keys()

    @property
    def running(self) -> Collection[str]:
        """The Pis that have power, and an agent that was not stopped on purpose."""
        return [name for name in list(self._powered) if name not in self._agentless]  # another thread may plug one in

    def run_dir(self, name: str) -> Path:
        return self.directory / name

    def log(self, name: str) -> Path:
        """Return the path of the log of all programs of a Pi, over all its boots."""
        return self.directory / f"{name}.log"

    @property
    def logs(self) -> tuple[Path, ...]:
        return tuple(map(self.log, (*self.stack.names, CLIENT)))

    def observe(self) -> SnapshotFeed:
        """Start a new observer of the cluster, like that of `picluster watch`, and return its feed of snapshots."""
        inventory = read_inventory(self.directory / "cluster.toml")
        keyring = read_keyring(self.directory / "cluster.key")
        return SnapshotFeed(open_observer(inventory, keyring, self.observer_hosts, self.switch))

    def status(self, name: str) -> dict[str, str]:
        """Ask the Pi's agent for the state of every node, by name. Raises ControlError if the agent does not answer."""
        return {node.name: node.state.value for node in self._read_snapshot(name).nodes}

    def read_floating_addresses(self) -> dict[str, str]:
        """Return the cluster's floating IPv4 addresses by name, from the first agent that answers; empty if none does."""
        for name in sorted(set(self.running) - self.frozen):
            with suppress(ControlError):
                return {view.name: view.address for view in self._read_snapshot(name).addresses if ":" not in view.address}
        return {}

    def _read_snapshot(self, name: str) -> ClusterSnapshot:
        answer = ask(self.run_dir(name), GetStatus(), timeout_s=ANSWER_TIMEOUT_S)
        return read_status(answer.get("status")).cluster

    def plug(self, name: str) -> None:
        """Give the Pi power, so that it boots and its agent is a new incarnation."""
        self._powered[name] = self._boot(name)
        if self.isolated_pis:
            # The Pi has a new cable, and the partition's rules name cables.
            self._apply_partition(self.isolated_pis)

    def cut(self, name: str) -> None:
        """Cut the Pi's power, which kills all its programs at once, ends a freeze, and deletes its standby file. Raises
        KeyError if it has no power."""
        self._power_off(name, self._powered.pop(name))
        # On a real Pi a power cut deletes this file. The record of the voter's grants has to stay, since this machine's
        # clock keeps running.
        (self.directory / name / STANDBY_FILE_NAME).unlink(missing_ok=True)
        self.frozen.discard(name)
        self._agentless.discard(name)

    def freeze(self, name: str, *, whole: bool = False) -> None:
        """Suspend the agent, while everything else continues; with `whole`, suspend all programs of the Pi, so that only its
        kernel runs."""
        for program in self._powered[name] if whole else self._powered[name][-1:]:
            program.send_signal(signal.SIGSTOP)
        self.frozen.add(name)

    def thaw(self, name: str) -> None:
        for program in self._powered[name]:
            program.send_signal(signal.SIGCONT)
        self.frozen.discard(name)

    def end_agent(self, name: str, number: signal.Signals = signal.SIGTERM) -> int:
        """Send the agent a signal that ends it, and wait for that; returns its exit code. The Pi keeps its power."""
        agent = self._powered[name][-1]
        self._agentless.add(name)
        agent.send_signal(number)
        return agent.wait(AGENT_EXIT_TIMEOUT_S)

    def start_agent(self, name: str) -> None:
        """Start an agent that was stopped: a new incarnation, on a Pi that kept running."""
        self._powered[name][-1] = self._restart_agent(name)
        self._agentless.discard(name)

    def partition(self, names: Collection[str]) -> None:
        """Cut these Pis off from the other Pis and the client; they still reach each other."""
        self._apply_partition(names)
        self.isolated_pis = frozenset(names)

    def heal(self) -> None:
        """End the network partition."""
        self._apply_partition(())
        self.isolated_pis = frozenset()

    def set_packet_loss(self, percent: int) -> None:
        """Drop this percentage of the frames between Pis, in each direction. The client's always pass, since it measures
        outages."""
        self._apply_packet_loss(percent)
        self.loss_percent = percent

    def list_crashed_pis(self) -> tuple[str, ...]:
        """Return the names of the Pis with power whose agent has ended by itself, which is an error."""
        return tuple(name for name in self.running if self._powered[name][-1].poll() is not None)

    def copy_logs(self, target: Path) -> None:
        """Copy all logs into the directory `target`. Raises LabError if that is not possible."""
        try:
            target.mkdir(parents=True, exist_ok=True)
            for log in filter(Path.exists, self.logs):
                shutil.copy(log, target)
        except OSError as error:
            raise LabError(f"cannot copy the logs to {target}: {error.strerror}. Choose another directory") from error

    def close(self) -> None:
        """Cut the power of all Pis, and kill the client."""
        for name in list(self._powered):
            self.cut(name)
        kill_programs([self.client.process])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    @property
    def diary(self) -> Path:
        """The file that the service writes to on all Pis."""
        return self.directory / "diary"

    def _start_executor(self, name: str, group: int = 0) -> list[subprocess.Popen[bytes]]:
        """Start the Pi's executor, and return its process in a list. The list is empty if the lab has no service. It joins
        the process group `group` (0 for a new one). This waits until it is ready."""
        if not self.stack.diary:
            return []
        arguments = (name, str(self.run_dir(name)), str(self.diary))
        return [start_module_and_wait("picluster.lab.executor", arguments, self.log(name), group=group)]

    def _start_agent(self, name: str, group: int = 0) -> subprocess.Popen[bytes]:
        """Start the Pi's agent in the process group `group` (0 for a new one), and return its process without waiting."""
        return start_program(agent_command(self.directory, name), self.log(name), group=group)

    @abstractmethod
    def _boot(self, name: str) -> list[subprocess.Popen[bytes]]:
        """Start the Pi's programs, the agent last."""

    @abstractmethod
    def _restart_agent(self, name: str) -> subprocess.Popen[bytes]:
        """Start a new agent on a Pi that has kept its power, and return its process."""

    @abstractmethod
    def _power_off(self, name: str, programs: list[subprocess.Popen[bytes]]) -> None:
        """Disconnect the Pi from the network, and kill its programs."""

    @abstractmethod
    def _apply_partition(self, names: Collection[str]) -> None:
        """Cut these Pis off from the others. No names end the partition."""

    @abstractmethod
    def _apply_packet_loss(self, percent: int) -> None:
        """Make the network drop this percentage of the frames between Pis."""
