"""Lets the last holder of an address go first after the network has returned, or while its agent restarts.

A candidate that was cut off itself cannot tell whether the holder has died. The ports of a switch return one by one, and the
holder has the newest data, and perhaps an app that is only paused. A candidate that has kept its link and its majority
waits only if the holder has told it of a pause. So this adds nothing to the takeover from a node that has lost its power.
"""

from __future__ import annotations

from picluster.core.measures import NS_PER_S
from picluster.core.model.timing import LAST_WRITER_WAIT_S


class HolderWait:
    """One candidate's wait for the last holder of one address."""

    def __init__(self) -> None:
        self.until_ns = 0
        self.cause = ""
        self._is_due = False

    def prepare(self, cause: str) -> None:
        """Arrange a wait before the next takeover. `cause` says why the silence of the holder proves nothing."""
        self.cause = cause
        self._is_due = True

    def begin_if_due(self, now_ns: int) -> bool:
        """Begin the wait if `prepare` has arranged one, and return whether it has begun. This is called once a majority
        would grant the address. The wait lasts `LAST_WRITER_WAIT_S`, and uses up the arrangement."""
        if not self._is_due:
            return False
        self._is_due = False
        self.until_ns = now_ns + LAST_WRITER_WAIT_S * NS_PER_S
        return True

    def end(self) -> None:
        """Cancel the wait for the last holder, whether it is running or only arranged."""
        self._is_due = False
        self.until_ns = 0
