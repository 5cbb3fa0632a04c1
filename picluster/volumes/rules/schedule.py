"""When rounds of copying start. Each snapshot writes about 100 kB to the card, so they are as rare as `keep` allows.

a regular round    starts early enough to end before the copy would lack `keep`
a prompt round     follows a change within seconds, and is paid for by the snapshots that quiet times have saved
a round for room   lets old snapshots go when the volume's space gets short
"""

from __future__ import annotations

from picluster.core.measures import NS_PER_S
from picluster.core.model.volume_space import Space

LEAST_LEAD_NS = 15 * NS_PER_S
SLOW_ROUND_NS = 660 * NS_PER_S
"""How long a slow round is expected to recur. PostgreSQL writes a checkpoint every 300 s."""
SOON_NS = 5 * NS_PER_S
"""No prompt rounds are needed if the regular ones are this close together."""
SETTLING_NS = NS_PER_S * 8 // 10
"""A program saves in several writes, which one prompt round should cover."""
MOST_SAVED_ROUNDS = 4
AMPLE_BYTES = 2_000_000_000
TIGHT_PERCENT = 70
LEAST_GROWTH_BYTES = 1_000_000


def choose_interval_ns(keep_s: int) -> int:
    """Return the time between regular rounds: half of a short `keep`, and three quarters of a long one.

    `keep_s` is the volume's `keep`: the seconds of changes that may be lost.
    """
    keep_ns = keep_s * NS_PER_S
    return keep_ns - max(min(keep_ns // 2, LEAST_LEAD_NS), keep_ns // 4)


class SlowRounds:
    """Tells how long the next round to a node may take. A database writes in bursts, so a quick round promises nothing."""

    def __init__(self, keep_s: int) -> None:
        self._keep_ns = keep_s * NS_PER_S
        self._usual_lead_ns = self._keep_ns - choose_interval_ns(keep_s)
        self._durations_ns: dict[int, int] = {}
        """The durations of recent slow rounds, by the time at which each ended."""

    def record_round(self, now_ns: int, took_ns: int) -> None:
        """Remember the duration of a round if it was slow, and forget old ones. No schedule helps a round that takes all of
        `keep`, so that is not remembered.

        `took_ns` is that duration. It is slow if it is more than half of the usual lead.
        """
        self._durations_ns = {
            end_ns: duration_ns for end_ns, duration_ns in self._durations_ns.items() if now_ns - end_ns < SLOW_ROUND_NS
        }
        if self._usual_lead_ns // 2 < took_ns < self._keep_ns:
            self._durations_ns[now_ns] = took_ns

    def estimate_lead_ns(self, last_took_ns: int) -> int:
        """Return how long before a copy expires its next round should start, judged by the last round and recent slow ones.

        The lead is at least twice `last_took_ns`, the duration of the last round.
        """
        slowest_ns = max(self._durations_ns.values(), default=0)
        return max(2 * last_took_ns, min(slowest_ns * 3 // 2, self._keep_ns * 7 // 10))


class PromptRounds:
    """Allows one snapshot for each interval that has passed without one. So over time, no way of writing causes more
    snapshots than steady writing does."""

    def __init__(self, keep_s: int, now_ns: int) -> None:
        self._interval_ns = choose_interval_ns(keep_s)
        self._paid_until_ns = now_ns - MOST_SAVED_ROUNDS * self._interval_ns
        self._changed_ns: int | None = None
        self._not_before_ns = now_ns

    def note_snapshot(self, now_ns: int, *, is_new: bool) -> None:
        """Charge a new snapshot to the budget of early rounds. If a suspected change gave no new snapshot, delay the next
        early round.

        `is_new` is False if the last snapshot was reused, since nothing had changed. In both cases, the suspected change is
        cleared.
        """
        if is_new:
            oldest_ns = now_ns - MOST_SAVED_ROUNDS * self._interval_ns
            self._paid_until_ns = min(now_ns, max(self._paid_until_ns, oldest_ns) + self._interval_ns)
        elif self._changed_ns is not None:  # the sign of a change was wrong, as it is on a disk that volumes share
            self._not_before_ns = now_ns + SOON_NS
        self._changed_ns = None

    def note_change(self, now_ns: int, regular_ns: int) -> bool:
        """Note that the data may differ from the newest snapshot, and return whether a round starts now, before the regular
        one at `regular_ns`."""
        changed_ns = self._changed_ns
        if changed_ns is None:
            self._changed_ns = now_ns
            return False
        if self._interval_ns <= SOON_NS or regular_ns - now_ns < 2 * SETTLING_NS:
            return False
        return now_ns >= max(changed_ns + SETTLING_NS, self._paid_until_ns + self._interval_ns, self._not_before_ns)


class RoomWatch:
    """Tells when snapshots have to give way. Nobody knows cheaply how much they hold, but they matter only once the service
    takes more space. So a volume that merely stays rather full keeps them, and a Pi that reboots needs no whole copy."""

    def __init__(self) -> None:
        self._least_used_bytes: int | None = None
        self._again_ns = 0

    def needs_room(self, now_ns: int, space: Space) -> bool:
        """Return whether old snapshots should be deleted to free space. Call this when the data has changed.

        It is True each time that a quarter of little free space has gone; and at intervals while the volume is full, since
        the owner may have deleted files. The watch remembers the lowest use, from which growth is measured. A result of True
        restarts both that measurement and the interval.
        """
        least_bytes = min(space.used_bytes, self._least_used_bytes or space.used_bytes)
        growth_bytes = space.used_bytes - least_bytes
        is_tight = space.free_bytes < AMPLE_BYTES and space.percent >= TIGHT_PERCENT
        has_grown = growth_bytes >= max(space.free_bytes // 3, LEAST_GROWTH_BYTES)
        is_short = (is_tight and has_grown) or (space.is_full and now_ns >= self._again_ns)
        self._least_used_bytes = space.used_bytes if is_short else least_bytes
        if is_short:
            self._again_ns = now_ns + 2 * SOON_NS
        return is_short
