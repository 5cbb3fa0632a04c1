"""The voter: the half of the rules that says yes or no.

It keeps, for each floating address, at most one live grant. A grant is made when a claim is *received* and counts from
then, for the claim's term and the drift margin on top, so that it outlasts the holder's lease, which counts from when the
claim was *sent*. A voter that has restarted grants nothing until all that it may have granted before has run out.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from picluster.core.model.messages import Claim, Grant, Refusal, RefusalReason, Release
from picluster.core.model.timing import LONGEST_LEASE_MS, grant_length_ns
from picluster.core.units import NS_PER_MS

LONGEST_TERM_US = LONGEST_LEASE_MS * 1_000
LONGEST_HISTORY_MS = (1 << 32) - 1


def quarantine_ns(longest_term_us: int | None, uptime_ns: int) -> int:
    """How long a voter that starts now must not grant, in nanoseconds.

    Whatever was granted before power-on has run out once this machine has been up for the longest lease and its margin.
    `longest_term_us` is the longest term that was granted in this boot, if an earlier run of the agent wrote one down: that
    one may have been granted just now. An early restart within a boot has to wait for both.
    """
    before_power_on_ns = max(0, grant_length_ns(LONGEST_TERM_US * 1_000) - uptime_ns)
    if longest_term_us is None:
        return before_power_on_ns
    return max(before_power_on_ns, grant_length_ns(longest_term_us * 1_000))


@dataclass(frozen=True, slots=True)
class Remembered:
    """What a voter has written down for a restart, of one address or of all that have nothing of their own."""

    term_us: int
    """The longest term that it may grant, since nothing longer is written down."""
    votes_from_ns: int = 0
    """When all that an earlier run may have granted has run out."""


class Holder(NamedTuple):
    """A candidate in one incarnation: who restarts is somebody else."""

    node: str
    incarnation: int


class LiveGrant(NamedTuple):
    holder: Holder
    number: int
    until_ns: int


class Voter:
    """Grants and refuses. `votes_from_ns` ends its quarantine; `remembered_term_us` is the longest term that it may grant,
    since nothing longer is written down for a restart. Addresses with longer leases have their own of both in `remembered`:
    else one of them would silence a restarted voter for all."""

    def __init__(
        self, epoch: int, votes_from_ns: int, remembered_term_us: int, remembered: Mapping[str, Remembered] | None = None
    ) -> None:
        self.epoch = epoch
        self.votes_from_ns = votes_from_ns
        self.remembered_term_us = remembered_term_us
        self._remembered = dict(remembered or {})
        self._grants: dict[str, LiveGrant] = {}
        self._latest: dict[tuple[str, str], tuple[int, int]] = {}
        self._dead: dict[str, int] = {}
        """By node, the incarnation that ended with its power."""
        self._granted_until_ns: dict[str, dict[str, int]] = {}
        """By address and node, when its last grant ends or has ended."""
        self._epoch_began_ns = 0

    def enter_epoch(self, now_ns: int, epoch: int) -> None:
        if epoch != self.epoch:
            self.epoch = epoch
            self._epoch_began_ns = now_ns

    def alone_ms(self, now_ns: int, node: str, claim: Claim) -> int:
        """For how long no other node has had a grant for the claim's address. This reaches back neither before a restart nor
        into another epoch, whose majorities need not share a voter with those of the claim."""
        if claim.epoch != self.epoch:
            return 0
        own = self._remembered.get(claim.address)
        started_ns = self.votes_from_ns if own is None else own.votes_from_ns
        others_ns = (until_ns for other, until_ns in self._granted_until_ns.get(claim.address, {}).items() if other != node)
        since_ns = max(started_ns, self._epoch_began_ns, *others_ns)
        return min(max(0, now_ns - since_ns) // NS_PER_MS, LONGEST_HISTORY_MS)

    def live_grant(self, address: str, now_ns: int) -> LiveGrant | None:
        grant = self._grants.get(address)
        return grant if grant is not None and now_ns < grant.until_ns else None

    def consider(self, now_ns: int, holder: Holder, claim: Claim) -> Grant | Refusal | None:
        """The answer to a claim, or None where it deserves none: it is old, repeated, or came after its own release or its
        sender's death."""
        if self._dead.get(holder.node) == holder.incarnation or not self._is_news(holder, claim.address, claim.number):
            return None
        refusal = self._reason_to_refuse(now_ns, holder, claim)
        if refusal is not None:
            return refusal
        if not claim.ask:
            until_ns = self._stand_by_until_ns(now_ns, holder, claim)
            self._grants[claim.address] = LiveGrant(holder, claim.number, until_ns)
            self._granted_until_ns.setdefault(claim.address, {})[holder.node] = until_ns
        return Grant(claim.address, claim.number, claim.ask)

    def released(self, holder: Holder, release: Release) -> None:
        """A holder takes its claims back: its grant ends now, and its late claims will find no ear."""
        self._is_news(holder, release.address, release.number)
        grant = self._grants.get(release.address)
        if grant is not None and grant.holder == holder and grant.number <= release.number:
            del self._grants[release.address]

    def forget_dead_holder(self, holder: Holder) -> None:
        """That run of a node's agent has ended for good: its grants end now, and its late claims will find no ear."""
        self._dead[holder.node] = holder.incarnation
        self._grants = {address: grant for address, grant in self._grants.items() if grant.holder != holder}

    def grant_end_ns(self, now_ns: int, claim: Claim) -> int:
        return now_ns + grant_length_ns(claim.term_us * 1_000)

    def _stand_by_until_ns(self, now_ns: int, holder: Holder, claim: Claim) -> int:
        """A renewal never shortens what was promised: the term may have shrunk, and the holder counts the longer one."""
        until_ns = self.grant_end_ns(now_ns, claim)
        before = self._grants.get(claim.address)
        return max(until_ns, before.until_ns) if before is not None and before.holder == holder else until_ns

    def remaining_quarantine_ns(self, now_ns: int, address: str = "") -> int:
        own = self._remembered.get(address)
        return max(0, (self.votes_from_ns if own is None else own.votes_from_ns) - now_ns)

    def longest_term_us(self, address: str) -> int:
        """The longest that it may grant for this address."""
        own = self._remembered.get(address)
        return self.remembered_term_us if own is None else max(own.term_us, self.remembered_term_us)

    def remember(self, address: str, term_us: int) -> None:
        """So much is written down for this address; where it is empty, for all that have nothing of their own."""
        if not address:
            self.remembered_term_us = max(self.remembered_term_us, term_us)
            return
        own = self._remembered.get(address, Remembered(0, self.votes_from_ns))
        self._remembered[address] = replace(own, term_us=max(own.term_us, term_us))

    def conflicting_grant(self, now_ns: int, holder: Holder, address: str) -> LiveGrant | None:
        """A live grant to somebody else, the reason for most refusals."""
        grant = self.live_grant(address, now_ns)
        return grant if grant is not None and grant.holder != holder else None

    def _is_news(self, holder: Holder, address: str, number: int) -> bool:
        key = (address, holder.node)
        incarnation, latest = self._latest.get(key, (holder.incarnation, 0))
        if incarnation == holder.incarnation and number <= latest:
            return False
        self._latest[key] = (holder.incarnation, number)
        return True

    def _reason_to_refuse(self, now_ns: int, holder: Holder, claim: Claim) -> Refusal | None:
        # A question binds nobody: the term is written down before the claim comes that it is asked for.
        longest_us = LONGEST_TERM_US if claim.ask else min(self.longest_term_us(claim.address), LONGEST_TERM_US)
        if claim.term_us > longest_us:
            return Refusal(claim.address, claim.number, RefusalReason.TERM)
        # Whoever lives in an older configuration may count a majority that the newer ones no longer meet.
        if not self.epoch <= claim.epoch <= self.epoch + 1:
            return Refusal(claim.address, claim.number, RefusalReason.EPOCH)
        quarantine = self.remaining_quarantine_ns(now_ns, claim.address)
        if quarantine:
            return Refusal(claim.address, claim.number, RefusalReason.RESTARTED, "", _microseconds_up(quarantine))
        grant = self.conflicting_grant(now_ns, holder, claim.address)
        if grant is not None:
            remaining_us = _microseconds_up(grant.until_ns - now_ns)
            return Refusal(claim.address, claim.number, RefusalReason.HELD, grant.holder.node, remaining_us)
        return None


def _microseconds_up(duration_ns: int) -> int:
    return -(-duration_ns // 1_000)
