"""The plan of a drill and its results, as frozen values."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import FloatingAddress, Node
from picluster.core.model.snapshot import MoveView
from picluster.power.drill.outage import Outage, OutageVerdict
from picluster.power.outlets import Outlet

POWER = "power"
SYSRQ = "sysrq"
CUT_METHODS = (POWER, SYSRQ)
"""The ways to cut a node."""


@frozen_dataclass
class DrillPlan:
    floating: FloatingAddress
    holder: Node
    successors: tuple[str, ...]
    """The nodes that could take over."""
    boot_id: str
    """The holder's boot id before the cut."""
    longest_ms: float
    """The longest outage that the formula allows."""
    troubles: tuple[str, ...] = ()
    """Problems before the drill; they make its result less meaningful."""
    outlet: Outlet | None = None
    """The outlet that cuts the holder's power; None: its kernel reboots it."""
    going_too: tuple[str, ...] = ()
    """Other nodes on the same outlet."""

    @property
    def by(self) -> str:
        """The way in which the holder is cut: `power` by its outlet, or `sysrq` by its kernel."""
        return SYSRQ if self.outlet is None else POWER


@frozen_dataclass
class PowerCut:
    """The time that the holder had no power, by the prober's clock."""

    off_ns: int
    """The time at which the outlet reported to be off."""
    on_ns: int
    """When the outlet reported to be on again, or when the attempts ended."""
    trouble: str = ""
    """The reason why the node has no power yet, and what to do; empty if it has power again."""


@frozen_dataclass
class DrillMeasurement:
    """The outage of an address in a drill, and the verdict on it."""

    ordered_ns: int
    """The time of the command to cut. For a crash that is when the holder had received it, `CUT_DELAY_S` before it reboots;
    for an outlet it is just before the command was sent."""
    outage: Outage | None
    """The longest outage, or None if every request was answered."""
    holder: str | None
    """The present holder, as a majority of the agents reports it."""
    move: MoveView | None
    verdict: OutageVerdict
    requests_a_second: float
    dark: PowerCut | None = None
    """The time without power, if an outlet cut the holder."""


@frozen_dataclass
class NodeReturn:
    """The return of the node that was cut. Times are seconds since the command, or None if it did not return in time."""

    back_s: float | None
    heard_s: float | None
    """When a majority received its agent's heartbeats."""
    troubles: tuple[str, ...] = ()

    @property
    def is_healthy(self) -> bool:
        """Whether a majority hears the node again, and the cluster has no problems."""
        return self.heard_s is not None and not self.troubles
