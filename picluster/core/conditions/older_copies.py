"""The copy that is left of a service's data when the newest is out of reach.

A node with such a copy adds values to its reason `DATA_ELSEWHERE` or `NEWEST_DATA_LOST`.
After the nodes come the volume, the copy's age in seconds or nothing, and `BY_WALL_CLOCK` if that relies on the time of day.
"""

from __future__ import annotations

import math

from picluster.core.conditions.reasons import BY_WALL_CLOCK, Code
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, ServiceView
from picluster.core.texts.amounts import format_duration

ACCEPT_COMMAND = "picluster services accept"


@frozen_dataclass
class OlderCopy:
    """An outdated copy of a volume on a node that is alive."""

    node: str
    volume: str
    newest_on: str
    """The absent nodes that have newer data. It is empty if that data is lost."""
    age_s: int | None
    is_by_wall_clock: bool

    def __str__(self) -> str:
        if self.age_s is None:
            return f"{self.node} has an older copy, of unknown age"
        doubt = ", if its clock is right" if self.is_by_wall_clock else ""
        return f"{self.node} received its last copy {format_duration(self.age_s)} ago{doubt}"

    @property
    def advice(self) -> str:
        """A text that offers the owner to continue with this copy, or to bring back the nodes with newer data."""
        wait = f"Bring {self.newest_on} back, or continue" if self.newest_on else "Continue"
        return f"{self}. {wait} with that copy and lose any later changes"


def find_older_copy(snapshot: ClusterSnapshot, service: ServiceView) -> OlderCopy | None:
    """Return the most recent of the outdated copies on which a service that is down could start.

    Return None while the service runs, a node with the newest data is alive, or no majority could agree.
    """
    if service.runs_on or not snapshot.quorum.is_held:
        return None
    live_nodes = {node.name for node in snapshot.nodes if node.state not in (NodeState.SILENT, NodeState.LEFT)}
    copies = []
    for report in service.nodes:
        cause = report.find_reason(Code.DATA_ELSEWHERE, Code.NEWEST_DATA_LOST)
        if cause is None or not cause.values[2:] or report.node not in live_nodes:
            continue
        newest_on = cause.value() if cause.code is Code.DATA_ELSEWHERE else ""
        if live_nodes.isdisjoint(newest_on.split(" and ")):
            age_s = int(cause.value(2)) if cause.value(2).isdecimal() else None
            copies.append(OlderCopy(report.node, cause.value(1), newest_on, age_s, cause.value(3) == BY_WALL_CLOCK))
    return min(copies, key=lambda copy: math.inf if copy.age_s is None else copy.age_s, default=None)
