"""The actions that the rules of `lifecycle` ask for, and that the executor or the simulation carries out."""

from __future__ import annotations

from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.executor_messages import Left, Task
from picluster.services.rules.pauses import KillCause


@frozen_dataclass
class Permit:
    """Record these times, for systemd's start condition and for the next run of the executor."""

    service: str
    until_ns: int
    """The time until which the service may be started, or 0 if it may not."""
    life_end_ns: int
    """The time at which the service is killed if it still runs, or 0 if it does not run."""


@frozen_dataclass
class Start:
    task: Task


@frozen_dataclass
class Stop:
    """Stop the service cleanly, through systemd."""

    task: Task


@frozen_dataclass
class Kill:
    """Kill all processes of the service at once, without systemd. This thaws its slice afterwards."""

    task: Task
    cause: KillCause = field(default=KillCause.NOT_PAUSABLE, compare=False)


@frozen_dataclass
class Freeze:
    """Freeze the service's slice, without systemd."""

    task: Task


@frozen_dataclass
class Thaw:
    """Let the processes in the service's frozen slice run again."""

    task: Task


@frozen_dataclass
class Reset:
    """Reset the board at once."""

    reason: str


Effect = Permit | Start | Stop | Kill | Freeze | Thaw | Reset | Left
