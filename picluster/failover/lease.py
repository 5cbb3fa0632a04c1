"""What a node does while it holds an address: it renews the lease, announces the address, and defends it.

The lease lasts as long as a majority of the voters stands by its grants (`ballot`). Votes of different rounds may be put
together, since each voter's own grant outlasts what is counted for it. That is why losing every second packet costs nothing.
"""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Held
from picluster.failover import event_text
from picluster.failover.ballot import NEVER_NS
from picluster.failover.candidacy_context import CandidacyContext
from picluster.failover.claims import Claims
from picluster.failover.effects import Announce, Emit, Hold
from picluster.failover.previous_holder import PreviousHolder
from picluster.failover.renewal_schedule import INFORM_OTHERS_EVERY, choose_renewal_voters
from picluster.failover.retry_limits import CONFLICT_PAUSE_NS

SOON_AFTER_NS = tuple(ms * NS_PER_MS for ms in (0, 50, 200, 1_000, 3_000))
"""Times of the first announcements after the takeover."""
REPEAT_INTERVAL_NS = 60_000 * NS_PER_MS


class Announcements:
    """When the holder of an address announces it to the network: at once, a few times soon after, and then every
    minute.

    RFC 5227 section 2.3 asks for two announcements two seconds apart. Switches and access points lose broadcasts, and
    a machine that missed them sends to the old holder until its cache expires: so there are more, the first ones
    close together.

    The schedule starts again when a silent peer returns. Then a part of the network may have been cut off, and its
    machines have missed the new holder's announcements, or received the old holder's last: they would send to the old
    one until their cache expires, up to a minute.

    Each address has its own schedule, which is idle until it begins.
    """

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


