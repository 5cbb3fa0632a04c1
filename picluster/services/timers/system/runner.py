"""The program that a timer starts, as root: `runner COMMAND-FILE NODE`. systemd starts no second one while it runs."""

from __future__ import annotations

import json
import signal
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from zoneinfo import ZoneInfo

from picluster.agent.system.control import fetch_local_status
from picluster.core.measures import US_PER_S
from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.portable.processes import capture
from picluster.core.timed_commands import RunEnding, TimedCommand, TimedRun
from picluster.core.unit_steps import SCRIPT, UnitStep
from picluster.errors import ControlError
from picluster.provision.remote.failure import Failure
from picluster.services.timers.run_decision import PATIENCE_S, AppLocation, Decision, RunDecider
from picluster.services.timers.schedule import parse_schedule
from picluster.services.timers.system.execution import append_to_log, execute_timed_command
from picluster.services.timers.system.results import forget_result, read_results, write_result

AGENT_FOLDER = Path("/run/picluster")
POLL_S = 2.0
ANSWERING = (ServiceState.RUNNING, ServiceState.UNHEALTHY)


def find_place(service: str, node: str) -> AppLocation:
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


def was_started_before(service: str, monotonic_s: float) -> bool:
    """Tell whether the service's unit is active or starting, and was started before this monotonic time."""
    properties = "--property=ActiveState,InactiveExitTimestampMonotonic"
    lines = capture(["systemctl", "show", properties, container_unit_name(service)], None).output.split()
    unit = dict(line.split("=", 1) for line in lines)
    is_alive = unit.get("ActiveState") in ("active", "activating")
    return is_alive and int(unit["InactiveExitTimestampMonotonic"]) / US_PER_S < monotonic_s


def await_turn(timed: TimedCommand, node: str, due_s: int) -> bool:
    """Wait until it is clear whether this node is to run the command that is due, and return whether it is.

    A missed run is recorded. If the app runs elsewhere, this node's old result is deleted. `due_s` is the scheduled minute,
    in seconds since 1970. The wait is counted from then.
    """
    due_monotonic_s = time.monotonic() - (time.time() - due_s)
    turn = RunDecider()
    was_here = False
    while True:
        place = find_place(timed.service, node)
        was_here |= place is AppLocation.HERE
        now_s = time.monotonic() - due_monotonic_s
        decision = turn.decide(place, now_s, had_container=was_started_before(timed.service, due_monotonic_s))
        if decision is not Decision.WAIT:
            break
        time.sleep(POLL_S)
    if place is AppLocation.ELSEWHERE:
        forget_result(timed.full_name)  # an old failure would count again when that node has rebooted
    if decision is Decision.SKIP and place is not AppLocation.STOPPED and (was_here or now_s > PATIENCE_S):
        note_missed_run(timed, due_s)
    return decision is Decision.RUN


def note_missed_run(timed: TimedCommand, due_s: int) -> None:
    """Log that the run was missed, and store that for the notifier unless the command is due again within an hour.

    `due_s` is the minute for which the run was scheduled, in seconds since 1970.
    """
    run = TimedRun(timed.full_name, due_s, RunEnding.MISSED)
    if not any(is_due(timed, due_s + 60 * minutes) for minutes in range(1, 61)):
        write_result(run)
    append_to_log(timed, f"{run.describe_ending()}\n".encode())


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
    if not (is_due(timed, due_s) and await_turn(timed, node, due_s)):
        return
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the command ends with this unit
    began_s = time.monotonic()
    try:
        run = TimedRun(timed.full_name, due_s, *execute_timed_command(timed))
    except KeyboardInterrupt:
        run = TimedRun(timed.full_name, due_s, RunEnding.INTERRUPTED)
    except (Failure, OSError, ValueError) as error:
        append_to_log(timed, f"{error}\n".encode())
        run = TimedRun(timed.full_name, due_s, RunEnding.NOT_STARTED)
    write_result(run)
    append_to_log(timed, f"{run.describe_ending()} ({time.monotonic() - began_s:.1f} s)\n".encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
