"""When the holder of an address announces it to the network: at once, a few times soon after, and then every minute.

RFC 5227 section 2.3 asks for two announcements two seconds apart. Switches and access points lose broadcasts, and a machine
that missed them sends to the old holder until its cache expires: so there are more, the first ones close together.

The schedule starts again when a silent peer returns. Then a part of the network may have been cut off, and its machines have
missed the new holder's announcements, or received the old holder's last: they would send to the old one until their cache
expires, up to a minute.
"""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS
from picluster.failover.ballot import NEVER_NS

SOON_AFTER_NS = tuple(ms * NS_PER_MS for ms in (0, 50, 200, 1_000, 3_000))
"""Times of the first announcements after the takeover."""
REPEAT_INTERVAL_NS = 60_000 * NS_PER_MS


class Announcements:
    """The schedule of one address's announcements. Idle until it begins."""

    def __init__(self) -> None:
        self.due_ns = NEVER_NS
        self._taken_ns = 0
        self._sent_count = 0

    def begin(self, now_ns: int) -> None:
        """Start the schedule anew, because the address was just taken or a part of the network may have missed the
        announcements. The first one is due at once."""
        self.due_ns = now_ns
        self._taken_ns = now_ns
        self._sent_count = 0

    def record_sent(self, now_ns: int) -> None:
        """Record that the due announcement was sent, and schedule the next one. The first few follow the schedule's start by
        `SOON_AFTER_NS`; later ones are `REPEAT_INTERVAL_NS` apart."""
        self._sent_count += 1
        is_early = self._sent_count < len(SOON_AFTER_NS)
        self.due_ns = self._taken_ns + SOON_AFTER_NS[self._sent_count] if is_early else now_ns + REPEAT_INTERVAL_NS
