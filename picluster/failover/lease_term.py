"""The length of an address's leases: that of the inventory, and longer for a while if renewals come late.

If the holder or voters lack CPU time, a short lease expires repeatedly without a failure, and the address keeps moving. A
longer lease makes the outage after a power cut longer, so it is used only where needed, and shortened again when renewals
have been in time for a while. Claims contain their term, so a successor begins with that of the previous holder.

A service that may not run twice is killed some time before its lease ends, so for it a renewal is late much sooner.
"""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Configuration
from picluster.core.model.timing import LONGEST_LEASE_MS, STOPPING_MS

LONGEST_NS = 2_000_000_000
"""No lease of an address without such a service is lengthened beyond this."""
MAX_FACTOR = 8
"""The largest factor on the lease of the inventory."""
LATENESS_DIVISOR = 4
"""A renewal is late if less than this fraction (1/4) of the lease was left."""
SHORTEN_AFTER_NS = 60_000_000_000
"""The term is halved after this long without a late renewal."""


def longest_lease_ms(configuration: Configuration) -> int:
    """Return the longest lease that any address may get, even when leases are lengthened for a while."""
    leases = [((address.timing or configuration.timing).lease_ns, address.once) for address in configuration.addresses]
    lengths_ns = (_scale_lease_ns(lease_ns, MAX_FACTOR, once=once) for lease_ns, once in leases)
    return max(lengths_ns, default=configuration.timing.lease_ns) // NS_PER_MS


def _scale_lease_ns(lease_ns: int, factor: int, *, once: bool) -> int:
    """Return the lease multiplied by the factor, up to a limit. With `once`, for a service that may not run twice, the limit
    is higher. A configured lease, `lease_ns`, that is above the limit already is not shortened."""
    return min(lease_ns * factor, max(lease_ns, LONGEST_LEASE_MS * NS_PER_MS if once else LONGEST_NS))


class AdaptiveTerm:
    """The length of one address's leases, which grows when renewals are late. `lease_ns` is always the lease of the
    inventory, which may change."""

    def __init__(self, *, once: bool = False) -> None:
        self.once = once
        """Whether the address has a service that may not run twice."""
        self._factor = 1
        self._late_ns = 0
        self._refused_until_ns = 0

    def length_ns(self, lease_ns: int) -> int:
        """Return the present length of a lease: the inventory's `lease_ns`, lengthened if renewals have been late."""
        return _scale_lease_ns(lease_ns, self._factor, once=self.once)

    def is_significant(self, duration_ns: int, lease_ns: int) -> bool:
        """Return whether the duration is at least a quarter of the present lease. `lease_ns` is the configured lease, before
        any lengthening."""
        return duration_ns >= self.length_ns(lease_ns) // LATENESS_DIVISOR

    def record_renewal(self, now_ns: int, lease_ns: int, remaining_ns: int, interval_ns: int = 0) -> bool:
        """Lengthen the term after a late renewal, or halve a lengthened term after a calm period. Return whether it has
        changed. `lease_ns` is the configured lease, before any lengthening.

        The renewal succeeded with `remaining_ns` left of the old lease; renewals are `interval_ns` apart.
        """
        if self._is_renewal_late(remaining_ns, lease_ns, interval_ns):
            return self.lengthen(now_ns, lease_ns)
        if self._factor == 1 or now_ns < self._late_ns + SHORTEN_AFTER_NS:
            return False
        self._factor = self._factor // 2
        self._late_ns = now_ns
        return True

    def lengthen(self, now_ns: int, lease_ns: int) -> bool:
        """Double the term within its limits, because a lease has expired or nearly so. Return whether the next leases last
        longer. Nothing changes for a while after a voter has refused the term. At any other time, the calm period before a
        shortening starts anew. `lease_ns` is the configured lease, before any lengthening."""
        if now_ns < self._refused_until_ns:
            return False
        before_ns = self.length_ns(lease_ns)
        self._late_ns = now_ns
        if before_ns == lease_ns * self._factor:
            self._factor = min(2 * self._factor, MAX_FACTOR)
        return self.length_ns(lease_ns) > before_ns

    def adopt_claimed_term(self, now_ns: int, lease_ns: int, claimed_ns: int) -> None:
        """Take over `claimed_ns`, the term of another node's claim, rounded to between 1 and `MAX_FACTOR` times the
        configured lease `lease_ns`. The calm period before a shortening starts anew."""
        self._factor = max(1, min(MAX_FACTOR, round(claimed_ns / lease_ns)))
        self._late_ns = now_ns

    def reset_after_refusal(self, now_ns: int) -> None:
        """Go back to the inventory's lease for a while, because a voter has refused a longer term. Such a voter cannot
        record the term. Nothing happens if the term is not lengthened."""
        if self._factor > 1:
            self._factor = 1
            self._refused_until_ns = now_ns + SHORTEN_AFTER_NS

    def _is_renewal_late(self, remaining_ns: int, lease_ns: int, interval_ns: int) -> bool:
        """Return whether a renewal came with less than a quarter of the lease left. If a service may not run twice, a
        quarter of the delay that would have killed it counts as late instead. `remaining_ns` was left of the old lease, and
        renewals are `interval_ns` apart. `lease_ns` is the configured lease, before any lengthening."""
        if self.once:
            expected_ns = self.length_ns(lease_ns) - interval_ns
            return expected_ns - remaining_ns > (expected_ns - STOPPING_MS * NS_PER_MS) // LATENESS_DIVISOR
        return not self.is_significant(remaining_ns, lease_ns)
