"""Times a program's restart and its takeover after a power cut, by the answers that a client gets."""

from __future__ import annotations

import os
import socket
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from picluster.errors import LabError
from tests.household import clients
from tests.household.home import SERVICES, Home, pause, successor_in, until

PATIENCE_S = 180.0
STEP_S = 0.05
"""Between two attempts of the client, and the longest wait for its connection."""
CALM_S = 60.0
"""How long the successor has been up before the cut. In a home that is weeks."""
RESTARTS = 3
SETTLED_S = 5.0
CARD_FOLDERS = ("var/lib/containers", "var/lib/picluster-volumes")


@dataclass(frozen=True, slots=True)
class Program:
    service: str
    unit: str
    port: int
    ask: Callable[[], object]
    """One request by the program's own protocol. Raises one of `clients.ERRORS`."""


@dataclass(frozen=True, slots=True)
class Takeover:
    """Times are those of `time.monotonic`, which the virtual Pis share."""

    cut_s: float
    started_s: float
    """When systemd began to start the unit on the successor."""
    answered_s: float


def warm_start_s(home: Home, program: Program) -> float:
    """From the start of its unit to its first answer, on the node on which it has just run: the median of some restarts."""
    times_s = []
    for _ in range(RESTARTS):
        holder = _ready(home, program)[0]
        home.run(pause(SETTLED_S))
        home.stage.pi(holder).run("systemctl", "restart", program.unit)  # three stops would count as a failure
        times_s.append(_first_answer_s(home, program) - _started_s(home, holder, program))
    return statistics.median(times_s)


def power_cut(home: Home, program: Program) -> Takeover:
    """The successor has booted with empty caches, and has not run the program since."""
    _reboot_cold(home, _ready(home, program)[1])
    calm_s = time.monotonic() + CALM_S
    holder, successor = _ready(home, program)
    home.run(pause(calm_s - time.monotonic()))
    cut_s = time.monotonic()
    home.world.cut(holder)
    answered_s = _first_answer_s(home, program)
    home.run(pause(3))  # for clients that take longer
    takeover = Takeover(cut_s, _started_s(home, successor, program), answered_s)
    home.world.plug(holder)
    return takeover


def _ready(home: Home, program: Program) -> tuple[str, str]:
    """The node that runs it, and its successor, as soon as it has both."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        report = home.run(home.services())[0].get(program.service, {})
        if successor := successor_in(report):
            _first_answer_s(home, program)
            return next(name for name in SERVICES[program.service].nodes if name != successor), successor
        home.run(pause(1))
    raise LabError(f"{program.service} has had no successor for {PATIENCE_S:.0f} s")


def _reboot_cold(home: Home, name: str) -> None:
    """The lab's cards stay mounted without power, so their files are taken out of the page cache here."""
    home.world.cut(name)
    drop_cached_files(*(home.stage.pi(name).root / folder for folder in CARD_FOLDERS))
    home.world.plug(name)


def drop_cached_files(*folders: Path) -> None:
    for folder in folders:
        for directory, _, files in os.walk(folder):
            for path in (Path(directory, file) for file in files):
                if path.is_file() and not path.is_symlink():
                    with path.open("rb") as file:
                        os.fdatasync(file.fileno())
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _started_s(home: Home, node: str, program: Program) -> float:
    shown = ("systemctl", "show", "--value", "--property=InactiveExitTimestampMonotonic", program.unit)
    return int(home.stage.pi(node).run(*shown)) / 1e6


def _first_answer_s(home: Home, program: Program) -> float:
    answered: list[float] = []
    with _asking(home, program, answered):
        if not home.run(until(lambda: answered, PATIENCE_S))[0]:
            raise LabError(f"{program.service} has not answered for {PATIENCE_S:.0f} s")
    return answered[0]


@contextmanager
def _asking(home: Home, program: Program, answered: list[float]) -> Iterator[None]:
    """A new attempt begins every `STEP_S`, so the client's own pauses do not count."""
    over = threading.Event()

    def attempt() -> None:
        with suppress(*clients.ERRORS):
            socket.create_connection((SERVICES[program.service].address, program.port), STEP_S).close()
            program.ask()
            answered.append(time.monotonic())

    def ask() -> None:
        while not answered and not over.wait(STEP_S):
            threading.Thread(target=attempt, daemon=True).start()

    with home.world.controller.enter():
        thread = threading.Thread(target=ask)
        thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
