"""The interfaces through which the executor reaches systemd, the kernel and the agent. `entry` supplies the real ones."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.executor_messages import (
    Answer,
    Request,
    ServiceLease,
)
from picluster.services.daemon.start_permits import Permits
from picluster.services.rules.queues import StartQueue


class Systemd(Protocol):
    """A connection to systemd whose calls never wait. The answers arrive through `read`."""

    def start(self, unit: str) -> None:
        """Ask systemd to start the unit, without waiting."""

    def stop(self, unit: str) -> None:
        """Ask systemd to stop the unit, without waiting."""

    def restart(self, unit: str) -> None:
        """Ask systemd to restart the unit, without waiting."""

    def request_states(self, units: list[str]) -> None:
        """Ask systemd for the states of these units, without waiting for the answers."""

    def state(self, unit: str) -> str:
        """Return the unit's last known ActiveState, or an empty string if none is known."""

    def forget(self, unit: str) -> None:
        """Discard the unit's known state and properties, and any answers about it that are under way."""

    def read(self) -> bool:
        """Process the answers that have arrived, and return whether anything known about a unit has changed."""


class Processes(Protocol):
    def pids(self, service: str) -> frozenset[int]:
        """Return the IDs of the service's processes."""

    def kill(self, service: str) -> None:
        """Send SIGKILL to all processes of the service."""


class Freezer(Protocol):
    """Pauses services by freezing their control groups."""

    def set_frozen(self, service: str, *, frozen: bool) -> None:
        """Freeze or thaw all processes of the service. Raises OSError.

        They are frozen if `frozen` is true.
        """

    def is_frozen(self, service: str) -> bool:
        """Tell whether the service's slice is frozen."""

    def blocks_systemd(self, service: str) -> bool:
        """Tell whether systemd is stuck starting a command in the service's frozen slice."""


class Agent(Protocol):
    def requests(self) -> list[Request]:
        """Return the requests that the agent has sent since the last call, without waiting."""

    def say(self, answer: Answer) -> None:
        """Send an answer or a status report to the agent."""


@frozen_dataclass
class ExecutorDependencies:
    now_ns: Callable[[], int]
    """Returns CLOCK_BOOTTIME in nanoseconds."""
    agent: Agent
    systemd: Systemd
    processes: Processes
    permits: Permits
    exists: Callable[[str], bool]
    """Tells whether a device or file exists."""
    memory_mb: int
    """The memory of this board."""
    reset: Callable[[str], None]
    """Resets the board; the argument is the reason."""
    emit: Callable[[str], None]
    """Writes a line to the journal."""
    volume_note: Callable[[str], str | None] = lambda _volume: ""
    """Returns the replicator's note on why a volume's copy here cannot be used: empty if it can, None if not known yet."""
    notes_stamp: Callable[[], int] = lambda: 0
    """Returns a number that changes with any note of the replicator."""
    end_wait: Callable[[str], None] = lambda _volume: None
    """Ends the waiting of writes to a volume whose other copy is silent. A killed process could not end before."""
    detail: Callable[[str, str], str | None] = lambda _unit, _name: ""
    """Returns a property of a unit, or None until systemd has answered."""
    own_note: Callable[[str], str] = lambda _service: ""
    """Returns the note that a service has written about itself."""
    used_devices: Callable[[str], tuple[str, ...]] = lambda _service: ()
    """Returns the devices that a privileged container has opened."""
    has_left_ports: Callable[[str], bool] = lambda _service: False
    """Whether a service that runs everywhere leaves its ports here to another program."""
    awaits_recovery: Callable[[str], bool] = lambda _service: False
    """Whether a service's unit refuses to start here until `recover` has finished."""
    is_card_full: Callable[[], bool] = lambda: False
    is_run_full: Callable[[], bool] = lambda: False
    version: Callable[[str], tuple[int, str, tuple[int, ...] | None, bool]] = lambda _service: (0, "", None, False)
    """The number, the digest and the ports of a service's installed version, and whether it is a removal."""
    file_system: Callable[[str], str] = lambda _share: "unknown"
    """Returns the type of the file system that is mounted at a share, or an empty string if none is."""
    shares_in_check: Callable[[str], tuple[str, ...]] = lambda _service: ()
    """Returns the shares that a service's start is looking into."""
    is_share_silent: Callable[[str], bool] = lambda _share: False
    """Whether the companion has found that the server of a mounted share does not answer."""
    queue: Callable[[], StartQueue] = StartQueue
    freezer: Freezer | None = None
    """Pauses services. Without a freezer, a service that should be paused is killed."""
    leases: Callable[[], Mapping[str, ServiceLease]] = dict
    """Returns the lease of each service, as the agent has recorded it."""
    memory_kills_ns: Mapping[str, int] = field(default_factory=dict)
    """When the kernel last killed a process of each service for lack of memory. Another thread keeps this up to date."""
    wall_s: Callable[[], float] = float
    note_time_s: Callable[[str], float | None] = lambda _name: None
    """Returns the Unix time at which a service's note was written."""
