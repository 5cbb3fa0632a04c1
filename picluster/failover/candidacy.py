"""The candidate: when a node asks for a vacant address, and claims it. `phase` draws the states.

`lease` has what the node does while it holds the address, `leaving` how it gives the address up.
"""

from __future__ import annotations

from picluster.core.majority import GATEWAY
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Cause, Claim, Grant, Offer, Refusal, RefusalReason, Release
from picluster.core.model.timing import DRIFT_RATIO, grant_length_ns
from picluster.failover import event_text
from picluster.failover.ballot import NEVER_NS, Ballot, SentClaim
from picluster.failover.candidacy_context import CandidacyContext
from picluster.failover.claims import Claims
from picluster.failover.effects import Emit, Prepare, Probe
from picluster.failover.lease import Lease
from picluster.failover.leaving import Leaving
from picluster.failover.phase import Phase, check_transition
from picluster.failover.previous_holder import HolderWait, PreviousHolder
from picluster.failover.retry_limits import CLAIM_ROUNDS, FOREIGN_PAUSE_NS, PROBES
from picluster.failover.voter import Holder

TEMPORARY_REFUSALS = (RefusalReason.HELD, RefusalReason.RESTARTED)
HOMES_FIRST_NS = 10_000_000_000
"""How long a new address is left to the nodes that could run its services. Nodes boot, and get a new inventory, some seconds
apart."""


