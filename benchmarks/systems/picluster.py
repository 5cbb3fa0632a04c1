"""picluster's own agent, with one of its presets (docs/concepts/failover.md). All else is as in `picluster demo`."""

from __future__ import annotations

import subprocess
from pathlib import Path

from benchmarks.small_board import SmallBoard
from benchmarks.systems.machines import Machines
from picluster.agent.requests import Activate, Standby
from picluster.agent.system.control import ask

ANSWER_S = 5.0


class PiclusterMachines(Machines):
    def __init__(self, size: int, directory: Path, preset: str, *, service: bool = False) -> None:
        super().__init__(size, directory, service=service)
        inventory = directory / "cluster.toml"
        text = inventory.read_text(encoding="utf-8")
        inventory.write_text(f'{text}\n[failover]\npreset = "{preset}"\n', encoding="utf-8")

    def standby(self, name: str, *, on: bool) -> None:
        """As `picluster standby` and `picluster active` do."""
        ask(self.run_dir(name), Standby() if on else Activate(), timeout_s=ANSWER_S)


class SmallPiclusterMachines(PiclusterMachines):
    """Each agent has the processor of a small board. The service and the client have all of this machine's."""

    def __init__(self, size: int, directory: Path, preset: str) -> None:
        super().__init__(size, directory, preset)
        self._boards: dict[str, SmallBoard] = {}

    def _start_agent(self, name: str, group: int = 0) -> subprocess.Popen[bytes]:
        if name not in self._boards:
            self._boards[name] = SmallBoard(name)
        process = super()._start_agent(name, group)
        self._boards[name].enter(process.pid)
        return process

    def close(self) -> None:
        super().close()
        for board in self._boards.values():
            board.close()
