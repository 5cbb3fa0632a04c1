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
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING

from picluster.core.frozen import frozen_dataclass
from picluster.errors import LabError
from picluster.lab.cluster_files import Stack

if TYPE_CHECKING:
    from picluster.lab.world import World

MEMORY_MOUNT_POINTS = ("/dev/shm", "/run", "/mnt", "/srv", "/var/tmp", "/tmp")  # noqa: S108  nothing is written to the real ones
"""Every Linux has one of these directories. A file system in memory is mounted on the first one that has no needed files."""


class Mode(enum.Enum):
    """The kind of lab that the demo runs. `AUTO` means namespaces if they work, and loopback otherwise."""

    AUTO = "auto"
    NAMESPACES = "namespaces"
    LOOPBACK = "loopback"


@frozen_dataclass
class ModeChoice:
    """The chosen mode and the reason for it, which is worded as the end of a sentence."""

    mode: Mode
    reason: str


def choose_mode(requested_mode: Mode) -> ModeChoice:
    """Return the mode in which the lab runs on this machine, with the reason. Unless loopback is requested, namespaces are
    tried in a child process; the automatic mode falls back to loopback if they fail.

    Raises LabError if namespaces are requested and not available.
    """
    if requested_mode is Mode.LOOPBACK:
        return ModeChoice(requested_mode, "as requested")
    obstacle = find_namespace_obstacle()
    if not obstacle:
        return ModeChoice(
            Mode.NAMESPACES, "this machine allows them without root" if os.getuid() else "this machine supports them"
        )
    if requested_mode is Mode.NAMESPACES:
        raise LabError(f"namespaces are not available: {obstacle}. Run the demo with --mode loopback")
    return ModeChoice(Mode.LOOPBACK, obstacle)


def find_namespace_obstacle() -> str:
    """Return why a lab of namespaces cannot run on this machine, or an empty string if it can.

    The reason is worded as the end of a sentence. The check creates namespaces in a child process, and takes about 50 ms.
    """
    if sys.platform != "linux":
        return f"{sys.platform} has no network namespaces"
    from picluster.core.system.network.namespaces import run_isolated  # noqa: PLC0415  Linux alone has it

    read_fd, write_fd = os.pipe()
    try:
        run_isolated(lambda: _probe_kernel_features(write_fd))
    except OSError as error:
        return f"this system forbids user namespaces ({error.strerror})"
    finally:
        os.close(write_fd)
        with os.fdopen(read_fd, encoding="utf-8") as pipe:
            obstacle = pipe.read()
    return obstacle


def _probe_kernel_features(write_fd: int) -> int:
    """Try to create a file system in memory, a bridge and a virtual cable, and write any refusal to `write_fd`.

    The returned exit code is always 0.
    """
    from picluster.core.system.network.links import Links  # noqa: PLC0415  Linux alone has it
    from picluster.core.system.network.namespaces import NetworkNamespace  # noqa: PLC0415  Linux alone has it

    feature = "an in-memory file system"
    try:
        mount_memory_directory()
        feature = "bridges and virtual cables"
        with NetworkNamespace.create() as machine, Links() as links:
            links.add_bridge("switch")
            links.add_veth("port", "eth0", peer_namespace=machine)
            links.attach("port", "switch")
    except OSError as error:
        os.write(write_fd, f"this system does not allow {feature} ({error.strerror})".encode())
    return 0


def run_lab(mode: Mode, stack: Stack, body: Callable[[World], int]) -> int:
    """Start a lab, call `body` with it, end the lab, and return the body's exit code."""
    if mode is Mode.NAMESPACES:
        return _run_in_namespaces(lambda: _run_namespace_world(stack, body))
    return _run_loopback_world(stack, body)


def _run_namespace_world(stack: Stack, body: Callable[[World], int]) -> int:
    from picluster.lab.namespaces import NamespaceWorld  # noqa: PLC0415  Linux alone has it

    with NamespaceWorld(stack, mount_memory_directory()) as world:
        return body(world)


