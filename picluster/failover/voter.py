"""The voter, which grants or refuses the claims of candidates.

It keeps, for each floating address, at most one live grant. A grant is made when a claim is *received* and counts from
then, for the claim's term and the drift margin on top, so that it outlasts the holder's lease, which counts from when the
claim was *sent*. A voter that has restarted grants nothing until all that it may have granted before has run out.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.messages import Claim, Grant, Refusal, RefusalReason, Release
from picluster.core.model.timing import LONGEST_LEASE_MS, grant_length_ns

LONGEST_TERM_US = LONGEST_LEASE_MS * 1_000
LONGEST_HISTORY_MS = (1 << 32) - 1


def quarantine_ns(longest_term_us: int | None, uptime_ns: int) -> int:
    """Return for how many nanoseconds a voter that starts now must not grant anything. `uptime_ns` is the time since the
    machine booted, not since the agent started.

    Whatever was granted before power-on has run out once this machine has been up for the longest lease and its margin.
    `longest_term_us` is the longest term that was granted in this boot, if an earlier run of the agent wrote one down: that
    one may have been granted just now. An early restart within a boot has to wait for both.
    """
    before_power_on_ns = max(0, grant_length_ns(LONGEST_TERM_US * 1_000) - uptime_ns)
    if longest_term_us is None:
        return before_power_on_ns
    return max(before_power_on_ns, grant_length_ns(longest_term_us * 1_000))


@frozen_dataclass
class RememberedTerm:
    """What a voter has recorded for a restart, about one address or about all that have no term of their own."""

    term_us: int
    """The longest term that the voter may grant, since no longer one is recorded."""
    votes_from_ns: int = 0
    """The time at which all grants that an earlier run may have made have expired."""


class Holder(NamedTuple):
    """A candidate in one incarnation. After a restart a node counts as another holder."""

    node: str
    incarnation: int


class LiveGrant(NamedTuple):
    """A grant that the voter has made: to whom, for which claim number, and until when."""

    holder: Holder
    number: int
    until_ns: int


class Voter:
    """Grants and refuses claims.

    `votes_from_ns` ends its quarantine. `remembered_term_us` is the longest term that it may grant, since no longer one is
    recorded for a restart. Addresses with longer leases have their own values in `remembered`; otherwise one of them would
    silence a restarted voter for all addresses.
    """

    def __init__(
        self, epoch: int, votes_from_ns: int, remembered_term_us: int, remembered: Mapping[str, RememberedTerm] | None = None
    ) -> None:
        self.epoch = epoch
        self.votes_from_ns = votes_from_ns
        self.remembered_term_us = remembered_term_us
        self._remembered = dict(remembered or {})
        self._grants: dict[str, LiveGrant] = {}
        self._latest_numbers: dict[tuple[str, str], tuple[int, int]] = {}
        """The incarnation and the highest claim number that were received, by address and node."""
        self._dead_incarnations: dict[str, int] = {}
        """The incarnation whose power was cut, by node."""
        self._granted_until_ns: dict[str, dict[str, int]] = {}
        """The end of the last grant, by address and node."""
        self._epoch_began_ns = 0

    def enter_epoch(self, now_ns: int, epoch: int) -> None:
        if epoch != self.epoch:
            self.epoch = epoch
            self._epoch_began_ns = now_ns

    def alone_ms(self, now_ns: int, node: str, claim: Claim) -> int:
        """Return for how many milliseconds no node but `node` has had a grant for the claim's address. This reaches back
        neither before a restart nor into another epoch, whose majorities need not share a voter with those of the claim."""
        if claim.epoch != self.epoch:
            return 0
        remembered = self._remembered.get(claim.address)
        started_ns = self.votes_from_ns if remembered is None else remembered.votes_from_ns
        other_grant_ends_ns = (
            until_ns for other, until_ns in self._granted_until_ns.get(claim.address, {}).items() if other != node
        )
        since_ns = max(started_ns, self._epoch_began_ns, *other_grant_ends_ns)
        return min(max(0, now_ns - since_ns) // NS_PER_MS, LONGEST_HISTORY_MS)

    def live_grant(self, address: str, now_ns: int) -> LiveGrant | None:
        grant = self._grants.get(address)
        return grant if grant is not None and now_ns < grant.until_ns else None

    def answer_claim(self, now_ns: int, holder: Holder, claim: Claim) -> Grant | Refusal | None:
        """Grant or refuse a claim, and record the grant unless the claim only asks. Return None for a claim that is old or
        repeated, or arrives after its own release or its sender's death."""
        if self._dead_incarnations.get(holder.node) == holder.incarnation or not self._accept_number(
            holder, claim.address, claim.number
        ):
            return None
        refusal = self._find_refusal(now_ns, holder, claim)
        if refusal is not None:
            return refusal
        if not claim.ask:
            until_ns = self._extended_grant_end_ns(now_ns, holder, claim)
            self._grants[claim.address] = LiveGrant(holder, claim.number, until_ns)
            self._granted_until_ns.setdefault(claim.address, {})[holder.node] = until_ns
        return Grant(claim.address, claim.number, claim.ask)

    def handle_release(self, holder: Holder, release: Release) -> None:
        """End the grant that a holder has released, and ignore its earlier claims if they still arrive."""
        self._accept_number(holder, release.address, release.number)
        grant = self._grants.get(release.address)
        if grant is not None and grant.holder == holder and grant.number <= release.number:
            del self._grants[release.address]

    def forget_dead_holder(self, holder: Holder) -> None:
        """Delete all grants to an incarnation that has ended for good, and ignore its claims if they still arrive."""
        self._dead_incarnations[holder.node] = holder.incarnation
        self._grants = {address: grant for address, grant in self._grants.items() if grant.holder != holder}

    def grant_end_ns(self, now_ns: int, claim: Claim) -> int:
        """Return when a grant ends that is made now: after the claim's term and the margin for clock drift."""
        return now_ns + grant_length_ns(claim.term_us * 1_000)

    def _extended_grant_end_ns(self, now_ns: int, holder: Holder, claim: Claim) -> int:
        """Return when the grant for this claim ends, but no earlier than the same holder's previous grant. The term may have
        shrunk, and the holder counts on the longer one."""
        until_ns = self.grant_end_ns(now_ns, claim)
        previous_grant = self._grants.get(claim.address)
        return (
            max(until_ns, previous_grant.until_ns)
            if previous_grant is not None and previous_grant.holder == holder
            else until_ns
        )

    def remaining_quarantine_ns(self, now_ns: int, address: str = "") -> int:
        """Return how much longer this voter must not grant the address after its restart; 0 if it may grant."""
        remembered = self._remembered.get(address)
        return max(0, (self.votes_from_ns if remembered is None else remembered.votes_from_ns) - now_ns)

    def longest_term_us(self, address: str) -> int:
        """Return the longest term that this voter may grant for the address, since no longer one is recorded for a
        restart."""
        remembered = self._remembered.get(address)
        return self.remembered_term_us if remembered is None else max(remembered.term_us, self.remembered_term_us)

    def allow_term(self, address: str, term_us: int) -> None:
        """Allow grants of up to `term_us` for the address, now that this term is recorded. An empty address stands for all
        that have no term of their own. The allowed term never gets shorter."""
        if not address:
            self.remembered_term_us = max(self.remembered_term_us, term_us)
            return
        remembered = self._remembered.get(address, RememberedTerm(0, self.votes_from_ns))
        self._remembered[address] = replace(remembered, term_us=max(remembered.term_us, term_us))

    def conflicting_grant(self, now_ns: int, holder: Holder, address: str) -> LiveGrant | None:
        """Return the unexpired grant of the address to another holder, or None. This is the reason for most refusals."""
        grant = self.live_grant(address, now_ns)
        return grant if grant is not None and grant.holder != holder else None

    def _accept_number(self, holder: Holder, address: str, number: int) -> bool:
        """Return whether a claim number is higher than this holder's latest for the address, and record it if so. Any number
        is accepted from another incarnation of the node than the recorded one."""
        key = (address, holder.node)
        incarnation, latest = self._latest_numbers.get(key, (holder.incarnation, 0))
        if incarnation == holder.incarnation and number <= latest:
            return False
        self._latest_numbers[key] = (holder.incarnation, number)
        return True

    def _find_refusal(self, now_ns: int, holder: Holder, claim: Claim) -> Refusal | None:
        """Return the refusal of a claim because of its term, its epoch, this voter's quarantine or another node's grant;
        None if it may be granted."""
        # A question binds nobody, and its term is recorded before the real claim arrives.
        longest_us = LONGEST_TERM_US if claim.ask else min(self.longest_term_us(claim.address), LONGEST_TERM_US)
        if claim.term_us > longest_us:
            return Refusal(claim.address, claim.number, RefusalReason.TERM)
        # A node with an older configuration may count a majority that the newer ones no longer meet.
        if not self.epoch <= claim.epoch <= self.epoch + 1:
            return Refusal(claim.address, claim.number, RefusalReason.EPOCH)
        quarantine = self.remaining_quarantine_ns(now_ns, claim.address)
        if quarantine:
            return Refusal(claim.address, claim.number, RefusalReason.RESTARTED, "", _round_up_to_microseconds(quarantine))
        grant = self.conflicting_grant(now_ns, holder, claim.address)
        if grant is not None:
            remaining_us = _round_up_to_microseconds(grant.until_ns - now_ns)
            return Refusal(claim.address, claim.number, RefusalReason.HELD, grant.holder.node, remaining_us)
        return None


def _round_up_to_microseconds(duration_ns: int) -> int:
    return -(-duration_ns // 1_000)
