"""Commands that run in a container of an app at set times, as frozen values: `[apps.NAME.timers.NAME]` of the inventory."""

from __future__ import annotations

import enum
from dataclasses import field

from picluster.core.frozen import frozen_dataclass

TIMEOUT_S = 43_200


@frozen_dataclass
class TimedCommand:
    app: str
    name: str
    service: str
    """The service in whose container it runs."""
    schedule: str
    """The times, in cron's syntax."""
    command: tuple[str, ...] = field(repr=False)
    user: str = ""
    workdir: str = ""
    environment: tuple[str, ...] = field(default=(), repr=False)
    """More variables, each as `NAME=VALUE`."""
    time_zone: str = ""
    """If this is empty, the cluster's time zone applies."""
    timeout_s: int = TIMEOUT_S

    @property
    def full_name(self) -> str:
        """The name `APP.NAME`, which is unique in the cluster, since neither part can have a dot."""
        return f"{self.app}.{self.name}"


class RunEnding(enum.Enum):
    """How a run has ended."""

    EXITED = "exited"
    TIMED_OUT = "timed-out"
    INTERRUPTED = "interrupted"
    NOT_STARTED = "not-started"
    MISSED = "missed"

    @classmethod
    def _missing_(cls, _value: object) -> RunEnding:
        """Treat an unknown ending as `INTERRUPTED`, since a later release may know more kinds of failures."""
        return cls.INTERRUPTED


@frozen_dataclass
class TimedRun:
    """The result of a scheduled command. It leaves its node, so it has nothing of the command's words or output."""

    full_name: str
    due_s: int
    """The minute for which it ran, in seconds since 1970."""
    ending: RunEnding
    exit_code: int = 0

    @property
    def has_succeeded(self) -> bool:
        return self.ending is RunEnding.EXITED and self.exit_code == 0

    def describe_ending(self) -> str:
        """Return the words that say how the run ended, such as `ended with exit code 1`."""
        return {
            RunEnding.EXITED: f"exited with code {self.exit_code}",
            RunEnding.TIMED_OUT: "was killed because it exceeded its timeout_s",
            RunEnding.INTERRUPTED: "was interrupted because its container or timer stopped",
            RunEnding.MISSED: "was skipped because its app was moving or down at the time",
            RunEnding.NOT_STARTED: "could not be started",
        }[self.ending]
