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
from dataclasses import dataclass, replace

from picluster.agent.clients.agent_client import AskAgent
from picluster.agent.requests import FollowEvents
from picluster.core.model.events import EventKind
from picluster.core.model.services import Run, Service
from picluster.errors import ControlError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

ANSWER_S = 10.0
NS_PER_US = 1_000
CLOCK = "import time; [(print(time.monotonic_ns(), flush=True), time.sleep(0.05)) for _ in range(4)]"
SHOW = "systemctl show --property=ActiveState,InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic"
COMMANDS = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
"""`systemctl show` has their times in whole seconds only; the bus has microseconds (man 5 org.freedesktop.systemd1)."""


@dataclass(frozen=True, slots=True)
class Start:
    """The last start of a service on a node, in nanoseconds of the node's clock. None: not known, or not yet."""

    offset_ns: int | None = None
    """Added to a time of the node, it gives the drill's time."""
    took_ns: int | None = None
    """When the node took the address from the node that was cut."""
    others_ns: int | None = None
    """When the last of the services was active that this one starts `after`."""
    began_ns: int | None = None
    """When systemd began to start the unit. None too if the unit has ended since."""
    volumes: tuple[tuple[int, int], ...] = ()
    """From when until when each volume was opened."""
    program_ns: int | None = None
    """When the unit's main command was run, or its container was running."""
    active_ns: int | None = None

    @property
    def started_ms(self) -> float | None:
        """How long the start took, by systemd."""
        return None if self.began_ns is None or self.active_ns is None else (self.active_ns - self.began_ns) / 1e6


@dataclass(frozen=True, slots=True)
class _Command:
    words: tuple[str, ...]
    began_ns: int
    ended_ns: int


def ask_start(shell: Shell, service: Service, others: Sequence[Service], cut: str, now_ns: Callable[[], int]) -> Start:
    """`others` are the services that it starts after, `cut` is the holder before, and `now_ns` the drill's clock. What the
    node does not tell is left out. Raises AccessError if it is not reached."""
    began_ns, active_ns = send(shell, GetUnitTimes(service.unit)) if service.run is Run.ONCE else (None, None)
    start = Start(_offset_ns(shell, now_ns), _took_ns(shell, service.address or "", cut))
    if began_ns is None:
        return start
    conditions, before, main, after = (
        [command for command in commands if command.began_ns >= began_ns]
        for commands in send(shell, GetUnitCommands(service.unit))
    )
    if service.container is None or service.container.oneshot:
        program_ns = main[0].began_ns if main else None
    elif after:
        program_ns = after[0].began_ns  # it waits until the program is `ready`
    else:
        program_ns = active_ns if main or not service.container.ready else None  # conmon reports that the container runs
    # The program that opens a volume, and its kind of command, differ between releases; its arguments do not.
    openings = {("open", volume.name, service.name) for volume in service.volumes}
    others_ns = [send(shell, GetUnitTimes(other.unit))[1] for other in others]
    return replace(
        start,
        others_ns=max((at_ns for at_ns in others_ns if at_ns is not None and at_ns <= began_ns), default=None),
        began_ns=began_ns,
        volumes=tuple(
            (command.began_ns, command.ended_ns)
            for command in conditions + before
            if command.words[-3:] in openings and command.ended_ns
        ),
        program_ns=program_ns,
        active_ns=active_ns,
    )


class PrintClock(CommandRequest[bool]):
    """Print the node's clock a few times. The answer tells whether that has worked."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        return f"python3 -c {shlex.quote(CLOCK)}"

    def read(self, reply: Reply) -> bool:
        return reply.code == 0


def _offset_ns(shell: Shell, now_ns: Callable[[], int]) -> int | None:
    offsets_ns: list[int] = []

    def note(line: str) -> None:
        with suppress(ValueError):
            offsets_ns.append(now_ns() - int(line))

    return min(offsets_ns, default=None) if send(shell, PrintClock(), note) else None


def _took_ns(shell: Shell, address: str, cut: str) -> int | None:
    with suppress(ControlError, KeyError, TypeError):
        for logged in reversed(send(shell, AskAgent(FollowEvents(past=True)))["past"]):
            event = logged["event"]
            if (event["kind"], event["address"]) == (EventKind.TOOK.value, address):
                return int(logged["uptime_us"]) * NS_PER_US if event["node"] == cut else None
    return None


class GetUnitTimes(CommandRequest[tuple[int | None, int | None]]):
    """Ask when a unit's present start began, and when it was active."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        return f"{SHOW} {shlex.quote(self.unit)}"

    def read(self, reply: Reply) -> tuple[int | None, int | None]:
        properties = dict(line.split("=", 1) for line in reply.lines if "=" in line)
        with suppress(KeyError, ValueError):
            began_ns = int(properties["InactiveExitTimestampMonotonic"]) * NS_PER_US
            active_ns = int(properties["ActiveEnterTimestampMonotonic"]) * NS_PER_US
            if not reply.code and began_ns and properties["ActiveState"] in ("activating", "active", "reloading"):
                return began_ns, active_ns if active_ns >= began_ns else None
        return None, None


class GetUnitCommands(CommandRequest[list[list[_Command]]]):
    """Get a unit's commands with their times, for each of `COMMANDS`."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        # The unit's name is escaped as in sd_bus_path_encode(3).
        label = re.sub(r"^[0-9]|[^A-Za-z0-9]", lambda match: f"_{ord(match.group()):02x}", self.unit)
        where = f"org.freedesktop.systemd1 /org/freedesktop/systemd1/unit/{label} org.freedesktop.systemd1.Service"
        return f"busctl --json=short get-property {where} {' '.join(COMMANDS)}"

    def read(self, reply: Reply) -> list[list[_Command]]:
        with suppress(KeyError, TypeError, ValueError):
            if not reply.code and len(reply.lines) == len(COMMANDS):
                return [[_command(*fields) for fields in json.loads(line)["data"]] for line in reply.lines]
        return [[] for _ in COMMANDS]


def _command(_path: str, words: Sequence[str], _may_fail: bool, *numbers: int) -> _Command:
    _, began_us, _, ended_us, *_ = numbers  # each after the same as the time of day
    return _Command(tuple(words), began_us * NS_PER_US, ended_us * NS_PER_US)
