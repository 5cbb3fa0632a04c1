"""Reports holders that have fallen silent to the failover rules, for fencing."""

from __future__ import annotations

from collections.abc import Callable

from picluster.agent.messenger import Messenger
from picluster.failover.ballot import NEVER_NS
from picluster.failover.effects import Effect
from picluster.failover.member import Member

MISSED_HEARTBEATS = 2.5
"""Two heartbeats in a row are missing, and the second is overdue."""
AGAIN_NS = 100_000_000


class Silence:
    """Does nothing where no address has `fence`. `is_maintained` tells whether a node is in maintenance: then its power
    stays on, since a user works on it."""

    def __init__(self, messenger: Messenger, member: Member, is_maintained: Callable[[str], bool]) -> None:
        self._is_maintained = is_maintained
        self._messenger = messenger
        self._member = member
        self._said_ns = -NEVER_NS

    def deadline_ns(self, now_ns: int) -> int:
        """When the next `turn` is due."""
        if not self._member.fences:
            return NEVER_NS
        ends_ns = [self._silent_from_ns(holder.node) for holder in self._member.fenced_holders(now_ns)]
        return max(self._said_ns + AGAIN_NS, min(ends_ns, default=NEVER_NS))

    def turn(self, now_ns: int) -> list[Effect]:
        if now_ns < self.deadline_ns(now_ns):
            return []
        self._said_ns = now_ns
        holders = [holder.node for holder in self._member.fenced_holders(now_ns)]
        silent = [node for node in holders if self.is_silent(now_ns, node) and not self._is_maintained(node)]
        return self._member.unheard(now_ns, silent)

    def is_silent(self, now_ns: int, node: str) -> bool:
        return now_ns >= self._silent_from_ns(node)

    def _silent_from_ns(self, node: str) -> int:
        link = self._messenger.links.get(node)
        heard_ns = None if link is None else link.heard_ns
        return (heard_ns or 0) + int(self._messenger.inventory.heartbeat_ns * MISSED_HEARTBEATS)
