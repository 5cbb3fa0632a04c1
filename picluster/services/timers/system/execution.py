"""Runs a scheduled command in its container, and appends its output to the container's log."""

from __future__ import annotations

import os
import select
import signal
import sys
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from picluster.core.portable.processes import Process, start, wait_for_exit
from picluster.core.timed_commands import RunEnding, TimedCommand
from picluster.provision.remote.card.containers import find_first_process
from picluster.provision.remote.node import Node
from picluster.runtime.places import log_path
from picluster.services.logs.remote.reader import TIMER_STREAM
from picluster.services.system.container_entry import enter_container
from picluster.services.system.container_process import ContainerCommand

MERGE_ERRORS = ("sh", "-c", 'exec "$@" 2>&1', "-")
PIECE_BYTES = 8_192
DYING_S = 2.0
"""How long to wait for a process that is ending. A container that is stopped kills its commands before it ends itself."""
KILLED = 128 + signal.SIGKILL


def append_to_log(timed: TimedCommand, output: bytes) -> None:
    """Append a scheduled command's output to its container's log, in conmon's format.

    A failure is only printed: a full card must not stop a command, which may be the one that cleans up.
    """
    head = f"{datetime.now(UTC).isoformat(timespec='microseconds')} {TIMER_STREAM}{timed.name}".encode()
    *lines, piece = output.split(b"\n")
    entries = [b"%s F %s\n" % (head, line) for line in lines] + ([b"%s P %s\n" % (head, piece)] if piece else [])
    try:
        with Path(log_path(timed.service)).open("ab", buffering=0) as log:
            log.write(b"".join(entries))
    except OSError as error:
        print(f"the output cannot be kept: {error}", file=sys.stderr)


def execute_timed_command(timed: TimedCommand) -> tuple[RunEnding, int]:
    """Run the command in its container and log its output. Return how it has ended, and its exit code.

    It is killed at its timeout. Raises Failure, OSError or ValueError if it cannot be started.
    """
    entry = enter_container(timed.service)
    command = ContainerCommand(timed.command, timed.environment, timed.user, timed.workdir)
    with tempfile.TemporaryDirectory(dir="/run", prefix="picluster-timer.") as folder:
        pid_file = Path(folder, "pid")
        with entry.prepare_command(command, pid_file) as words, start([*MERGE_ERRORS, *words], errors=False) as process:
            try:
                has_ended = _copy_output(timed, process)
            finally:
                if process.poll() is None:
                    _kill_command(process, pid_file)
    if not has_ended:
        return RunEnding.TIMED_OUT, 0
    if process.returncode == KILLED:
        time.sleep(DYING_S)
    if process.returncode < 0 or (process.returncode and find_first_process(Node(), entry.container) is None):
        return RunEnding.INTERRUPTED, 0
    return RunEnding.EXITED, process.returncode


def _copy_output(timed: TimedCommand, process: Process) -> bool:
    """Copy the command's output to the container's log, and return whether the command has ended before its timeout.

    A child that the command leaves behind may keep the output open.
    """
    assert process.stdout is not None
    deadline_s = time.monotonic() + timed.timeout_s
    last_output = b"\n"
    while time.monotonic() < deadline_s:
        if process.poll() is not None:
            deadline_s = min(deadline_s, time.monotonic() + DYING_S)
        if select.select([process.stdout], [], [], 1.0)[0]:
            if not (output := os.read(process.stdout.fileno(), PIECE_BYTES)):
                break
            writing_since_s = time.monotonic()
            append_to_log(timed, output)
            last_output = output
            if process.returncode is not None:
                deadline_s += time.monotonic() - writing_since_s  # a slow card must not cost the last lines
    if not last_output.endswith(b"\n"):
        append_to_log(timed, b"\n")
    return wait_for_exit(process, max(0.0, deadline_s - time.monotonic()))


def _kill_command(process: Process, pid_file: Path) -> None:
    """Kill the command in `pid_file` with its children, and then crun's `process` if that does not end.

    crun gives the command a session of its own, so its children have its process group.
    """
    for kill in (os.killpg, os.kill):
        with suppress(OSError, ValueError):  # it has ended, or has not begun
            kill(int(pid_file.read_text(encoding="ascii")), signal.SIGKILL)
    if not wait_for_exit(process, DYING_S):
        process.kill()
