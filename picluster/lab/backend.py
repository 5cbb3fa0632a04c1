"""Chooses the kind of lab that this machine supports, and starts and ends it.

However the lab ends (return, error, Ctrl-C, SIGTERM, SIGHUP, SIGKILL), nothing is left behind:

- With namespaces everything runs in a PID namespace. When its first process ends, the kernel kills all others, and removes
  the networks and the file system in memory.
- Without them, `picluster.lab.cleanup_watchdog` kills the programs.
"""

from __future__ import annotations

import enum
import fcntl
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import FrameType

from picluster.errors import LabError
from picluster.lab.cluster_files import Stack
from picluster.lab.loopback import LoopbackWorld
from picluster.lab.world import World

MEMORY_PLACES = ("/dev/shm", "/run", "/mnt", "/srv", "/var/tmp", "/tmp")  # noqa: S108  nothing is written to the real ones
"""Every Linux has one of these directories. A file system in memory is mounted on the first one that has no needed files."""


class Mode(enum.Enum):
    AUTO = "auto"
    NAMESPACES = "namespaces"
    LOOPBACK = "loopback"


@dataclass(frozen=True, slots=True)
class Choice:
    """A mode, and the reason for it, as the end of a sentence."""

    mode: Mode
    reason: str


def choose(wanted: Mode) -> Choice:
    """The mode to use. Raises LabError where namespaces are requested and not available."""
    if wanted is Mode.LOOPBACK:
        return Choice(wanted, "as you asked")
    refused = namespaces_refused()
    if not refused:
        return Choice(Mode.NAMESPACES, "this machine has them, without root" if os.getuid() else "this machine has them")
    if wanted is Mode.NAMESPACES:
        raise LabError(f"namespaces are not available: {refused}. Run the demo with --mode loopback")
    return Choice(Mode.LOOPBACK, refused)


def namespaces_refused() -> str:
    """Why a lab of namespaces cannot run here, as the end of a sentence; empty where it can. Takes about 50 ms."""
    if sys.platform != "linux":
        return f"{sys.platform} has no network namespaces"
    from picluster.core.system.network.namespaces import run_isolated  # noqa: PLC0415  Linux alone has it

    reading, writing = os.pipe()
    try:
        run_isolated(lambda: _try_everything(writing))
    except OSError as error:
        return f"this system forbids user namespaces ({error.strerror})"
    finally:
        os.close(writing)
        with os.fdopen(reading, encoding="utf-8") as words:
            refused = words.read()
    return refused


def _try_everything(writing: int) -> int:
    from picluster.core.system.network.links import Links  # noqa: PLC0415  Linux alone has it
    from picluster.core.system.network.namespaces import NetworkNamespace  # noqa: PLC0415  Linux alone has it

    step = "a file system in memory"
    try:
        memory_place()
        step = "bridges and virtual cables"
        with NetworkNamespace.create() as machine, Links() as links:
            links.add_bridge("switch")
            links.add_veth("port", "eth0", peer_namespace=machine)
            links.attach("port", "switch")
    except OSError as error:
        os.write(writing, f"this system refuses {step} ({error.strerror})".encode())
    return 0


def run_lab(mode: Mode, stack: Stack, body: Callable[[World], int]) -> int:
    """Start a lab, call `body` with it, end the lab, and return the body's exit code."""
    if mode is Mode.NAMESPACES:
        return _run_in_namespaces(lambda: _run_namespace_world(stack, body))
    return _run_loopback_world(stack, body)


def _run_namespace_world(stack: Stack, body: Callable[[World], int]) -> int:
    from picluster.lab.namespaces import NamespaceWorld  # noqa: PLC0415  Linux alone has it

    with NamespaceWorld(stack, memory_place()) as world:
        return body(world)


def _run_loopback_world(stack: Stack, body: Callable[[World], int]) -> int:
    with _orderly_end(), LoopbackWorld(stack) as world:
        return body(world)


def memory_place() -> Path:
    """Mount an empty file system in memory, visible only in this mount namespace, and return its directory."""
    from picluster.core.system.network.namespaces import mount_memory  # noqa: PLC0415  Linux alone has it

    needed = [Path(path).resolve() for path in (sys.prefix, sys.base_prefix, sys.executable, __file__, Path.cwd())]
    for place in map(Path, MEMORY_PLACES):
        if place.is_dir() and not any(path.is_relative_to(place) for path in needed):
            mount_memory(place)
            return place
    raise OSError(0, f"everything lies below {' '.join(MEMORY_PLACES)}")


def _run_in_namespaces(function: Callable[[], int]) -> int:
    """Calls `run_isolated`, and passes signals that end this process on to the one inside. Otherwise that one would be
    killed before it could restore the terminal."""
    from picluster.core.system.network.namespaces import run_isolated  # noqa: PLC0415  Linux alone has it

    reading, writing = os.pipe()

    def inside() -> int:
        os.close(writing)
        with _orderly_end():
            # The kernel sends this process SIGTERM when data arrives in the pipe, or its other end is closed.
            fcntl.fcntl(reading, fcntl.F_SETOWN, os.getpid())
            fcntl.fcntl(reading, fcntl.F_SETSIG, signal.SIGTERM)
            fcntl.fcntl(reading, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)
            return function()

    def pass_on(_number: int, _frame: FrameType | None) -> None:
        os.write(writing, b".")

    # Process 1 of a PID namespace cannot be stopped from within. If Ctrl-Z stopped only the outer process, the shell and the
    # lab would both use the terminal; so Ctrl-Z is ignored.
    with _reacting(pass_on, signal.SIGTERM, signal.SIGHUP), _reacting(signal.SIG_IGN, signal.SIGTSTP):
        try:
            return run_isolated(inside)
        finally:
            os.close(reading)
            os.close(writing)


@contextmanager
def _orderly_end() -> Iterator[None]:
    """Signals that would kill this process at once raise SystemExit instead, so that `finally` blocks run."""

    def leave(number: int, _frame: FrameType | None) -> None:
        sys.exit(128 + number)

    with _reacting(leave, signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        yield


@contextmanager
def _reacting(reaction: Callable[[int, FrameType | None], None] | signal.Handlers, *numbers: int) -> Iterator[None]:
    before = {number: signal.signal(number, reaction) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
