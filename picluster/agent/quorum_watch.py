"""Reports when this node receives too few voters for a majority, and when there are enough again."""

from __future__ import annotations

from collections.abc import Collection

from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration


class QuorumWatch:
    """Remembers whether this node hears a quorum, so that each change becomes one event."""

    def __init__(self) -> None:
        self._has_quorum: bool | None = None
        """Whether a quorum was heard last time; None while it is too early to tell."""

    def detect_change(self, configuration: Configuration, voters: Collection[str], *, arriving: bool) -> Event | None:
        """Return an event if the quorum was lost or gained since the last call, or is judged for the first time; else None.

        `voters` are those that are heard. While this node is `arriving`, it may not have heard all of them yet, so a missing
        quorum is not reported.
        """
        has_quorum = configuration.has_quorum(voters)
        if has_quorum == self._has_quorum or (arriving and not has_quorum):
            return None
        self._has_quorum = has_quorum  # the first time either is news
        count = f"{len(voters)} of {len(configuration.voters)} voters responding, {configuration.majority} needed"
        if has_quorum:
            return Event(EventKind.QUORUM_REGAINED, Severity.INFO, f"quorum: {count}")
        return Event(EventKind.QUORUM_LOST, Severity.BAD, f"no quorum: {count}")