def _run_loopback_world(stack: Stack, body: Callable[[World], int]) -> int:
    """Create a `LoopbackWorld`, call `body` with it, close it even after a signal, and return the body's exit code."""
    from picluster.lab.loopback import LoopbackWorld  # noqa: PLC0415  the demo first says that it is starting

    with _exit_cleanly_on_signals(), LoopbackWorld(stack) as world:
        return body(world)


def mount_memory_directory() -> Path:
    """Mount an empty file system in memory, visible only in this mount namespace, and return its directory. It hides the
    first of `MEMORY_MOUNT_POINTS` that exists and contains neither Python, picluster nor the current directory. Raises
    OSError if there is none."""
    from picluster.core.system.network.namespaces import mount_memory  # noqa: PLC0415  Linux alone has it

    needed_paths = [Path(path).resolve() for path in (sys.prefix, sys.base_prefix, sys.executable, __file__, Path.cwd())]
    for mount_point in map(Path, MEMORY_MOUNT_POINTS):
        if mount_point.is_dir() and not any(path.is_relative_to(mount_point) for path in needed_paths):
            mount_memory(mount_point)
            return mount_point
    raise OSError(0, f"everything is under {' '.join(MEMORY_MOUNT_POINTS)}")


def _run_in_namespaces(function: Callable[[], int]) -> int:
    """Run `function` in a child process with new namespaces, and return its exit code.

    SIGTERM and SIGHUP are forwarded to the child. Otherwise it would be killed before it could restore the terminal.
    """
    from picluster.core.system.network.namespaces import run_isolated  # noqa: PLC0415  Linux alone has it

    read_fd, write_fd = os.pipe()

    def run_in_child() -> int:
        os.close(write_fd)
        with _exit_cleanly_on_signals():
            # The kernel sends this process SIGTERM when data arrives in the pipe, or its other end is closed.
            fcntl.fcntl(read_fd, fcntl.F_SETOWN, os.getpid())
            fcntl.fcntl(read_fd, fcntl.F_SETSIG, signal.SIGTERM)
            fcntl.fcntl(read_fd, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)
            return function()

    def forward_signal(_number: int, _frame: FrameType | None) -> None:
        os.write(write_fd, b".")

    # Process 1 of a PID namespace cannot be stopped from within. If Ctrl-Z stopped only the outer process, the shell and the
    # lab would both use the terminal; so Ctrl-Z is ignored.
    with _handle_signals(forward_signal, signal.SIGTERM, signal.SIGHUP), _handle_signals(signal.SIG_IGN, signal.SIGTSTP):
        try:
            return run_isolated(run_in_child)
        finally:
            os.close(read_fd)
            os.close(write_fd)


@contextmanager
def exit_at_once_on_interrupt() -> Iterator[None]:
    """For slow imports, which may swallow or change a KeyboardInterrupt. Nothing is cleaned up."""
    with _handle_signals(lambda number, _frame: os._exit(128 + number), signal.SIGINT):
        yield


@contextmanager
def _exit_cleanly_on_signals() -> Iterator[None]:
    """Turn SIGINT, SIGTERM and SIGHUP into SystemExit within the context, so that `finally` blocks run."""

    def raise_system_exit(number: int, _frame: FrameType | None) -> None:
        sys.exit(128 + number)

    with _handle_signals(raise_system_exit, signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        yield


@contextmanager
def _handle_signals(
    new_handler: Callable[[int, FrameType | None], None] | signal.Handlers, *signal_numbers: int
) -> Iterator[None]:
    """Install a handler for the given signals within the context, and restore the previous handlers afterwards.
    `new_handler` is a function, `SIG_IGN` or `SIG_DFL`."""
    previous_handlers = {number: signal.signal(number, new_handler) for number in signal_numbers}
    try:
        yield
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
