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

from picluster.agent.clients.agent_client import ask_agent
from picluster.agent.requests import FollowEvents
from picluster.core.model.events import EventKind
from picluster.core.model.services import Run, Service
from picluster.errors import ControlError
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
    began_ns, active_ns = _unit_times(shell, service.unit) if service.run is Run.ONCE else (None, None)
    start = Start(_offset_ns(shell, now_ns), _took_ns(shell, service.address or "", cut))
    if began_ns is None:
        return start
    conditions, before, main, after = (
        [command for command in commands if command.began_ns >= began_ns] for commands in _commands(shell, service.unit)
    )
    if service.container is None or service.container.oneshot:
        program_ns = main[0].began_ns if main else None
    elif after:
        program_ns = after[0].began_ns  # it waits until the program is `ready`
    else:
        program_ns = active_ns if main or not service.container.ready else None  # conmon reports that the container runs
    # The program that opens a volume, and its kind of command, differ between releases; its arguments do not.
    openings = {("open", volume.name, service.name) for volume in service.volumes}
    others_ns = [_unit_times(shell, other.unit)[1] for other in others]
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


def _output(shell: Shell, command: str) -> list[str]:
    """Nothing if it fails."""
    lines: list[str] = []
    return [] if shell.run(command, lines.append, timeout_s=ANSWER_S) else lines


def _offset_ns(shell: Shell, now_ns: Callable[[], int]) -> int | None:
    offsets_ns: list[int] = []

    def note(line: str) -> None:
        with suppress(ValueError):
            offsets_ns.append(now_ns() - int(line))

    shell.run(f"python3 -c {shlex.quote(CLOCK)}", note, timeout_s=ANSWER_S)
    return min(offsets_ns, default=None)


def _took_ns(shell: Shell, address: str, cut: str) -> int | None:
    with suppress(ControlError, KeyError, TypeError):
        for logged in reversed(ask_agent(shell, **FollowEvents(past=True))["past"]):
            event = logged["event"]
            if (event["kind"], event["address"]) == (EventKind.TOOK.value, address):
                return int(logged["uptime_us"]) * NS_PER_US if event["node"] == cut else None
    return None


def _unit_times(shell: Shell, unit: str) -> tuple[int | None, int | None]:
    """When its present start began, and when it was active."""
    found = dict(line.split("=", 1) for line in _output(shell, f"{SHOW} {shlex.quote(unit)}") if "=" in line)
    with suppress(KeyError, ValueError):
        began_ns = int(found["InactiveExitTimestampMonotonic"]) * NS_PER_US
        active_ns = int(found["ActiveEnterTimestampMonotonic"]) * NS_PER_US
        if began_ns and found["ActiveState"] in ("activating", "active", "reloading"):
            return began_ns, active_ns if active_ns >= began_ns else None
    return None, None


def _commands(shell: Shell, unit: str) -> list[list[_Command]]:
    """The unit's commands, for each of `COMMANDS`."""
    label = re.sub(r"^[0-9]|[^A-Za-z0-9]", lambda found: f"_{ord(found.group()):02x}", unit)  # man 3 sd_bus_path_encode
    where = f"org.freedesktop.systemd1 /org/freedesktop/systemd1/unit/{label} org.freedesktop.systemd1.Service"
    lines = _output(shell, f"busctl --json=short get-property {where} {' '.join(COMMANDS)}")
    with suppress(KeyError, TypeError, ValueError):
        if len(lines) == len(COMMANDS):
            return [[_command(*fields) for fields in json.loads(line)["data"]] for line in lines]
    return [[] for _ in COMMANDS]


def _command(_path: str, words: Sequence[str], _may_fail: bool, *numbers: int) -> _Command:
    _, began_us, _, ended_us, *_ = numbers  # each after the same as the time of day
    return _Command(tuple(words), began_us * NS_PER_US, ended_us * NS_PER_US)
