"""The program that a timer starts, as root: `runner COMMAND-FILE NODE`. systemd starts no second one while it runs.

It runs the scheduled command in its container, and appends the output to the container's log.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import tempfile
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

from picluster.agent.system.control import fetch_local_status
from picluster.core.measures import US_PER_S
from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.portable.processes import Process, capture, start, wait_for_exit
from picluster.core.timed_commands import RunEnding, TimedCommand, TimedRun
from picluster.core.unit_steps import SCRIPT, UnitStep
from picluster.errors import ControlError
from picluster.provision.remote.card.containers import find_first_process
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.runtime.places import log_path
from picluster.services.logs.remote.reader import TIMER_STREAM
from picluster.services.system.container_entry import ContainerCommand, enter_container
from picluster.services.timers.run_decision import PATIENCE_S, AppLocation, Decision, RunDecider
from picluster.services.timers.schedule import parse_schedule
from picluster.services.timers.system.results import forget_result, read_results, write_result

MERGE_ERRORS = ("sh", "-c", 'exec "$@" 2>&1', "-")
PIECE_BYTES = 8_192
DYING_S = 2.0
"""How long to wait for a process that is ending. A container that is stopped kills its commands before it ends itself."""
KILLED = 128 + signal.SIGKILL


def _append_to_log(timed: TimedCommand, output: bytes) -> None:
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


def _execute_timed_command(timed: TimedCommand) -> tuple[RunEnding, int]:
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
            _append_to_log(timed, output)
            last_output = output
            if process.returncode is not None:
                deadline_s += time.monotonic() - writing_since_s  # a slow card must not cost the last lines
    if not last_output.endswith(b"\n"):
        _append_to_log(timed, b"\n")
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


AGENT_FOLDER = Path("/run/picluster")
POLL_S = 2.0
ANSWERING = (ServiceState.RUNNING, ServiceState.UNHEALTHY)


def _find_place(service: str, node: str) -> AppLocation:
    """Ask the local agent where the service runs, as seen from `node`: here, elsewhere, nowhere, stopped or unknown.

    A service that runs everywhere counts as being on the first of its nodes by name.
    """
    try:
        snapshot = fetch_local_status(AGENT_FOLDER).cluster
    except ControlError:
        return AppLocation.UNKNOWN
    view = next((view for view in snapshot.services if view.name == service), None)
    if view is None or view.stopped:
        return AppLocation.STOPPED
    if not snapshot.quorum.is_held:
        return AppLocation.UNKNOWN
    nodes = sorted(report.node for report in view.nodes if report.state in ANSWERING)
    if not nodes:
        return AppLocation.NOWHERE
    if view.run is RunMode.EVERYWHERE:
        return AppLocation.HERE if nodes[0] == node else AppLocation.ELSEWHERE
    if nodes != [node]:
        return AppLocation.ELSEWHERE
    return AppLocation.NOWHERE if capture([SCRIPT, UnitStep.CHECK_PERMIT, service], None).code else AppLocation.HERE


def _was_started_before(service: str, monotonic_s: float) -> bool:
    """Tell whether the service's unit is active or starting, and was started before this monotonic time."""
    properties = "--property=ActiveState,InactiveExitTimestampMonotonic"
    lines = capture(["systemctl", "show", properties, container_unit_name(service)], None).output.split()
    unit = dict(line.split("=", 1) for line in lines)
    is_alive = unit.get("ActiveState") in ("active", "activating")
    return is_alive and int(unit["InactiveExitTimestampMonotonic"]) / US_PER_S < monotonic_s


def _await_turn(timed: TimedCommand, node: str, due_s: int) -> bool:
    """Wait until it is clear whether this node is to run the command that is due, and return whether it is.

    A missed run is recorded. If the app runs elsewhere, this node's old result is deleted. `due_s` is the scheduled minute,
    in seconds since 1970. The wait is counted from then.
    """
    due_monotonic_s = time.monotonic() - (time.time() - due_s)
    turn = RunDecider()
    was_here = False
    while True:
        place = _find_place(timed.service, node)
        was_here |= place is AppLocation.HERE
        now_s = time.monotonic() - due_monotonic_s
        decision = turn.decide(place, now_s, had_container=_was_started_before(timed.service, due_monotonic_s))
        if decision is not Decision.WAIT:
            break
        time.sleep(POLL_S)
    if place is AppLocation.ELSEWHERE:
        forget_result(timed.full_name)  # an old failure would count again when that node has rebooted
    if decision is Decision.SKIP and place is not AppLocation.STOPPED and (was_here or now_s > PATIENCE_S):
        _note_missed_run(timed, due_s)
    return decision is Decision.RUN


def _note_missed_run(timed: TimedCommand, due_s: int) -> None:
    """Log that the run was missed, and store that for the notifier unless the command is due again within an hour.

    `due_s` is the minute for which the run was scheduled, in seconds since 1970.
    """
    run = TimedRun(timed.full_name, due_s, RunEnding.MISSED)
    if not any(is_due(timed, due_s + 60 * minutes) for minutes in range(1, 61)):
        write_result(run)
    _append_to_log(timed, f"{run.describe_ending()}\n".encode())


def is_due(timed: TimedCommand, minute_s: int) -> bool:
    """Tell whether the command's schedule includes this minute, and it has not run for that minute yet.

    systemd also starts the unit for times that have passed: after a long run, and when the clock is set. `minute_s` is the
    start of the minute, in seconds since 1970. The hour that repeats when summer time ends is never due.
    """
    zone = UTC if timed.time_zone == "UTC" else ZoneInfo(timed.time_zone)
    has_run = any((run.full_name, run.due_s) == (timed.full_name, minute_s) for run in read_results())
    moment = datetime.fromtimestamp(minute_s, zone)
    # Only a node that has just booted is woken in the hour that repeats when summer time ends.
    return not has_run and not moment.fold and parse_schedule(timed.schedule).includes(moment)


def main(command_file: str, node: str) -> None:
    """Run the scheduled command in `command_file` if it is due and it is this node's turn, and record the result.

    A failure of the command is no failure of the unit, which would stay failed after the app has moved.
    """
    due_s = int(time.time()) // 60 * 60
    timed = from_plain(TimedCommand, json.loads(Path(command_file).read_bytes()))
    if not (is_due(timed, due_s) and _await_turn(timed, node, due_s)):
        return
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the command ends with this unit
    began_s = time.monotonic()
    try:
        run = TimedRun(timed.full_name, due_s, *_execute_timed_command(timed))
    except KeyboardInterrupt:
        run = TimedRun(timed.full_name, due_s, RunEnding.INTERRUPTED)
    except (Failure, OSError, ValueError) as error:
        _append_to_log(timed, f"{error}\n".encode())
        run = TimedRun(timed.full_name, due_s, RunEnding.NOT_STARTED)
    write_result(run)
    _append_to_log(timed, f"{run.describe_ending()} ({time.monotonic() - began_s:.1f} s)\n".encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
