"""The executor of a virtual Pi without systemd: the real code, with processes in place of units.

    python -m picluster.lab.executor NODE RUN-DIR DIARY

The service `diary` is `picluster.lab.sample_service`. Each of `APPS` only waits until the executor ends.
"""

from __future__ import annotations

import os
import select
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from picluster.agent.system.executor_socket import LAB_SOCKET, ExecutorEnd
from picluster.core.system.clock import BootClock
from picluster.lab.cluster_files import APPS
from picluster.lab.processes import build_lab_environment
from picluster.lab.sample_service import CRASH_CODE
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.start_permits import HUNDREDTH_NS, Permits
from picluster.services.daemon.world import ExecutorDependencies

AMPLE_MEMORY_MB = 1 << 20
IDLE_COMMAND = (sys.executable, "-S", "-c", "import sys; sys.stdin.read()")


class ProcessUnits:
    """A stand-in for systemd and the kernel's process list, with one program for each service. As with the start condition
    of units on a Pi, a program starts only if the lease allows it."""

    def __init__(self, command: Sequence[str], leases: Path) -> None:
        self._command = command
        self._leases = leases
        self._programs: dict[str, subprocess.Popen[bytes]] = {}
        self._restarts: Counter[str] = Counter()

    def start(self, unit: str) -> None:
        """Start the unit's program if its lease allows that and it is not running yet."""
        name = unit.removesuffix(".service")
        allowed_until_ns = int((self._leases / name).read_text(encoding="utf-8").split()[0]) * HUNDREDTH_NS
        if BootClock().now_ns() < allowed_until_ns and not self.pids(name):
            command = IDLE_COMMAND if name in APPS else self._command
            self._programs[name] = subprocess.Popen(command, stdin=subprocess.PIPE, env=build_lab_environment())

    def stop(self, unit: str) -> None:
        name = unit.removesuffix(".service")
        if self.pids(name):
            self._programs[name].terminate()

    def restart(self, unit: str) -> None:
        """Do nothing. Only services that run on every node are restarted, and the lab has none."""

    def request_states(self, units: list[str]) -> None:
        """Do nothing, since the states of the units need no refreshing."""

    def forget(self, unit: str) -> None:
        """Do nothing, since no state of a unit is cached."""

    def read(self) -> bool:
        """Return True, meaning that a unit may have changed: a process can end without a notification."""
        return True

    def state(self, unit: str) -> str:
        """Return `active` if the unit's program runs, else `inactive`. A program that has crashed is restarted first, as
        with `Restart=on-failure`."""
        name = unit.removesuffix(".service")
        if name in self._programs and self._programs[name].poll() == CRASH_CODE:
            del self._programs[name]
            self._restarts[unit] += 1
            self.start(unit)
        return "active" if self.pids(name) else "inactive"

    def read_property(self, unit: str, name: str) -> str:
        return str(self._restarts[unit]) if name == "NRestarts" else ""

    def pids(self, service: str) -> frozenset[int]:
        """Return a set with the PID of the service's program, or an empty set if it does not run."""
        program = self._programs.get(service)
        return frozenset() if program is None or program.poll() is not None else frozenset({program.pid})

    def kill(self, service: str) -> None:
        if self.pids(service):
            self._programs[service].kill()


def main(node: str, run_dir: str, diary: str) -> None:
    """Run the executor of one virtual Pi for ever. The sample service writes to the file `diary`. `run_dir` has the socket
    for the agent, and the leases. This prints `ready` once it is set up."""
    leases = Path(run_dir) / "leases"
    units = ProcessUnits([sys.executable, "-m", "picluster.lab.sample_service", node, diary, str(os.getpid())], leases)
    agent = ExecutorEnd(Path(run_dir) / LAB_SOCKET)
    clock = BootClock()
    world = ExecutorDependencies(
        clock.now_ns,
        agent,
        units,
        units,
        Permits(leases),
        os.path.exists,
        AMPLE_MEMORY_MB,
        log_message,
        log_message,
        detail=units.read_property,
    )
    executor = Executor(world)
    print("ready", flush=True)
    while True:
        executor.turn()
        select.select([agent], [], [], executor.pause_s)


def log_message(message: str) -> None:
    """Write a line to the log. It also stands for a reset of the board, which is not needed here, since no process survives
    SIGKILL."""
    print(f"{time.strftime('%H:%M:%S')} executor {message}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
