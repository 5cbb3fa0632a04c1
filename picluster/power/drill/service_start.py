"""Asks the new holder when it took an address, and when each step of a service's start began and ended there.

The agent's events and systemd's timestamps are on the node's CLOCK_MONOTONIC. To put them on the drill's clock, the node
prints that clock a few times, and the drill notes when each line arrives. No line arrives before it was printed, so the
least difference is the best one: it is too large by one trip through the network. The time of day is not used, since a Pi
has no clock that is known to be right.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from picluster.agent.clients.agent_client import AskAgent
from picluster.agent.requests import FollowEvents
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import EventKind
from picluster.core.model.services import RunMode, Service
from picluster.errors import ControlError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

ANSWER_S = 10.0
NS_PER_US = 1_000
PRINT_CLOCK_PROGRAM = "import time; [(print(time.monotonic_ns(), flush=True), time.sleep(0.05)) for _ in range(4)]"
SHOW_UNIT_TIMES = "systemctl show --property=ActiveState,InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic"
COMMANDS = ("ExecCondition", "ExecStart")
"""`systemctl show` has their times in whole seconds only; the bus has microseconds (man 5 org.freedesktop.systemd1)."""


@frozen_dataclass
class ServiceStartTimes:
    """The last start of a service on a node, in nanoseconds of the node's clock. A time is None if it is not known yet."""

    offset_ns: int | None = None
    """The offset that turns a time of the node into the drill's time when it is added."""
    took_ns: int | None = None
    """When the node took the address from the node that was cut."""
    others_ns: int | None = None
    """When the last of the services was active that this one starts `after`."""
    began_ns: int | None = None
    """When systemd began to start the unit. None too if the unit has ended since."""
    volumes: tuple[tuple[int, int], ...] = ()
    """The beginning and the end of the opening of each volume."""
    program_ns: int | None = None
    """When the unit's main command was run, or its container was running."""
    active_ns: int | None = None

    @property
    def started_ms(self) -> float | None:
        """The duration of the start according to systemd, or None if it is unknown."""
        return None if self.began_ns is None or self.active_ns is None else (self.active_ns - self.began_ns) / 1e6


@frozen_dataclass
class _UnitCommand:
    """One command of a unit, with its arguments and the times at which it began and ended."""

    words: tuple[str, ...]
    began_ns: int
    ended_ns: int


def fetch_start_times(
    shell: Shell, service: Service, dependencies: Sequence[Service], cut_node: str, now_ns: Callable[[], int]
) -> ServiceStartTimes:
    """Ask a node when it took a service's address, and when each step of the service's start happened.

    `dependencies` are the services that it starts after, `cut_node` is the previous holder, and `now_ns` is the drill's
    clock. What the node does not tell is left out. Raises AccessError if the node is not reached.
    """
    began_ns, active_ns = send(shell, GetUnitTimes(service.unit)) if service.run is RunMode.ONCE else (None, None)
    start = ServiceStartTimes(
        _measure_clock_offset_ns(shell, now_ns), _fetch_takeover_time_ns(shell, service.address or "", cut_node)
    )
    if began_ns is None:
        return start
    # systemd spawns a unit's first command before it records that the unit has begun to start.
    conditions, main_commands = (
        [command for command in commands if max(command.began_ns, command.ended_ns) >= began_ns]
        for commands in send(shell, GetUnitCommands(service.unit))
    )
    if service.container is None or service.container.oneshot:
        program_ns = main_commands[0].began_ns if main_commands else None
    elif service.container.ready:
        program_ns = send(shell, GetContainerStartTime(service.unit))
    else:
        program_ns = active_ns  # conmon reports that the container runs
    others_ns = [send(shell, GetUnitTimes(other.unit))[1] for other in dependencies]
    return replace(
        start,
        others_ns=max((at_ns for at_ns in others_ns if at_ns is not None and at_ns <= began_ns), default=None),
        began_ns=began_ns,
        volumes=tuple(
            (command.began_ns, command.ended_ns)
            for command in conditions
            if _opens_volume(command, service) and command.ended_ns
        ),
        program_ns=program_ns,
        active_ns=active_ns,
    )


def _opens_volume(command: _UnitCommand, service: Service) -> bool:
    return any(f"volume={volume.name}" in command.words for volume in service.volumes)


