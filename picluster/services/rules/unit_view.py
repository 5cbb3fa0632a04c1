"""What systemd and the kernel say about one service. The rules of `lifecycle` decide from this."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.services.rules.pauses import KillCause

UNKNOWN = "unknown"
"""The state of a unit until systemd has answered."""


@frozen_dataclass
class UnitView:
    """The present state of a service, from systemd and the kernel."""

    state: str = "inactive"
    """The unit's ActiveState (man 5 org.freedesktop.systemd1)."""
    pids: frozenset[int] = frozenset()
    """The IDs of the service's processes."""
    sending: bool = False
    """Whether its last changes are still being sent to other nodes; that needs the lease."""
    crashing: bool = False
    """Whether systemd has to restart it again and again."""
    blocked: bool = False
    """Whether something else than its program keeps it from running (`picluster.services.rules.start_blockers`)."""
    paused: bool = False
    """Whether it has ended, and is not to be started now (`picluster.services.rules.restarts`)."""
    resting: bool = False
    """Whether it has done its work, and so counts as running."""
    has_job: bool = False
    """Whether it is inactive, and its start waits in systemd's queue, for example for a unit that it is ordered after."""
    may_have_job: bool = False
    """Whether it is inactive, and a busy systemd has not said yet whether its start waits."""
    frozen: bool = False
    """Whether its slice is frozen. A backup freezes the unit within it, which does not count."""
    blocks_systemd: bool = False
    """Whether systemd is starting a command in the frozen slice. It does nothing else until that command runs."""
    replicator_kill: KillCause | None = None
    """Why the replicator kills the paused service, if it does."""

    @property
    def has_processes(self) -> bool:
        """Whether the service has any process."""
        return bool(self.pids)

    @property
    def is_running_or_changing(self) -> bool:
        """Whether the service has processes, or systemd counts it as running, starting or stopping."""
        return self.has_processes or self.state in ("active", "activating", "deactivating", "reloading")

    @property
    def is_settled(self) -> bool:
        """Whether no start or stop is under way: the unit is active, has failed, or is inactive and may not start now."""
        return self.state in ("active", "failed") or ((self.blocked or self.paused) and self.state == "inactive")


GONE = UnitView()
"""The view of a service that is inactive and has no processes."""
