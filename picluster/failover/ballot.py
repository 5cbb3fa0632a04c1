"""What the voters have said to one candidate: claims sent, grants and refusals received, and what they add up to.

A grant names the number of a claim, and the number leads to the claim's own sending time. So each voter stands by the
candidate until a moment that the candidate knows without trusting any other clock; a majority does until the majority-th
latest of these.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

NEVER_NS = 1 << 62
LONGEST_GAP = 0.6
"""A fraction of a lease. Answered questions that are no further apart show that this node was connected all the time."""
CLAIMS_KEPT = 256
"""Answers to claims older than this many are too late to matter."""


class SentClaim(NamedTuple):
    """When a claim was sent and the term that it asked for, in nanoseconds of this node's clock."""

    sent_ns: int
    term_ns: int


class Ballot:
    """The state of one candidate's election or lease."""

    def __init__(self) -> None:
        self._claims: dict[int, SentClaim] = {}
        self._granted_until_ns: dict[str, int] = {}
        self._exclusive_periods_ns: dict[str, tuple[int, int]] = {}
        """The start and end of the period in which each voter has had no grant to another node."""
        self._willing_voters: set[str] = set()
        self._free_ns: dict[str, int] = {}
        self._heard_ns: dict[str, int] = {}
        self._asked_ns = -NEVER_NS
        self._asking_since_ns = 0
        """The time since which questions and claims have followed each other with no pause as long as a lease."""
        self._reached_ns = -NEVER_NS
        """The sending time of the latest question that another machine has answered."""
        self._reached_since_ns = -NEVER_NS
        """The sending time of the first question in the present unbroken series of answered ones."""

    # ── recording ───────────────────────────────────────────────────────────────────────────────────────────────────

    def begin(self) -> None:
        """Forget all grants and refusals, because a new round of asking or claiming begins."""
        self._granted_until_ns.clear()
        self._willing_voters.clear()
        self._free_ns.clear()

    def void_claims(self) -> None:
        """Forget all sent claims and their grants. After a release no grant of an earlier claim may count, however late it
        arrives, since the release may have freed its voter."""
        self._claims.clear()
        self._exclusive_periods_ns.clear()
        self._granted_until_ns.clear()

    def record_claim(self, number: int, now_ns: int, term_ns: int) -> None:
        """Record the sending time and the term of the claim or question with this number. Only the last `CLAIMS_KEPT` are
        kept. After a pause longer than the term, the time for which this node has been asking counts anew. `term_ns` is the
        length of the lease that it asks for."""
        if now_ns - self._asked_ns > term_ns:
            self._asking_since_ns = now_ns
        self._asked_ns = now_ns
        self._claims[number] = SentClaim(now_ns, term_ns)
        if len(self._claims) > CLAIMS_KEPT:
            del self._claims[next(iter(self._claims))]

    def record_answer(self, voter: str, now_ns: int, number: int) -> SentClaim | None:
        """Record that a voter has answered. Return the claim with this number, or None if that is void or too old."""
        self._heard_ns[voter] = now_ns
        return self._claims.get(number)

    def record_connectivity(self, number: int) -> None:
        """Record that this node was connected when it sent the claim with this number, since another machine has answered
        it. After a long gap, the time for which it has been connected counts anew. Nothing happens if the claim is no longer
        kept."""
        claim = self._claims.get(number)
        if claim is None:
            return
        if claim.sent_ns - self._reached_ns > claim.term_ns * LONGEST_GAP:
            self._reached_since_ns = claim.sent_ns
        self._reached_ns = max(self._reached_ns, claim.sent_ns)

    def record_willing_voter(self, voter: str) -> None:
        """Record that the voter has answered a question with yes, so that it would grant a claim."""
        self._willing_voters.add(voter)

    def record_grant(self, voter: str, until_ns: int) -> None:
        """Record that the voter's grant counts until `until_ns`. A longer grant is never shortened."""
        self._granted_until_ns[voter] = max(until_ns, self._granted_until_ns.get(voter, 0))

    def record_exclusive_period(self, voter: str, since_ns: int, until_ns: int) -> None:
        """Record the period in which the voter has granted the address to no other node."""
        self._exclusive_periods_ns[voter] = (since_ns, until_ns)

    def record_refusal(self, voter: str, free_ns: int) -> None:
        """Record a voter's refusal. `free_ns` is when it may grant; `NEVER_NS` if only another configuration would change
        its answer."""
        self._willing_voters.discard(voter)
        self._free_ns[voter] = free_ns

    # ── counting the votes ──────────────────────────────────────────────────────────────────────────────────────────

    def is_voter_silent(self, voter: str, now_ns: int, limit_ns: int) -> bool:
        """Return whether the voter has been asked for longer than `limit_ns` without answering, although another machine has
        answered.

        Time in which this node did not ask, or had no network, does not count: every voter would seem silent then.
        """
        return now_ns - self.silent_since_ns(voter) > limit_ns

    def silent_since_ns(self, voter: str) -> int:
        """Return the time from which the voter's silence counts."""
        return max(self._heard_ns.get(voter, -NEVER_NS), self._asking_since_ns, self._reached_since_ns)

    def list_unwilling_voters(self, voters: Sequence[str]) -> list[str]:
        """Return the voters that have not said that they would grant the address."""
        return [voter for voter in voters if voter not in self._willing_voters]

    def would_win(self, voters: Collection[str], majority: int) -> bool:
        return len(self._willing_voters.intersection(voters)) >= majority

    def majority_until_ns(self, voters: Sequence[str], majority: int) -> int:
        """Return the time until which the grants of a majority of the voters are valid; 0 if no majority has granted."""
        ends = sorted(filter(None, map(self._granted_until_ns.get, voters)))
        return ends[-majority] if len(ends) >= majority else 0

    def alone_since_ns(self, voters: Sequence[str], majority: int, now_ns: int) -> int:
        """Return the time since which a majority knows that no other node has held the address; `now_ns` if no majority
        knows that. Only those of `voters` count whose exclusive period has not ended."""
        histories = (self._exclusive_periods_ns[voter] for voter in voters if voter in self._exclusive_periods_ns)
        beginnings_ns = sorted(since_ns for since_ns, until_ns in histories if now_ns < until_ns)
        return beginnings_ns[majority - 1] if len(beginnings_ns) >= majority else now_ns

    def refusal_ends_ns(self, voters: Sequence[str]) -> dict[str, int]:
        """Return, by voter, the time from which a voter that has refused may grant. Voters without such a time are left
        out."""
        free_times = ((voter, self._free_ns.get(voter, NEVER_NS)) for voter in voters)
        return {voter: free_ns for voter, free_ns in free_times if free_ns != NEVER_NS}

    def majority_free_ns(self, voters: Sequence[str], majority: int, now_ns: int) -> int:
        """Return the earliest time at which a majority of the voters may grant. A voter that has not refused counts as free
        now."""
        return sorted(self._free_ns.get(voter, now_ns) for voter in voters)[majority - 1]

    def list_granting_voters(self, voters: Sequence[str], now_ns: int) -> list[str]:
        return [voter for voter in voters if self._granted_until_ns.get(voter, 0) > now_ns]

    def list_lagging_voters(self, voters: Sequence[str], until_ns: int) -> list[str]:
        """Return the voters that have no grant that lasts until `until_ns`."""
        return [voter for voter in voters if self._granted_until_ns.get(voter, 0) < until_ns]