class PrintClock(CommandRequest[bool]):
    """Print the node's clock a few times. The answer tells whether that has worked."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        return f"python3 -c {shlex.quote(PRINT_CLOCK_PROGRAM)}"

    def read(self, reply: Reply) -> bool:
        return reply.code == 0


def _measure_clock_offset_ns(shell: Shell, now_ns: Callable[[], int]) -> int | None:
    """Measure the offset from the node's monotonic clock to the drill's clock. Return None if that fails."""
    offsets_ns: list[int] = []

    def record_offset(line: str) -> None:
        with suppress(ValueError):
            offsets_ns.append(now_ns() - int(line))

    return min(offsets_ns, default=None) if send(shell, PrintClock(), record_offset) else None


def _fetch_takeover_time_ns(shell: Shell, address: str, cut_node: str) -> int | None:
    """Return when the node last took the address, by its agent's events, or None unless it took it from the cut node."""
    with suppress(ControlError, KeyError, TypeError):
        for logged in reversed(send(shell, AskAgent(FollowEvents(past=True)))["past"]):
            event = logged["event"]
            if (event["kind"], event["address"]) == (EventKind.TOOK.value, address):
                return int(logged["uptime_us"]) * NS_PER_US if event["node"] == cut_node else None
    return None


class GetUnitTimes(CommandRequest[tuple[int | None, int | None]]):
    """Ask when a unit's present start began, and when it was active."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        return f"{SHOW_UNIT_TIMES} {shlex.quote(self.unit)}"

    def read(self, reply: Reply) -> tuple[int | None, int | None]:
        """Return (when the unit began to start, when it became active) in nanoseconds; each is None if that is unknown."""
        properties = dict(line.split("=", 1) for line in reply.lines if "=" in line)
        with suppress(KeyError, ValueError):
            began_ns = int(properties["InactiveExitTimestampMonotonic"]) * NS_PER_US
            active_ns = int(properties["ActiveEnterTimestampMonotonic"]) * NS_PER_US
            if not reply.code and began_ns and properties["ActiveState"] in ("activating", "active", "reloading"):
                return began_ns, active_ns if active_ns >= began_ns else None
        return None, None


class GetContainerStartTime(CommandRequest[int | None]):
    """Ask when conmon became a unit's main process. The answer is None while that is still the runtime."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        unit = shlex.quote(self.unit)
        name = f'cat "/proc/$(systemctl show --value --property=MainPID {unit})/comm"'
        return f"{name} && systemctl show --value --property=ExecMainStartTimestampMonotonic {unit}"

    def read(self, reply: Reply) -> int | None:
        name, time_us, *_ = (*reply.lines, "", "")
        return int(time_us) * NS_PER_US if name == "conmon" and time_us.isdecimal() else None


class GetUnitCommands(CommandRequest[list[list[_UnitCommand]]]):
    """Get a unit's commands with their times, for each of `COMMANDS`."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        # The unit's name is escaped as in sd_bus_path_encode(3).
        label = re.sub(r"^[0-9]|[^A-Za-z0-9]", lambda match: f"_{ord(match.group()):02x}", self.unit)
        bus_object = f"org.freedesktop.systemd1 /org/freedesktop/systemd1/unit/{label} org.freedesktop.systemd1.Service"
        return f"busctl --json=short get-property {bus_object} {' '.join(COMMANDS)}"

    def read(self, reply: Reply) -> list[list[_UnitCommand]]:
        """Return a list of scheduled commands for each property in `COMMANDS`. All are empty if the reply is unusable."""
        with suppress(KeyError, TypeError, ValueError):
            if not reply.code and len(reply.lines) == len(COMMANDS):
                return [[_parse_unit_command(*fields) for fields in json.loads(line)["data"]] for line in reply.lines]
        return [[] for _ in COMMANDS]


def _parse_unit_command(_path: str, arguments: Sequence[str], _may_fail: bool, *numbers: int) -> _UnitCommand:
    """Convert the fields that systemd's bus gives for one command into its arguments and monotonic times."""
    _, began_us, _, ended_us, *_ = numbers  # each monotonic time follows the same moment as a time of day
    return _UnitCommand(tuple(arguments), began_us * NS_PER_US, ended_us * NS_PER_US)
