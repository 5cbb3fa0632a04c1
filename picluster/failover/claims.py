"""The claims that a candidate sends: to which voters they go, for which term, and whose votes count.

A question (`ask`) is a claim that binds nobody. It takes the same way.
"""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.majority import GATEWAY
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Claim, Grant, Refusal
from picluster.failover.ballot import Ballot
from picluster.failover.candidacy_context import CandidacyContext
from picluster.failover.effects import AskGateway, Send
from picluster.failover.lease_term import AdaptiveTerm
from picluster.failover.previous_holder import PreviousHolder


class Claims:
    """Sends the claims for one address. `receive_own_vote` gets the answer of this node's own voter, which needs no
    datagram."""

    def __init__(
        self,
        member: CandidacyContext,
        floating: FloatingAddress,
        previous_holder: PreviousHolder,
        ballot: Ballot,
        receive_own_vote: Callable[[int, Grant | Refusal | None], None],
    ) -> None:
        self.floating = floating
        self.timing = floating.timing or member.configuration.timing
        self.ballot = ballot
        self.term = AdaptiveTerm(once=floating.once)
        self.number = 0
        """The number of the latest claim."""
        self.round_ns = 0
        """When the present round of claims began."""
        self.renewing = False
        """Whether the address is held, so that claims renew its lease."""
        self._member = member
        self._previous_holder = previous_holder
        self._receive_own_vote = receive_own_vote

    def reconfigure(self, floating: FloatingAddress) -> None:
        """Adopt the settings and timers that the address has in the member's newer configuration."""
        self.floating = floating
        self.timing = floating.timing or self._member.configuration.timing
        self.term.once = floating.once

    @property
    def term_ns(self) -> int:
        """The length of a lease that is claimed now. It is never lengthened if a gateway breaks ties, since both voters
        judge each other's silence by it and must count alike."""
        if self._member.configuration.tie_breaker:
            return self.timing.lease_ns
        return self.term.length_ns(self.timing.lease_ns)

    def effective_voters(self, now_ns: int) -> tuple[str, ...]:
        """Return the voters whose votes count now: those of the configuration, and the gateway while it has to break a
        tie."""
        configuration = self._member.configuration
        if not configuration.tie_breaker:
            return configuration.voters
        other_voters = (voter for voter in configuration.voters if voter != self._member.me.node)
        # A holder has to know in time to renew. The other voter may not be gone, but then it stands by its grant.
        limit_ns = self.term_ns * 3 // 4 if self.renewing else self.timing.grant_ns
        if now_ns - self._member.discovery_end_ns <= limit_ns:
            return configuration.voters
        are_silent = all(self.ballot.is_voter_silent(voter, now_ns, limit_ns) for voter in other_voters)
        return (*configuration.voters, GATEWAY) if are_silent else configuration.voters

    def list_voters_and_candidates(self) -> list[str]:
        """Return all receivers of a claim: the voters, which grant it, and the other candidates, which learn that the
        address is taken."""
        voters = self.effective_voters(self.round_ns)
        return [*voters, *(name for name in self.floating.candidate_names if name not in voters)]

    def list_lagging_voters(self) -> list[str]:
        return self.ballot.list_lagging_voters(self.effective_voters(self.round_ns), self.round_ns + self.term_ns)

    def include_gateway(self, receivers: list[str]) -> list[str]:
        """Return the receivers, plus the gateway if it is the tie breaker. It is asked whenever the other voter may be
        silent, since its answers show that this node is connected."""
        return [*receivers, GATEWAY] if self._member.configuration.tie_breaker and GATEWAY not in receivers else receivers

    def send(self, now_ns: int, receivers: list[str], *, ask: bool = False) -> None:
        """Send a newly numbered claim to the receivers, and record it in the ballot. With `ask` it is only a question that
        binds nobody. If this node is a receiver, its vote is counted within the call, which may change the phase."""
        member = self._member
        name = self.floating.name
        term_ns = self.term_ns
        self.number = member.next_claim_number()
        self.ballot.record_claim(self.number, now_ns, term_ns)
        claim = Claim(name, self.number, term_ns // 1_000, member.configuration.epoch, ask, self._previous_holder.cause)
        # The other nodes come first, since this node's own vote arrives at once and may already complete a majority.
        # The last holder is the very first, since it may be waiting for this claim before it releases the address.
        for receiver in (
            receivers if self.renewing else sorted(receivers, key=lambda name: name != self._previous_holder.name)
        ):
            if receiver == GATEWAY:
                member.add_effect(AskGateway(name, self.number))
            elif receiver != member.me.node:
                member.add_effect(Send(receiver, claim))
        if member.me.node in receivers:
            self._receive_own_vote(now_ns, member.vote_on_own_claim(now_ns, claim))