class Candidacy:
    """One node's part in one floating address. Only `Member` calls it, and tells it the time at every call."""

    ballot_kind: type[Ballot] = Ballot
    leaving_kind: type[Leaving] = Leaving

    def __init__(self, member: CandidacyContext, floating: FloatingAddress, now_ns: int) -> None:
        self.floating = floating
        self.phase = Phase.WATCHING
        self.previous_holder = PreviousHolder(now_ns)
        self.holder_wait = HolderWait()
        self._ballot = self.ballot_kind()
        self.claims = Claims(member, floating, self.previous_holder, self._ballot, self._handle_own_vote)
        self.lease = Lease(member, floating, self.previous_holder, self.claims)
        self.leaving = self.leaving_kind(member, floating, self.previous_holder, self.claims, self.lease, self._watch_until)
        # A new candidate lets one whole grant pass in silence first: another node may be holding the address.
        self.vacant_ns = now_ns + self.claims.timing.grant_ns
        """The time from which the address counts as vacant."""
        self.wake_ns = self.vacant_ns
        self._member = member
        self._homes_first_ns = 0
        """The time until which a candidate that could not run the services leaves a new address to the others. It counts
        from the first majority, since no candidate can take the address before."""
        self._in_use_until_ns = 0
        """The time until which the address is left to a foreign machine. If a member turns out to hold or release the
        address, that member had answered the probe."""
        self._pause_until_ns = 0
        self._round = 0
        """How many questions, probes or claims were sent in this phase."""
        self._probe_ns = 0
        self._others_first_ns = 0
        """How long this node waits for the candidates that rank before it."""
        self._yielded = False
        """Whether this node has already let a candidate of better rank go first."""
        self._heard_release: tuple[Holder, int] | None = None

    def reconfigure(self, floating: FloatingAddress) -> None:
        self.floating = floating
        self.lease.floating = floating
        self.claims.reconfigure(floating)
        self.leaving.reconfigure(floating)
        if self.phase is Phase.ASKING:
            self._ballot.begin()  # with fewer voters, earlier answers may be a majority, which only a new answer would show

    # ── what the member asks ────────────────────────────────────────────────────────────────────────────────────────

    @property
    def holding(self) -> bool:
        return self.phase is Phase.HOLDING

    @property
    def deadline_ns(self) -> int:
        """The time at which `tick` has something to do next."""
        deadline = self.leaving.releases.due_ns
        if self.phase is Phase.HOLDING:
            return min(deadline, self.lease.due_ns, self.leaving.due_ns)
        if self.phase is Phase.WATCHING and not self._may_hold:
            return deadline
        return min(deadline, self.wake_ns)

    def looks_vacant(self, now_ns: int) -> bool:
        """Return whether the address seems to have no holder, or its holder's grant is about to expire. The tolerance makes
        addresses that were renewed together look vacant together."""
        return self.phase is not Phase.HOLDING and now_ns >= self.vacant_ns - self.claims.timing.grant_ns // 8

    def holder_by_claims(self, now_ns: int) -> str:
        """Return the node that holds the address according to the claims, which may be this node; an empty string if it is
        vacant."""
        if self.phase is Phase.HOLDING:
            return self._member.me.node
        return (
            self.previous_holder.holder.node
            if self.previous_holder.holder is not None and not self.looks_vacant(now_ns)
            else ""
        )

    def recent_other_holder(self, now_ns: int) -> str:
        """Return the other node that has recently shown that it holds the address, or an empty string if none has."""
        previous = self.previous_holder
        is_unreleased = previous.holder is not None or previous.cause is Cause.SILENCE
        is_recent = now_ns < previous.claimed_ns + 3 * self.claims.timing.grant_ns
        return previous.name if is_unreleased and is_recent and previous.name != self._member.me.node else ""

    def silent_holder(self, now_ns: int) -> str:
        """Return the node whose silence has just made the address vacant, or is about to; an empty string if there is
        none."""
        return self.previous_holder.find_silent_holder(now_ns, 3 * self.claims.timing.grant_ns)

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def expire_lease(self, now_ns: int) -> None:
        """Give the address up if its lease has ended. This is called before anything else whenever the node wakes up."""
        if self.phase is Phase.HOLDING and now_ns >= self.lease.end_ns:
            self.leaving.handle_lost_lease(now_ns)

    def tick(self, now_ns: int) -> None:
        self.expire_lease(now_ns)
        if now_ns >= self.leaving.releases.due_ns:
            self.leaving.repeat_release(now_ns)
        if self.phase is Phase.HOLDING:
            if now_ns >= self.leaving.due_ns:
                self.leaving.tick(now_ns)
            if self.phase is Phase.HOLDING:
                self.lease.tick(now_ns)
        elif not self._may_hold:
            self.withdraw(now_ns)
        elif now_ns >= self.wake_ns:
            steps = {
                Phase.WATCHING: self._consider_asking,
                Phase.ASKING: self._ask_voters,
                Phase.PROBING: self._probe_for_foreign_machine,
                Phase.CLAIMING: self._send_claim_round,
            }
            steps[self.phase](now_ns)

    def _consider_asking(self, now_ns: int) -> None:
        """Start asking the voters for the vacant address if it is this node's turn; otherwise schedule a wake-up for that
        time. The turn comes later with a worse rank, and after any pause."""
        # Candidates whose claims collided hear each other's withdrawal together. Only their random pauses keep them apart.
        pause_ns = max(self.leaving.barred_until_ns, self._in_use_until_ns, self._pause_until_ns, self.holder_wait.until_ns)
        if not self.previous_holder.name:
            pause_ns = max(pause_ns, self._homes_first_ns)
        self._others_first_ns = self._member.compute_own_rank(now_ns, self.floating) * self.claims.timing.rank_step_ns
        my_turn_ns = max(self.vacant_ns + self._others_first_ns, pause_ns)
        if now_ns < my_turn_ns:
            self.wake_ns = my_turn_ns
            return
        if self.previous_holder.holder is not None:
            self.previous_holder.mark_vacant(self.previous_holder.claimed_ns, Cause.SILENCE)
        self._enter_phase(Phase.ASKING)
        self._ballot.begin()
        self._round = 0
        self._ask_voters(now_ns)

    def _ask_voters(self, now_ns: int) -> None:
        """Ask the voters that have not agreed yet whether they would grant the address, and schedule the next attempt. The
        pause doubles with each round, up to a limit. A voter whose refusal still lasts is skipped."""
        # A node that is cut off keeps asking, ever more slowly, but often enough to be back soon after its network is.
        slowest_ns = max(self.claims.timing.retry_ns, self.claims.timing.lease_ns // 3)
        pause_ns = min(self.claims.timing.retry_ns << min(self._round, 8), slowest_ns)
        again_ns = now_ns + pause_ns + self._member.draw_jitter_ns(self.claims.timing.retry_ns // 4)
        self._round += 1
        # A voter that says when it is free is asked again at that very moment, by the first in rank: not by all at once.
        unwilling_voters = self._ballot.list_unwilling_voters(self.claims.effective_voters(now_ns))
        wait_until_ns = {
            voter: free_ns + self._others_first_ns
            for voter, free_ns in self._ballot.refusal_ends_ns(unwilling_voters).items()
        }
        due_ns = list(wait_until_ns.values())
        if self._member.configuration.tie_breaker:  # the gateway is asked as soon as it counts
            due_ns += [self._ballot.silent_since_ns(voter) + self.claims.timing.grant_ns + 1 for voter in unwilling_voters]
        self.wake_ns = min([again_ns, *(until_ns for until_ns in due_ns if until_ns > now_ns)])
        receivers = [voter for voter in unwilling_voters if wait_until_ns.get(voter, now_ns) <= now_ns]
        self.claims.send(now_ns, self.claims.include_gateway(receivers), ask=True)

    def _probe_for_foreign_machine(self, now_ns: int) -> None:
        """Send the next probe for a foreign machine with this address, if it is due. After the last probe, claim the address
        or yield."""
        if now_ns >= self._probe_ns:
            if self._round >= PROBES:
                self._claim_or_yield(now_ns)
                return
            self._round += 1
            self._probe_ns = now_ns + self.claims.timing.probe_ns // PROBES
            self._member.add_effect(Probe(self.floating.name))
        self.wake_ns = self._probe_ns
        if self._member.configuration.tie_breaker:
            # The gateway counts only while the other voter is asked on and on, and does not answer.
            self.wake_ns = min(self.wake_ns, now_ns + self.claims.timing.lease_ns // 3)
            other_voters = [voter for voter in self._member.configuration.voters if voter != self._member.me.node]
            self.claims.send(now_ns, self.claims.include_gateway(other_voters), ask=True)

    def _claim_or_yield(self, now_ns: int) -> None:
        """Claim the address after probing, or wait once so that a better candidate can claim it first. Before that, if no
        holder is known, a node that is no home of the address leaves it to the homes once, for `HOMES_FIRST_NS`.

        A node that asks right after its start may not have heard of the others yet. Probing takes longer than that, so
        another node may be first in rank by now. The wait is shorter than an election, so a node that starts a little later
        may find all addresses taken.
        """
        if not (self.previous_holder.name or self._homes_first_ns or self.floating.is_home(self._member.me.node)):
            self._homes_first_ns = now_ns + HOMES_FIRST_NS
            self._watch_until(now_ns)
            return
        rank = self._member.compute_own_rank(now_ns, self.floating)
        if rank == 0 or self._yielded:
            self._start_claiming(now_ns)
            return
        self._yielded = True
        self._watch_until(now_ns + self.claims.timing.probe_ns // PROBES + rank * self.claims.timing.rank_step_ns)

    def _send_claim_round(self, now_ns: int) -> None:
        """Send the claim: first to all nodes, later to the voters that have not granted it. Withdraw after `CLAIM_ROUNDS`
        rounds."""
        if self._round >= CLAIM_ROUNDS:
            self.withdraw(now_ns)
            return
        self._round += 1
        self.wake_ns = now_ns + self.claims.timing.retry_ns
        self.claims.send(
            now_ns, self.claims.list_voters_and_candidates() if self._round == 1 else self.claims.list_lagging_voters()
        )

    # ── messages ────────────────────────────────────────────────────────────────────────────────────────────────────

    def handle_claim(self, now_ns: int, sender: Holder, claim: Claim) -> None:
        """Record that another node claims or renews the address, which is then not vacant until that grant would have run
        out. This ends any wait for the last holder, any pause for an address in use, and the repetitions of this node's
        release.

        This node adopts the claimed term, and goes back to watching unless it is claiming too. Nothing happens for a mere
        question, or while this node holds the address.
        """
        if claim.ask or self.phase is Phase.HOLDING:
            return
        self.previous_holder.record_claim(sender, now_ns)
        self.holder_wait.end()
        self.claims.term.adopt_claimed_term(now_ns, self.claims.timing.lease_ns, claim.term_us * 1_000)
        self.vacant_ns = now_ns + grant_length_ns(claim.term_us * 1_000)
        self.leaving.releases.end()
        self._in_use_until_ns = 0
        if self.phase is not Phase.CLAIMING:
            self._watch_until(self.vacant_ns)

    def clear_foreign_suspicion(self, now_ns: int) -> None:
        """Stop leaving the address to a supposed foreign machine, because a peer's heartbeat says that the peer holds it.
        The peer's claims have not arrived here, but it was the peer that answered the probe."""
        if now_ns < self._in_use_until_ns:
            self._in_use_until_ns = 0
            if self.phase is Phase.WATCHING:
                self._watch_until(now_ns + self.claims.timing.grant_ns)

    def plan_wait_for_holder(self, now_ns: int, cause: str) -> None:
        """Arrange to wait for the last holder before the next takeover, because it may be silent without being dead. This
        applies only to an address with a service that may not run twice."""
        is_unreleased = self.previous_holder.holder is not None or self.previous_holder.cause is Cause.SILENCE
        if self.floating.once and is_unreleased and self.previous_holder.name not in ("", self._member.me.node):
            self.stop_waiting_for_holder(now_ns)  # the new wait replaces a running one, so that they do not add up
            self.holder_wait.prepare(cause)

    def stop_waiting_for_holder(self, now_ns: int) -> None:
        """End the wait for the last holder, also if it is only arranged."""
        if self.phase is Phase.WATCHING and now_ns < self.holder_wait.until_ns:
            self.wake_ns = max(now_ns, self.vacant_ns)
        self.holder_wait.end()

    def handle_offer(self, now_ns: int, sender: Holder, offer: Offer) -> None:
        """Start claiming the address that its holder offers to this node, if this node may take it now."""
        is_free = self.phase is Phase.WATCHING and now_ns >= self.leaving.barred_until_ns and self._may_hold
        if is_free and sender == self.previous_holder.holder:
            self.previous_holder.mark_vacant(now_ns, offer.cause)
            self._start_claiming(now_ns)

    def handle_release(self, now_ns: int, sender: Holder, release: Release) -> None:
        """Handle another node's release of the address, or withdrawal of a failed claim. This marks the address as vacant,
        and ends any wait for the last holder or for an address in use.

        Claim at once if the release names this node as the successor, and it may hold the address; otherwise give the
        successor a head start. If the sender's lease has expired, lengthen later ones. The release is ignored if it is a
        repetition, or this node or a third one is the holder.
        """
        if self.phase is Phase.HOLDING or self.previous_holder.holder not in (None, sender):
            return
        if self._heard_release == (sender, release.number):
            return  # a repeated release must not lengthen the head start of its successor
        self._heard_release = (sender, release.number)
        self.holder_wait.end()
        self._in_use_until_ns = 0
        if self.previous_holder.holder is not None:
            self.previous_holder.mark_vacant(now_ns, release.cause)
        if release.cause is Cause.EXPIRED and self.previous_holder.record_withdrawal(
            sender.node, now_ns, self.claims.term_ns
        ):
            self.claims.term.lengthen(now_ns, self.claims.timing.lease_ns)
        is_successor = release.successor == self._member.me.node and now_ns >= self.leaving.barred_until_ns
        if self.phase is Phase.CLAIMING:
            if is_successor:
                self._round = 1  # the address was offered earlier, but this node's own vote is free only now
                self._send_claim_round(now_ns)
            return
        if is_successor and self._may_hold:
            self._start_claiming(now_ns)
            return
        # The successor goes first; everybody else stands by for the case that it does not.
        head_start_ns = (CLAIM_ROUNDS - 1) * self.claims.timing.retry_ns if release.successor else 0
        self._watch_until(now_ns + head_start_ns)

    def handle_fenced_holder(self, now_ns: int, holder: Holder) -> None:
        """Treat the address as vacant from now on, if it may have been held by this holder, whose power was cut."""
        if self.phase is Phase.HOLDING or self.previous_holder.holder not in (None, holder):
            return
        self.holder_wait.end()
        if self.previous_holder.holder is not None:
            self.previous_holder.mark_vacant(self.previous_holder.claimed_ns, Cause.SILENCE)
        if self.phase is not Phase.CLAIMING:
            self._watch_until(now_ns)

    def handle_own_fencing(self, now_ns: int) -> None:
        """Give the address up if it is held, because the voters take this node for dead and have deleted their grants to
        it."""
        if self.phase is Phase.HOLDING:
            self.leaving.handle_lost_lease(now_ns)

    def handle_grant(self, now_ns: int, voter: str, grant: Grant) -> None:
        """Count a voter's yes to a question or a claim. With a majority, go on to the next phase or extend the lease."""
        claim = self._record_answer(voter, now_ns, grant.number)
        if claim is None:
            return
        if grant.ask:
            if self.phase is Phase.ASKING:
                self._ballot.record_willing_voter(voter)
                self._proceed_if_majority_willing(now_ns)
        elif self.phase in (Phase.CLAIMING, Phase.HOLDING):
            until_ns = self.entitled_until_ns(claim.sent_ns, claim.term_ns, now_ns)
            self._ballot.record_grant(voter, until_ns)
            if grant.alone_ms:  # the voter has counted it before now, and its clock may be the faster one
                self._ballot.record_exclusive_period(
                    voter, now_ns - int(grant.alone_ms * NS_PER_MS / (1 + DRIFT_RATIO)), until_ns
                )
            self._count_votes(now_ns)

    def handle_refusal(self, now_ns: int, voter: str, refusal: Refusal) -> None:
        """Record a voter's refusal and the holder that it names, and back off if no majority is possible now. This only
        applies while asking or claiming, but a refusal of the term resets the term in any phase. While asking, the wake-up
        is brought forward to this node's turn after the refusal ends."""
        claim = self._record_answer(voter, now_ns, refusal.number)
        if refusal.reason is RefusalReason.TERM:
            self.claims.term.reset_after_refusal(now_ns)
        if claim is None or self.phase not in (Phase.ASKING, Phase.CLAIMING):
            return
        free_ns = NEVER_NS if refusal.reason not in TEMPORARY_REFUSALS else now_ns + refusal.remaining_us * 1_000
        self._ballot.record_refusal(voter, free_ns)
        if self.phase is Phase.ASKING:
            if refusal.reason is RefusalReason.HELD and refusal.holder != self._member.me.node:
                self.previous_holder.cause = Cause.SILENCE
                # The holder's term may be longer than the one that is known here.
                voter_heard_ns = min(now_ns, free_ns - self.claims.timing.grant_ns)
                self.previous_holder.record_sighting(refusal.holder, max(self.previous_holder.claimed_ns, voter_heard_ns))
            self.wake_ns = min(self.wake_ns, free_ns + self._others_first_ns)
        self._back_off_if_outvoted(now_ns)

    def _handle_own_vote(self, now_ns: int, answer: Grant | Refusal | None) -> None:
        if isinstance(answer, Grant):
            self.handle_grant(now_ns, self._member.me.node, answer)
        elif isinstance(answer, Refusal):
            self.handle_refusal(now_ns, self._member.me.node, answer)

    def _record_answer(self, voter: str, now_ns: int, number: int) -> SentClaim | None:
        """Record in the ballot that a voter has answered. Return the answered claim, or None if that is void or too old.
        Another node's answer is also recorded as proof that this node is connected."""
        if voter != self._member.me.node:
            self._ballot.record_connectivity(number)
        return self._ballot.record_answer(voter, now_ns, number)

    def handle_gateway_answer(self, now_ns: int, number: int) -> None:
        """Record the gateway's answer, and count it as a grant while the other voter is silent. `number` identifies the
        claim or question that it answers."""
        self._ballot.record_connectivity(number)
        if GATEWAY in self.claims.effective_voters(now_ns):
            self.handle_grant(now_ns, GATEWAY, Grant(self.floating.name, number, ask=self.phase is Phase.ASKING))

    def handle_foreign_claim(self, now_ns: int, mac: str) -> None:
        """React to a machine outside the cluster that uses the address: back off while probing, or defend the address while
        holding it."""
        if self.phase is Phase.PROBING:
            self._member.add_effect(Emit(event_text.make_address_in_use_event(self.floating, mac)))
            self._in_use_until_ns = now_ns + FOREIGN_PAUSE_NS
            self._watch_until(self._in_use_until_ns)
        elif self.phase is Phase.HOLDING:
            self.lease.defend(now_ns, mac)

    def withdraw(self, now_ns: int) -> None:
        """Stop asking, probing or claiming, release what was granted meanwhile, and pause for a random time."""
        if self.phase is Phase.CLAIMING:
            self.leaving.silence_then_release(now_ns, Cause.EXPIRED, "")
        if self.phase is not Phase.WATCHING:
            self._pause_until_ns = now_ns + self._member.draw_jitter_ns(2 * self.claims.timing.retry_ns)
            self._watch_until(max(self.vacant_ns, self._pause_until_ns))

    # ── the steps in between ────────────────────────────────────────────────────────────────────────────────────────

    def _proceed_if_majority_willing(self, now_ns: int) -> None:
        """Leave the asking phase if a majority would grant the address: wait for the last holder, claim, or probe an address
        that no node has held yet."""
        if not self._ballot.would_win(self.claims.effective_voters(now_ns), self._member.configuration.majority):
            return
        if self.holder_wait.begin_if_due(now_ns):
            self._member.add_effect(
                Emit(event_text.make_holder_wait_event(self.floating, self.previous_holder.name, self.holder_wait.cause))
            )
            self._watch_until(now_ns)
        elif self.previous_holder.name or self._yielded:
            self._start_claiming(now_ns)
        else:
            self._enter_phase(Phase.PROBING)
            self._round = 0
            self._probe_ns = now_ns
            self._probe_for_foreign_machine(now_ns)

    def _start_claiming(self, now_ns: int) -> None:
        self._enter_phase(Phase.CLAIMING)
        self._ballot.begin()
        self._round = 0
        self.claims.round_ns = now_ns
        self._send_claim_round(now_ns)
        if self.phase is Phase.CLAIMING:
            self._member.add_effect(Prepare(self.floating.name))

    def _count_votes(self, now_ns: int) -> None:
        """Begin or extend the lease if the grants of a majority reach beyond its present end."""
        end_ns = self._ballot.majority_until_ns(self.claims.effective_voters(now_ns), self._member.configuration.majority)
        if end_ns <= max(self.lease.end_ns, now_ns):
            return
        if self.phase is Phase.CLAIMING:
            self._enter_phase(Phase.HOLDING)
            self.holder_wait.end()
            self.leaving.reset_for_new_lease()
            self.lease.begin(now_ns, end_ns)
        else:
            self.lease.extend(now_ns, end_ns)

    def entitled_until_ns(self, sent_ns: int, term_ns: int, received_ns: int) -> int:
        """Return the time until which a granted claim entitles this node to the address.

        That is one term after the claim was *sent*, since the voter's own clock started no earlier. The time at which the
        answer was received says nothing about that.
        """
        return min(sent_ns, received_ns) + term_ns

    def _back_off_if_outvoted(self, now_ns: int) -> None:
        """Go back to watching after a refusal if too few voters may grant now, and wait until there may be enough."""
        free_ns = self._ballot.majority_free_ns(
            self.claims.effective_voters(now_ns), self._member.configuration.majority, now_ns
        )
        if free_ns <= now_ns:
            return
        if self.phase is Phase.ASKING:
            self._watch_until(min(free_ns, now_ns + self.claims.timing.grant_ns))
        elif self.previous_holder.cause in (Cause.FIRST, Cause.SILENCE):
            # After a release the candidate tries again instead, since its claim may have overtaken that release.
            self.withdraw(now_ns)

    def _watch_until(self, vacant_ns: int) -> None:
        if self.phase is not Phase.WATCHING:
            self._enter_phase(Phase.WATCHING)
        self.vacant_ns = vacant_ns
        self.wake_ns = vacant_ns

    def _enter_phase(self, phase: Phase) -> None:
        """Change to this phase. Raises TransitionError if it may not follow the present one. Claims count as renewals only
        while holding, and going back to watching clears the lease."""
        check_transition(self.phase, phase)
        self.phase = phase
        self.claims.renewing = phase is Phase.HOLDING
        if phase is Phase.WATCHING:
            self.lease.end_ns = 0

    @property
    def _may_hold(self) -> bool:
        return self._member.may_hold(self.floating.name)