class Lease:
    """The lease of one address. All but `begin` and `make_report` is called only while this node holds it."""

    def __init__(
        self, member: CandidacyContext, floating: FloatingAddress, previous_holder: PreviousHolder, claims: Claims
    ) -> None:
        self.floating = floating
        self.end_ns = 0
        """The time at which the lease ends; 0 while this node does not hold the address."""
        self.taken_ns = 0
        """The time at which this node began to hold the address."""
        self.is_renewed = False
        self.announcements = Announcements()
        self._member = member
        self._previous_holder = previous_holder
        self._claims = claims
        self._renew_ns = 0
        self._retry_ns = 0
        """When voters that have not answered are asked again."""
        self._retry_pause_ns = 0
        """The retry pause of the timers under which the present lease was granted. That of newer timers may be longer than
        this lease."""
        self._alone_since_ns = 0
        self._taken_from = ""
        self._cause = previous_holder.cause
        self._outage_ns = 0
        self._next_defence_ns = 0
        """The time from which the address may be defended again."""

    @property
    def due_ns(self) -> int:
        """The time at which `tick` has something to do next, or the lease ends."""
        return min(self.end_ns, self._renew_ns, self._retry_ns, self.announcements.due_ns)

    def make_report(self, now_ns: int) -> Held:
        """Return what heartbeats say about this lease: its remaining time, its age, the previous holder, and the outage at
        the takeover."""
        remaining_us = max(0, self.end_ns - now_ns) // 1_000
        held_us = (now_ns - self.taken_ns) // 1_000
        return Held(
            self.floating.name,
            remaining_us,
            held_us,
            self._taken_from,
            self._cause,
            self._outage_ns // 1_000,
        )

    def begin(self, now_ns: int, end_ns: int) -> None:
        """Take and announce the address, which a majority has granted until `end_ns`, and schedule the first renewal. This
        node becomes the last known holder, and an event reports the takeover with the length of the outage."""
        member = self._member
        previous_holder = self._previous_holder
        self.end_ns = end_ns
        self.taken_ns = now_ns
        self.is_renewed = False
        self._taken_from = previous_holder.last_hold.node
        self._cause = previous_holder.last_hold.cause
        self._outage_ns = now_ns - previous_holder.heard_ns if self._taken_from else 0
        previous_holder.name = member.me.node
        previous_holder.holder = None
        previous_holder.confirm_holder(member.me.node)
        self._renew_ns = member.pulse.next_renewal_ns(now_ns, self._claims.timing.renewal_ns)
        self._retry_pause_ns = self._claims.timing.retry_ns
        self.announcements.begin(now_ns)
        self._alone_since_ns = now_ns
        self._update_alone_since(now_ns)
        self._request_hold()
        self._announce(now_ns)
        member.add_effect(
            Emit(event_text.make_takeover_event(self.floating, self._taken_from, self._cause, self._outage_ns))
        )
        self._stop_retries_if_granted()

    def extend(self, now_ns: int, end_ns: int) -> None:
        """Extend the lease to `end_ns`, after a majority has granted a renewal, and request that the address is held that
        long. Later leases may get longer or shorter, by how late this renewal was."""
        remaining_ns = self.end_ns - now_ns
        self.end_ns = end_ns
        self.is_renewed = True
        self._update_alone_since(now_ns)
        self._request_hold()
        self._adapt_term(now_ns, remaining_ns)
        self._stop_retries_if_granted()

    def tick(self, now_ns: int) -> None:
        """Send the renewal, its retry and the announcement of the address, as far as they are due."""
        if now_ns >= self._renew_ns:
            self._renew(now_ns)
        elif now_ns >= self._retry_ns:
            self._schedule_retry(now_ns)
            self._claims.send(now_ns, self._claims.include_gateway(self._claims.list_lagging_voters()))
        if now_ns >= self.announcements.due_ns:
            self._announce(now_ns)

    def defend(self, now_ns: int, mac: str) -> None:
        """Report that a foreign machine with this MAC uses the address, and announce the address again; at most once in
        `CONFLICT_PAUSE_NS`."""
        if now_ns >= self._next_defence_ns:
            self._next_defence_ns = now_ns + CONFLICT_PAUSE_NS
            self._member.add_effect(Emit(event_text.make_conflict_event(self.floating, mac)))
            self._member.add_effect(Announce(self.floating.name, self.end_ns))

    def restore(self) -> None:
        """Put the address back and announce it, after something else has removed it from its interface during the lease."""
        self._request_hold()
        self._member.add_effect(Announce(self.floating.name, self.end_ns))
        self._member.add_effect(Emit(event_text.make_address_restored_event(self.floating)))

    def change_interface(self, now_ns: int) -> None:
        """Hold and announce the address again, now that it has another interface. The lease stays as it is."""
        self._request_hold()
        self.announcements.begin(now_ns)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _request_hold(self) -> None:
        """Queue the effect that makes this node answer for the address until the lease ends."""
        self._member.add_effect(Hold(self.floating.name, self.end_ns, self._alone_since_ns if self.floating.once else 0))

    def _update_alone_since(self, now_ns: int) -> None:
        """Update the time since which the voters prove that no other node has held an address with a service that may not
        run twice. The voter that completes the proof may answer later than those that granted the lease."""
        if not self.floating.once:
            return
        configuration = self._member.configuration
        if configuration.voters == self.floating.candidate_names == (self._member.me.node,):
            self._alone_since_ns = 0  # there is no other node, whatever this one has forgotten in a restart
        proven_ns = self._claims.ballot.alone_since_ns(configuration.voters, configuration.majority, now_ns)
        self._alone_since_ns = min(self._alone_since_ns, proven_ns)

    def _renew(self, now_ns: int) -> None:
        """Begin a new round of claims that renew the lease, and schedule its retry and the next renewal."""
        timing = self._claims.timing
        schedule = self._member.pulse
        self._claims.round_ns = now_ns
        self._renew_ns = schedule.next_renewal_ns(now_ns, timing.renewal_ns)
        self._schedule_retry(now_ns)
        self._claims.send(now_ns, self._choose_renewal_receivers(now_ns, schedule.period_number(now_ns, timing.renewal_ns)))

    def _choose_renewal_receivers(self, now_ns: int, period: int) -> list[str]:
        """Return the nodes that get this renewal: a majority of the voters, which take turns, and now and then the nodes
        that only need to know of it. `period` is the running number of the renewal period, which decides whose turn it
        is."""
        voters = self._claims.effective_voters(now_ns)
        granting_voters = self._claims.ballot.list_granting_voters(voters, now_ns)
        receivers = choose_renewal_voters(
            voters, granting_voters, self._member.me.node, self._member.configuration.majority, period
        )
        if period % INFORM_OTHERS_EVERY == 0:
            receivers += [
                name
                for name in self._claims.list_voters_and_candidates()
                if name not in granting_voters and name not in receivers
            ]
        return receivers

    def _schedule_retry(self, now_ns: int) -> None:
        """Schedule when the renewal is repeated to voters that have not granted it. A voter refuses the first claim for a
        longer term, which it has to record first."""
        self._retry_ns = now_ns + min(self._retry_pause_ns, self._claims.timing.retry_ns)

    def _stop_retries_if_granted(self) -> None:
        """Stop repeating the claim if a majority has granted a claim of this round. The pause between retries then goes back
        to its first length."""
        if self.end_ns >= self._claims.round_ns + self._claims.term_ns:
            self._retry_ns = NEVER_NS
            self._retry_pause_ns = self._claims.timing.retry_ns

    def _adapt_term(self, now_ns: int, remaining_ns: int) -> None:
        """Lengthen or shorten future leases, after a renewal succeeded with `remaining_ns` left of the old lease. Tell users
        and voters of a change, unless the cluster has a tie breaker."""
        claims = self._claims
        configuration = self._member.configuration
        lease_ns = self._claims.timing.lease_ns
        if (
            claims.term.record_renewal(now_ns, lease_ns, remaining_ns, claims.timing.renewal_ns)
            and not configuration.tie_breaker
        ):
            self._member.add_effect(Emit(event_text.make_term_change_event(self.floating, claims.term_ns, lease_ns)))
            # Voters write a longer term down before they grant it: a question has them do so in time.
            claims.send(now_ns, list(configuration.voters), ask=True)

    def _announce(self, now_ns: int) -> None:
        self._member.add_effect(Announce(self.floating.name, self.end_ns))
        self.announcements.record_sent(now_ns)
