"""Reports when this node receives too few voters for a majority, and when there are enough again."""

from __future__ import annotations

from collections.abc import Collection

from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration


class QuorumWatch:
    def __init__(self) -> None:
        self._quorum: bool | None = None
        """None: too early to tell."""

    def change(self, configuration: Configuration, voters: Collection[str], *, arriving: bool) -> Event | None:
        """The event to report, if there is one. `voters` are those that are heard; while this node is `arriving`, it may not
        have heard all of them yet."""
        quorum = configuration.has_quorum(voters)
        if quorum == self._quorum or (arriving and not quorum):
            return None
        self._quorum = quorum  # the first time either is news
        count = f"{len(voters)} of {len(configuration.voters)} voters are heard, {configuration.majority} are needed"
        if quorum:
            return Event(EventKind.QUORUM_REGAINED, Severity.INFO, f"quorum: {count}")
        return Event(EventKind.QUORUM_LOST, Severity.BAD, f"no quorum: {count}")
