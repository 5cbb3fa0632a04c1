"""How long a slow start may continue. `up`, an update's trial and the agent all ask here."""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.conditions.reasons import Code
from picluster.core.model.snapshot import ServiceNodeView

LONGEST_START_S = 3_600
MOST_PERIODS = 10
SHARE_PATIENCE_S = 30
"""The disks of a NAS spin up within this time."""


def is_stuck_on_share(report: ServiceNodeView) -> bool:
    """Tell whether a command should stop waiting for this start. The start itself continues when the server is back."""
    return report.find_reason(Code.AWAITS_SHARE) is not None and report.for_s >= SHARE_PATIENCE_S


def may_continue_start(
    waited_s: float, start_s: float, has_progressed: Callable[[float], bool] | None = None, *, can_roll_back: bool = False
) -> bool:
    """Tell whether a service that does not answer after `waited_s` gets more time.

    It always gets its own `start_s`. After that it gets up to an hour, while it makes progress: a migration that is stopped
    halfway may leave data that no version can read. `has_progressed` tells whether it has done so within so many seconds.
    Without that function, nothing shows that the start is stuck, so it gets the hour.

    If the caller `can_roll_back` to a version that works, waiting only adds downtime. Progress then has to be more recent,
    and counts for `MOST_PERIODS` times `start_s` at most.
    """
    if waited_s < start_s:
        return True
    if waited_s >= LONGEST_START_S:
        return False
    if has_progressed is None:
        return True
    if can_roll_back:
        return waited_s < MOST_PERIODS * start_s and has_progressed(start_s / 2)
    return has_progressed(start_s)
