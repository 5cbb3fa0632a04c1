"""One node's whole part in failover: its voter, and a candidacy for each floating address that it may hold.

Messages and a monotonic time go in; effects come out, to be carried out in their order. Nothing here touches a socket, a
clock, a thread or a random generator of its own.

    member = Member("pi1", incarnation, configuration, now_ns=now_ns, votes_from_ns=…, remembered_term_us=…, chance=Random())
    effects = member.tick(now_ns)                              # at member.deadline_ns, at the latest
    effects = member.receive(now_ns, "pi2", 77, message)
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from operator import attrgetter
from random import Random

from picluster.core.measures import NS_PER_MS
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration, FloatingAddress
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import Cause, Claim, FencingMessage, Grant, Held, LeaseMessage, Offer, Refusal, Release
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.failover.ballot import NEVER_NS
from picluster.failover.candidacy import Candidacy
from picluster.failover.configuration_step import check_step, supersedes
from picluster.failover.effects import Effect, Emit, RememberTerm, Send
from picluster.failover.fencing import Fencing
from picluster.failover.fitness import Fitness
from picluster.failover.handover_triggers import HandoverTriggers
from picluster.failover.renewal_schedule import RenewalSchedule
from picluster.failover.retry_limits import DISCOVERY_NS
from picluster.failover.succession import Succession
from picluster.failover.voter import LONGEST_TERM_US, Holder, RememberedTerm, Voter

SUPERSEDED_PROBLEM = "the cluster was recovered without it. To re-add it: picluster node add {node} --voter"
_INCARNATION_BITS = (1 << 31) - 1
_DEADLINE: Callable[[Candidacy], int] = attrgetter("deadline_ns")


class Member:
    """The failover rules of one node in one incarnation."""

    voter_kind: type[Voter] = Voter
    candidacy_kind: type[Candidacy] = Candidacy
    fencing_kind: type[Fencing] = Fencing
    check_step = staticmethod(check_step)

    def __init__(
        self,
        node: str,
        incarnation: int,
        configuration: Configuration,
        *,
        now_ns: int,
        votes_from_ns: int,
        remembered_term_us: int,
        chance: Random,
        remembered: Mapping[str, RememberedTerm] | None = None,
    ) -> None:
        """Create the voter, and a candidacy for each address that the node may hold.

        The voter grants nothing before `votes_from_ns`, which comes from `picluster.failover.voter.quarantine_ns`. It grants
        no term longer than `remembered_term_us`, the longest that is recorded for a restart within this boot. `remembered`
        has both values for addresses with a lease of their own.
        """
        self.me = Holder(node, incarnation)
        self.configuration = configuration
        self.standby = False
        self.stopping = False
        self.fitness = Fitness()
        self.fences = False
        """Whether there is any address whose silent holder is to be switched off."""
        self.maintained = False
        """Whether this node is in maintenance: then nothing that it holds goes back to a preferred one."""
        self.lossy = False
        """Whether its own link loses packets: then other candidates are preferred."""
        self.superseded = False
        """Whether the cluster was recovered without it: then it neither holds nor votes any more."""
        self._voter = self.voter_kind(configuration.epoch, votes_from_ns, remembered_term_us, remembered)
        self._fencing = self.fencing_kind(self)
        self._succession = Succession(self)
        self._triggers = HandoverTriggers(self, self._succession)
        self.peers: Mapping[str, PeerView] = {}
        """The live peers, by name."""
        self.discovery_end_ns = NEVER_NS
        """When another voter was first heard, or `DISCOVERY_NS` after the gateway's first answer if that is earlier. Silence
        before it breaks no tie, since this node may not have known where to send its questions."""
        self._chance = chance
        self.pulse = RenewalSchedule(chance.randrange(LONGEST_LEASE_MS * NS_PER_MS))
        """The schedule of this node's renewals, which coincide for all addresses."""
        self._effects: list[Effect] = []
        # Numbers do not start at 0: a grant for the previous run may still be under way, and must fit no claim of this run.
        self._claim_number = (incarnation & _INCARNATION_BITS) << 32
        self.candidacies: dict[str, Candidacy] = {}
        """A candidacy for each address that this node may hold, by the name of the address."""
        self._sync_candidacies(now_ns)
        self.deadline_ns = self._next_deadline_ns()
        """When `tick` has to be called, at the latest."""

    # ── state ───────────────────────────────────────────────────────────────────────────────────────────────────────

    @property
    def fit(self) -> bool:
        return self.fitness.fit and not self.stopping

    @property
    def finished(self) -> bool:
        """Whether `stop` has completed: no address is held any more, and all releases have been repeated."""
        return self.stopping and not any(
            candidacy.holding or candidacy.leaving.releases.due_ns < NEVER_NS for candidacy in self.candidacies.values()
        )

    @property
    def is_handing_over(self) -> bool:
        """Whether this node is handing over any address, which it holds only until the services have stopped and the
        successor claims it."""
        return any(candidacy.leaving.under_way for candidacy in self.candidacies.values())

    @property
    def awaits_holders_until_ns(self) -> int:
        """The latest time until which this node leaves an address to its last holder (see `HolderWait`), or to a voter that
        it has yet to discover; 0 if there is no such wait."""
        waits_ns = [candidacy.holder_wait.until_ns for candidacy in self.candidacies.values()]
        if self.configuration.tie_breaker and not self.peers and self.discovery_end_ns != NEVER_NS:
            waits_ns.append(self.discovery_end_ns)
        return max(waits_ns, default=0)

    @property
    def held_by_peers(self) -> frozenset[str]:
        """The addresses that other nodes hold, by their heartbeats."""
        return frozenset(address for peer in self.peers.values() for address in peer.holds)

    def list_holding_candidacies(self) -> list[Candidacy]:
        return [candidacy for candidacy in self.candidacies.values() if candidacy.holding]

    def leaving_addresses(self) -> tuple[str, ...]:
        return tuple(address for address, candidacy in self.candidacies.items() if candidacy.leaving.under_way)

    def report_leases(self, now_ns: int) -> tuple[Held, ...]:
        return tuple(candidacy.lease.make_report(now_ns) for candidacy in self.candidacies.values() if candidacy.holding)

    def find_other_holders(self, now_ns: int) -> dict[str, str]:
        """Return the other node that holds each address, according to its claims or the voters' refusals. So this node knows
        even of a holder that it does not hear itself."""
        holders = {address: candidacy.recent_other_holder(now_ns) for address, candidacy in self.candidacies.items()}
        return {address: holder for address, holder in holders.items() if holder}

    def last_holder(self, address: str) -> str:
        """Return the last known holder of the address, which may be this node; an empty string if none is known."""
        candidacy = self.candidacies.get(address)
        return candidacy.previous_holder.name if candidacy else ""

    # ── events ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def tick(self, now_ns: int) -> list[Effect]:
        if now_ns < self.deadline_ns:
            return []
        for candidacy in self.candidacies.values():
            if now_ns >= candidacy.deadline_ns:
                candidacy.tick(now_ns)
        return self._take_effects()

    def receive(self, now_ns: int, sender: str, incarnation: int, message: LeaseMessage | FencingMessage) -> list[Effect]:
        """Handle a message from an accepted incarnation of a peer, or from this node to itself, and return the resulting
        effects. `sender` is that node's name; its grants and refusals are ignored unless it is a voter.

        `now_ns` must have been read after the message was taken from the socket: a voter counts its grant from then, and
        that has to be after the claim was sent. A clock that was read before waiting for messages breaks rule 2.
        """
        self._expire_leases(now_ns)
        self._end_discovery_if_voter(now_ns, sender)
        if isinstance(message, FencingMessage):
            self._fencing.receive(now_ns, sender, message)
            return self._take_effects()
        candidacy = self.candidacies.get(message.address)
        sending_holder = Holder(sender, incarnation)
        if isinstance(message, Claim):
            self._receive_claim(now_ns, sending_holder, message, candidacy)
        elif isinstance(message, Release):
            self._voter.handle_release(sending_holder, message)
            if candidacy and sending_holder != self.me:
                candidacy.handle_release(now_ns, sending_holder, message)
        elif isinstance(message, Offer):
            if candidacy:
                candidacy.handle_offer(now_ns, sending_holder, message)
        elif candidacy and sender in self.configuration.voters:
            if isinstance(message, Grant):
                candidacy.handle_grant(now_ns, sender, message)
            elif not self._fencing.resend_dead_if_missed(now_ns, sender, message):
                candidacy.handle_refusal(now_ns, sender, message)
        return self._take_effects()

    def update_peers(self, now_ns: int, peers: Mapping[str, PeerView]) -> list[Effect]:
        """Adopt what the heartbeats say of the live peers, and return the resulting effects, such as a failback or a
        cancelled handover. Call it when the peers change, and from time to time."""
        self._expire_leases(now_ns)
        returned_peers = peers.keys() - self.peers.keys()
        self._update_holder_waits(now_ns, peers)
        self.peers = peers
        for name, peer in peers.items():
            self._end_discovery_if_voter(now_ns, name)
            for address in peer.holds & self.candidacies.keys():
                self.candidacies[address].previous_holder.confirm_holder(name)
        for address in self.held_by_peers & self.candidacies.keys():
            self.candidacies[address].clear_foreign_suspicion(now_ns)
        for candidacy in self.list_holding_candidacies():
            if returned_peers:
                # Neighbours that were cut off along with this peer have missed what was announced meanwhile.
                candidacy.lease.announcements.begin(now_ns)
            self._triggers.review_address(now_ns, candidacy)
        self._triggers.move_to_healthier_peers(now_ns)
        return self._take_effects()

    def handle_peer_epoch(self, now_ns: int, epoch: int) -> list[Effect]:
        """Give up all addresses and stop voting if another node's epoch shows that the cluster was recovered without this
        node. The others hold addresses without this node's majority then."""
        if self.superseded or not supersedes(epoch, self.configuration.epoch):
            return []
        self.superseded = True
        self._expire_leases(now_ns)
        for candidacy in self.list_holding_candidacies():
            candidacy.leaving.release_now(now_ns, Cause.UNFIT, "")
        return self.set_problem(now_ns, "superseded", SUPERSEDED_PROBLEM.format(node=self.me.node))

    def handle_term_remembered(self, term_us: int, address: str = "") -> None:
        """Let the voter grant terms up to `term_us`, now that `RememberTerm` has been carried out. An empty address stands
        for all that have no term of their own."""
        self._voter.allow_term(address, term_us)

    def handle_services_stopped(self, now_ns: int, address: str) -> list[Effect]:
        """Continue the address's handover, now that `StopServices` has been carried out and none of its services runs
        here."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy:
            candidacy.leaving.handle_services_stopped(now_ns)
        return self._take_effects()

    def handle_data_copied(self, now_ns: int, address: str, problem: str) -> list[Effect]:
        """Continue or cancel the address's handover, now that its last `CopyData` has ended. `problem` is empty if it has
        succeeded."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy:
            candidacy.leaving.handle_data_copied(now_ns, problem)
        return self._take_effects()

    def handle_requests_ended(self, now_ns: int, address: str) -> list[Effect]:
        """Continue the address's handover, now that `EndRequests` has been carried out and no request is under way."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy:
            candidacy.leaving.handle_requests_ended(now_ns)
        return self._take_effects()

    def handle_hold_failure(self, now_ns: int, address: str, reason: str = "") -> list[Effect]:
        """Give the address up because `Hold` has failed: the kernel refused for this reason, or was told too late (an empty
        reason)."""
        candidacy = self.candidacies[address]
        candidacy.leaving.handle_hold_failure(now_ns, self._succession.choose_successor(now_ns, candidacy), reason)
        return self._take_effects()

    def handle_let_go_failure(self) -> None:
        """Hold back releases and new claims until the old leases have ended, because `LetGo` has failed. This applies to all
        addresses, since none of the later effects in that list was carried out."""
        for candidacy in self.candidacies.values():
            candidacy.leaving.handle_let_go_failure()
        self.deadline_ns = self._next_deadline_ns()

    def handle_foreign_claim(self, now_ns: int, address: str, mac: str) -> list[Effect]:
        """React to a machine outside the cluster that uses the address: back off while probing, or defend the address while
        holding it."""
        self._expire_leases(now_ns)
        if address in self.candidacies:
            self.candidacies[address].handle_foreign_claim(now_ns, mac)
        return self._take_effects()

    def restore_removed_address(self, now_ns: int, address: str) -> list[Effect]:
        """Return the effects that put a held address back, after something else has removed it from its interface."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy and candidacy.holding:
            candidacy.lease.restore()
        return self._take_effects()

    def handle_interface_change(self, now_ns: int, address: str) -> list[Effect]:
        """Return the effects that put a held address on the interface that was just chosen for it."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy and candidacy.holding:
            candidacy.lease.change_interface(now_ns)
        return self._take_effects()

    def handle_gateway_answer(self, now_ns: int, address: str, number: int) -> list[Effect]:
        """Pass the gateway's answer to `AskGateway` on to the address's candidacy, where it may count as a vote. `number`
        identifies the claim that it answers."""
        self._expire_leases(now_ns)
        self.discovery_end_ns = min(self.discovery_end_ns, now_ns + DISCOVERY_NS)
        if address in self.candidacies:
            self.candidacies[address].handle_gateway_answer(now_ns, number)
        return self._take_effects()

    # ── silent holders ──────────────────────────────────────────────────────────────────────────────────────────────

    def find_fenceable_holders(self, now_ns: int) -> frozenset[Holder]:
        """Return the other nodes that are known to hold an address with `fence`, and so are switched off if they fall
        silent."""
        return self._fencing.find_fenceable_holders(now_ns)

    def handle_silent_nodes(self, now_ns: int, silent_nodes: Collection[str]) -> list[Effect]:
        """Start or continue fencing those of the silent nodes that hold an address with `fence`. Call it repeatedly while
        they are silent."""
        self._expire_leases(now_ns)
        self._fencing.handle_silent_nodes(now_ns, silent_nodes)
        return self._take_effects()

    def await_holder(self, now_ns: int, address: str, node: str) -> list[Effect]:
        """Let `node` take the address again before this node does, if it was the last holder. The node is alive and has
        paused its services."""
        self._expire_leases(now_ns)
        candidacy = self.candidacies.get(address)
        if candidacy and candidacy.previous_holder.name == node and not candidacy.holder_wait.until_ns:
            candidacy.plan_wait_for_holder(now_ns, "it is running and has paused apps")
        return self._take_effects()

    def handle_power_off(self, now_ns: int, node: str, *, silent: bool) -> list[Effect]:
        """Declare a node dead after it was switched off as the event `fencing` asked, and the charge in its supply is used
        up.

        `silent` says that nothing has been heard of the node since. If it is false, only an error is reported.
        """
        self._expire_leases(now_ns)
        self._fencing.handle_power_off(now_ns, node, silent=silent)
        return self._take_effects()

    # ── commands ────────────────────────────────────────────────────────────────────────────────────────────────────

    def stop(self, now_ns: int) -> list[Effect]:
        """Begin to hand over all addresses, and take no more. Call `tick` until `finished`."""
        self.stopping = True
        self._triggers.give_up_addresses(now_ns, Cause.STOPPED, self.candidacies.values())
        return self._take_effects()

    def set_standby(self, now_ns: int, standby: bool) -> list[Effect]:
        """Enter or leave standby, in which a node votes but holds no address. Entering hands all addresses over; leaving
        cancels those handovers that are still copying data."""
        self.standby = standby
        if standby:
            self._triggers.give_up_addresses(now_ns, Cause.STANDBY, self.candidacies.values())
        else:
            self._triggers.cancel_standby_handovers(now_ns)
        return self._take_effects()

    def set_problem(self, now_ns: int, kind: str, problem: str) -> list[Effect]:
        """Record a problem that makes this node unfit, and give its addresses up. An empty text clears the problem of this
        kind."""
        was_fit = self.fit
        self.fitness.set_problem(kind, problem)
        if was_fit and not self.fit:
            self._triggers.give_up_addresses(now_ns, Cause.UNFIT, self.candidacies.values())
            self._emit_event(EventKind.FITNESS, Severity.BAD, f"unfit to hold addresses: {problem}", problem)
        elif not was_fit and self.fit:
            self._emit_event(EventKind.FITNESS, Severity.INFO, "fit to hold addresses again", "")
        return self._take_effects()

    def set_unable(
        self, now_ns: int, unable: Mapping[str, str], failed: Collection[str] = (), doubted: Collection[str] = ()
    ) -> list[Effect]:
        """Record the addresses whose services do not run well here, with the reasons. A held one is handed over to a node
        where they would run well; it stays if there is none. `unable` has the reason by the address's name, and replaces the
        earlier record. `failed` and `doubted` are as in `PeerView`."""
        self._expire_leases(now_ns)
        self.fitness.unable = dict(unable)
        self.fitness.failed = failed
        self.fitness.doubted = doubted
        self._triggers.move_to_healthier_peers(now_ns)
        return self._take_effects()

    def set_obstacles(self, now_ns: int, reasons: Mapping[str, str]) -> list[Effect]:
        """Record the addresses that this node cannot hold, with the reasons. Give up those that it holds, and report the
        change."""
        previous_obstacles = self.fitness.obstacles
        was_fit = self.fit
        self.fitness.set_obstacles(reasons)
        obstacles = self.fitness.obstacles
        if obstacles == previous_obstacles:
            return []
        self._expire_leases(now_ns)
        for address in obstacles.keys() - previous_obstacles.keys():
            self.candidacies[address].plan_wait_for_holder(now_ns, "the network was down")
        self._triggers.give_up_addresses(
            now_ns, Cause.UNFIT, [candidacy for name, candidacy in self.candidacies.items() if name in obstacles]
        )
        note = self.fitness.note
        if was_fit and not self.fit:
            self._emit_event(EventKind.FITNESS, Severity.BAD, f"unfit to hold addresses: {note}", note)
        elif obstacles and self.fit:
            self._emit_event(EventKind.FITNESS, Severity.WARNING, note, note)
        elif self.fit:
            self._emit_event(EventKind.FITNESS, Severity.INFO, "fit to hold addresses again", "")
        return self._take_effects()

    def move(self, now_ns: int, address: str, to: str) -> list[Effect]:
        """Begin to hand a held address over to the node `to`. Raises ValueError, with the reason, if that cannot be
        done."""
        self._expire_leases(now_ns)
        self._triggers.move(now_ns, address, to)
        return self._take_effects()

    def hand_over_to_best(self, now_ns: int, address: str, successors: Collection[str]) -> list[Effect]:
        """Hand an address over to the best of the nodes named in `successors`, because this one serves it badly.

        It stays if none of them could run its services, or if their data does not arrive. Nothing begins in maintenance,
        during another handover, or if this node does not hold it.
        """
        self._expire_leases(now_ns)
        self._triggers.hand_over_to_best(now_ns, address, successors)
        return self._take_effects()

    def reconfigure(self, now_ns: int, configuration: Configuration) -> list[Effect]:
        """Switch to a newer configuration, and release the addresses that this node may no longer hold.

        Raises TransitionError if the configuration is not one safe step away. Then the agent has to be restarted, and joins
        as a new incarnation that holds nothing.
        """
        self.check_step(self.configuration, configuration)
        self._expire_leases(now_ns)
        for candidacy in self.list_holding_candidacies():
            if not self._can_keep_candidacy(candidacy, configuration):
                candidacy.leaving.release_now(now_ns, Cause.MOVED, self._succession.choose_successor(now_ns, candidacy))
        self.configuration = configuration
        self._voter.enter_epoch(now_ns, configuration.epoch)
        self._sync_candidacies(now_ns)
        self._emit_event(EventKind.RECONFIGURED, Severity.INFO, f"configuration epoch {configuration.epoch} is active", "")
        return self._take_effects()

    # ── what a candidacy asks of its member ─────────────────────────────────────────────────────────────────────────

    def add_effect(self, effect: Effect) -> None:
        self._effects.append(effect)

    def next_claim_number(self) -> int:
        """Return a new claim number. It begins with 31 bits of the incarnation, so it is almost surely unique across
        restarts, and no answer is taken for that to another claim."""
        self._claim_number += 1
        return self._claim_number

    def vote_on_own_claim(self, now_ns: int, claim: Claim) -> Grant | Refusal | None:
        """Return the answer of this node's voter to this node's own claim; None if the voter ignores the claim."""
        return self._vote(now_ns, self.me, claim)

    def may_hold(self, address: str) -> bool:
        return self.fit and not self.standby and address not in self.fitness.obstacles

    def compute_own_rank(self, now_ns: int, floating: FloatingAddress) -> int:
        """Return how many candidates rank before this node for a vacant address."""
        return self._succession.compute_own_rank(now_ns, floating)

    def choose_successor(self, now_ns: int, floating: FloatingAddress) -> str:
        """Return the peer that should take the address over, or an empty string if no peer can. It is also empty if a
        reload has just taken the address from this node."""
        candidacy = self.candidacies.get(floating.name)
        return self._succession.choose_successor(now_ns, candidacy) if candidacy else ""

    def draw_jitter_ns(self, max_ns: int) -> int:
        return self._chance.randrange(max_ns + 1)

    # ── what fencing asks of its member ─────────────────────────────────────────────────────────────────────────────

    def holder_of(self, now_ns: int, address: str) -> Holder | None:
        """Return the holder of the address according to this node's own grant, or else to the claims that it has heard; None
        if it seems vacant."""
        grant = self._voter.live_grant(address, now_ns)
        candidacy = self.candidacies.get(address)
        if grant is not None:
            return grant.holder
        return candidacy.previous_holder.holder if candidacy is not None and now_ns < candidacy.vacant_ns else None

    def rank_successors(self, now_ns: int, floating: FloatingAddress, holder: str) -> list[str]:
        """Return the nodes that could take the address over from `holder`, best first. This node may be among them."""
        return self._succession.rank_successors(now_ns, floating, holder)

    def forget_dead_holder(self, now_ns: int, holder: Holder) -> None:
        """Delete the grants to a holder whose power was cut, and treat its addresses as vacant. If that holder is this node
        itself, give up all addresses."""
        self._voter.forget_dead_holder(holder)
        for candidacy in self.candidacies.values():
            if holder == self.me:
                candidacy.handle_own_fencing(now_ns)
            else:
                candidacy.handle_fenced_holder(now_ns, holder)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _receive_claim(self, now_ns: int, sender: Holder, claim: Claim, candidacy: Candidacy | None) -> None:
        if candidacy and candidacy.leaving.release_if_offer_claimed(now_ns, sender, claim):
            return
        if self.me.node in self.configuration.voters and not self.superseded:
            answer = self._vote(now_ns, sender, claim)
            if answer is not None:
                self.add_effect(Send(sender.node, answer))
        if candidacy:
            candidacy.handle_claim(now_ns, sender, claim)

    def _vote(self, now_ns: int, claimant: Holder, claim: Claim) -> Grant | Refusal | None:
        """Return the voter's answer to a claim; None if it ignores the claim. A grant for an address with services also says
        for how long no other node has had one."""
        self._remember_term(claim)
        answer = self._voter.answer_claim(now_ns, claimant, claim)
        if isinstance(answer, Grant) and not claim.ask and claim.address in self._addresses_with_services:
            return Grant(claim.address, claim.number, alone_ms=self._voter.alone_ms(now_ns, claimant.node, claim))
        return answer

    def _end_discovery_if_voter(self, now_ns: int, heard_node: str) -> None:
        if now_ns < self.discovery_end_ns and heard_node != self.me.node and heard_node in self.configuration.voters:
            self.discovery_end_ns = now_ns

    def _is_majority_with(self, peers: Collection[str]) -> bool:
        return self.configuration.has_quorum((self.me.node, *peers))

    def _update_holder_waits(self, now_ns: int, peers: Mapping[str, PeerView]) -> None:
        """Arrange to wait for the last holders if this node is just losing its majority, and stop waiting for a holder on
        standby. `peers` are about to replace the known peers."""
        is_cut_off = self._is_majority_with(self.peers) and not self._is_majority_with(peers)
        for candidacy in self.candidacies.values():
            holder = peers.get(candidacy.previous_holder.name)
            if is_cut_off:
                candidacy.plan_wait_for_holder(now_ns, "the network was down")
            elif holder is not None and holder.standby:
                candidacy.stop_waiting_for_holder(now_ns)

    def _remember_term(self, claim: Claim) -> None:
        """Request that the claim's term is recorded for a restart, if it is allowed and longer than the recorded one."""
        if self._voter.longest_term_us(claim.address) < claim.term_us <= LONGEST_TERM_US:
            self.add_effect(RememberTerm(claim.term_us, claim.address))

    def _expire_leases(self, now_ns: int) -> None:
        for candidacy in self.candidacies.values():
            candidacy.expire_lease(now_ns)

    def _take_effects(self) -> list[Effect]:
        effects = self._effects
        self._effects = []
        self.deadline_ns = self._next_deadline_ns()
        return effects

    def _can_keep_candidacy(self, candidacy: Candidacy, configuration: Configuration) -> bool:
        """Return whether the candidacy continues under a newer configuration: the IP address is the same, and this node is
        still a candidate. The interface and the other candidates may change."""
        before = candidacy.floating
        after = configuration.find_address(candidacy.floating.name)
        return after is not None and after.priority_of(self.me.node) is not None and after.address == before.address

    def _next_deadline_ns(self) -> int:
        return min(map(_DEADLINE, self.candidacies.values()), default=NEVER_NS)

    def _sync_candidacies(self, now_ns: int) -> None:
        """Create and drop candidacies so that there is one for each configured address that this node may hold. Those that
        stay keep their state."""
        self.fences = any(floating.fence for floating in self.configuration.addresses)
        self._addresses_with_services = {floating.name for floating in self.configuration.addresses if floating.once}
        candidacies = {}
        for floating in self.configuration.addresses:
            if floating.priority_of(self.me.node) is None:
                continue
            candidacy = self.candidacies.get(floating.name)
            if candidacy is None or not self._can_keep_candidacy(candidacy, self.configuration):
                candidacy = self.candidacy_kind(self, floating, now_ns)
            candidacy.reconfigure(floating)
            candidacies[floating.name] = candidacy
        self.candidacies = candidacies
        self.fitness.set_addresses(candidacies.keys())

    def _emit_event(self, kind: EventKind, severity: Severity, text: str, reason: str) -> None:
        self.add_effect(Emit(Event(kind, severity, text, reason=reason)))
