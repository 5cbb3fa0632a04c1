"""How a node gives up an address that it holds: by a planned handover, at once, or because the lease has ended.

In each case it stops answering first, and then sends the release (`silence_then_release`). Where a service or the kernel's
gate may go on for longer, nothing is released, and the node does not claim the address again before that has ended.

A planned handover of services with copied data loses nothing, or does not happen:

    copying ──▶ stopping ──▶ confirming ──▶ offer and release
       └───────────┴─────────────┴──▶ cancelled: the services run here again

The services run during `copying`, until little is left to send. `confirming` ends when the successor has everything. A node
that stops or is unfit cannot cancel: there the voters' record keeps a copy that lacks something from being used.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from picluster.core.majority import GATEWAY, is_majority
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Cause, Claim, Offer, Release
from picluster.failover import event_text
from picluster.failover.ballot import NEVER_NS
from picluster.failover.candidacy_context import CandidacyContext
from picluster.failover.claims import Claims
from picluster.failover.effects import Answer, CopyData, Emit, EndRequests, LetGo, ResumeServices, Send, StopServices
from picluster.failover.handover import OFFER_TIMEOUT_NS, Handover
from picluster.failover.lease import Lease
from picluster.failover.previous_holder import PreviousHolder
from picluster.failover.retry_limits import BARRED_NS, UNFIT_GRACE_NS
from picluster.failover.voter import Holder

LONGEST_DRAIN_NS = 10_000_000_000
"""How long a planned handover waits for requests under way, even if nobody says that they have ended."""
LONGEST_COPY_NS = 240_000_000_000
"""How long an agent that stops lets its services run while their data is sent."""
CANCELLABLE_CAUSES = (Cause.MOVED, Cause.STANDBY, Cause.FAILBACK)
"""The causes of handovers that can be cancelled."""
MOST_DOUBLINGS = 8
FAILBACK_PAUSE_NS = 15_000_000_000
"""The address does not fail back for this long after a cancelled handover. The pause doubles each time."""
RELEASE_REPEATS = 2


class ReleaseRepeats:
    """The repetitions of one address's latest release: at once, and twice more. If it were lost, the successor would wait
    for a whole lease. Idle until it begins."""

    def __init__(self) -> None:
        self.due_ns = NEVER_NS
        self._waiting: list[tuple[int, Release]] = []

    def begin(self, now_ns: int, pause_ns: int, release: Release) -> None:
        """Schedule the repetitions, `pause_ns` apart, of a release that has just been sent for the first time. They replace
        any that are still waiting."""
        self._waiting = [(now_ns + (repeat + 1) * pause_ns, release) for repeat in range(RELEASE_REPEATS)]
        self.due_ns = now_ns + pause_ns

    def end(self) -> None:
        """Cancel the remaining repetitions, because another node has the address or this node has kept it."""
        self._waiting.clear()
        self.due_ns = NEVER_NS

    def take_due(self, now_ns: int) -> list[Release]:
        due_releases = [release for due_ns, release in self._waiting if now_ns >= due_ns]
        del self._waiting[: len(due_releases)]
        self.due_ns = self._waiting[0][0] if self._waiting else NEVER_NS
        return due_releases


class Leaving:
    """Gives up one address. It calls `watch` to end the holding phase, with the time from which the address is vacant."""

    def __init__(
        self,
        member: CandidacyContext,
        floating: FloatingAddress,
        previous_holder: PreviousHolder,
        claims: Claims,
        lease: Lease,
        watch: Callable[[int], None],
    ) -> None:
        self.floating = floating
        self.has_exclusive_service = False
        """Whether a service may run here that must have ended before anybody else holds the address."""
        self.stopping: Handover | None = None
        """The handover, while it waits for the services to stop."""
        self.copying: Handover | None = None
        """The handover, while the data of the services is sent before they stop."""
        self.confirming: Handover | None = None
        """The handover, after the services have stopped and until the successor has all their data."""
        self.failback_from_ns = 0
        self._cancellations = 0
        self.needs_draining = False
        """Whether requests may be under way that end before the address is handed over."""
        self.draining: Handover | None = None
        """The handover, while it waits for requests to end."""
        self.offer: Handover | None = None
        """The handover, while this node still holds the address and has offered it to the successor."""
        self.releases = ReleaseRepeats()
        self.barred_until_ns = 0
        """The time until which this node does not claim the address again."""
        self._member = member
        self._previous_holder = previous_holder
        self._claims = claims
        self._lease = lease
        self._watch = watch
        self._is_lost = False
        """Whether the last lease was ended by a fault, and not on purpose."""
        self._gate_until_ns = 0
        """The time until which the kernel may go on answering if the address could not be removed."""
        self._unfit_ns = NEVER_NS
        """When this node will have been unfit for too long."""

    @property
    def under_way(self) -> bool:
        return bool(self.copying or self.stopping or self.confirming or self.draining or self.offer)

    @property
    def awaited_successor(self) -> str:
        """The successor for which the services are stopping or have stopped, if the handover can still be cancelled;
        otherwise empty."""
        handover = self.stopping or self.confirming
        return handover.successor if handover is not None and self._is_cancellable(handover) else ""

    @property
    def due_ns(self) -> int:
        """The time at which `tick` has something to do next, while the address is held."""
        if self.draining is None and self.offer is None and self.copying is None:
            return self._unfit_ns
        return min(
            [
                self._unfit_ns,
                *(handover.until_ns for handover in (self.copying, self.draining, self.offer) if handover is not None),
            ]
        )

    def reset_for_new_lease(self) -> None:
        """Reset the state of earlier handovers and releases, because this node takes the address. The address's settings
        decide anew whether services must stop and requests end before it leaves."""
        self.has_exclusive_service = self.floating.once
        self.needs_draining = self.floating.drained
        self._unfit_ns = NEVER_NS
        self.failback_from_ns = 0
        self._cancellations = 0
        self._is_lost = False
        self.releases.end()

    def reconfigure(self, floating: FloatingAddress) -> None:
        """Adopt the changed settings of the address, which may have gained services while it is held. During a lease, the
        need to stop services or drain requests before leaving can be added, but is never taken away."""
        self.floating = floating
        if self._lease.end_ns:
            self.has_exclusive_service |= floating.once
            self.needs_draining |= floating.drained

    def tick(self, now_ns: int) -> None:
        """Handle timeouts while the address is held: those of a handover's steps, and the end of an unfit node's grace
        period."""
        if self.offer is not None and now_ns >= self.offer.until_ns:
            self.release_now(now_ns, self.offer.cause, self.offer.successor)
        elif self.draining is not None and now_ns >= self.draining.until_ns:
            self.handle_requests_ended(now_ns)
        elif self.copying is not None and now_ns >= self.copying.until_ns:
            self.handle_data_copied(now_ns, "it is taking too long")
        elif now_ns >= self._unfit_ns:
            self._unfit_ns = NEVER_NS
            if not self._member.may_hold(self.floating.name):
                self._leave_if_replaceable(now_ns)

    def _leave_if_replaceable(self, now_ns: int) -> None:
        """Hand the address over from this unfit node, or keep its services for another grace period if no node can replace
        it.

        Services are stopped only for a successor. If the renewals have ended too, this node is cut off, and the others may
        be no better off.
        """
        successor = self._member.choose_successor(now_ns, self.floating)
        is_renewed = self._lease.end_ns - self._claims.term_ns > now_ns - UNFIT_GRACE_NS
        if (successor and is_renewed) or not self.start_unfit_grace_period(now_ns):
            self.hand_over(now_ns, Cause.UNFIT, successor)

    # ── planned handovers ───────────────────────────────────────────────────────────────────────────────────────────

    def hand_over(self, now_ns: int, cause: Cause, successor: str, *, voluntary: bool = False) -> None:
        """Begin or continue a planned handover of the address to `successor`. First the services stop that may not run
        twice, and requests end; then the address is offered to the successor or released (see `handover`). With `voluntary`,
        the handover of an address with copied data can be cancelled, whatever its cause."""
        if self.has_exclusive_service:
            self._begin_moving_services(now_ns, Handover(successor, cause, NEVER_NS, voluntary))
            return
        if self._redirect_final_step(now_ns, Handover(successor, cause, NEVER_NS, voluntary)):
            return
        if self.needs_draining and cause is not Cause.UNFIT:
            if self.draining is None:
                self._member.add_effect(EndRequests(self.floating.name))
            until_ns = now_ns + LONGEST_DRAIN_NS if self.draining is None else self.draining.until_ns
            self.draining = Handover(successor, cause, until_ns)
            return
        self.draining = None
        if not successor or not is_majority((self._member.me.node, successor), self._member.configuration.electorate):
            self.release_now(now_ns, cause, successor)
            return
        self.offer = Handover(successor, cause, now_ns + OFFER_TIMEOUT_NS)
        self._member.add_effect(Send(successor, Offer(self.floating.name, cause)))

    def _redirect_final_step(self, now_ns: int, handover: Handover) -> bool:
        """Handle a new cancellable handover while an earlier one is already draining requests or offering the address. If
        the earlier one is cancellable and has another successor, its draining or offer is dropped.

        Another successor needs a copy of the data too, which this starts; an earlier handover that cannot be cancelled goes
        on unchanged. Return True in these two cases, and False if the caller should go on with the new handover.
        """
        current = self.draining or self.offer
        if current is None or not self._is_cancellable(handover):
            return False
        if not self._is_cancellable(current):
            return True
        if current.successor == handover.successor:
            return False
        self.draining = None
        self.offer = None
        self.has_exclusive_service = True
        self._request_final_copy(now_ns, handover)
        return True

    def _begin_moving_services(self, now_ns: int, handover: Handover) -> None:
        """Begin to copy the data or stop the services for a handover, or give the step that is under way another cause or
        successor. A cancellable handover is ignored while one that cannot be cancelled is under way."""
        current = self.copying or self.stopping or self.confirming
        if current is not None and not self._is_cancellable(current) and self._is_cancellable(handover):
            return
        if self.confirming is not None:
            self._request_final_copy(now_ns, handover)
        elif self.stopping is not None:
            self.stopping = handover
        elif self._is_cancellable(handover) or (
            self.floating.copied and handover.cause is Cause.STOPPED and handover.successor
        ):
            until_ns = NEVER_NS if self._is_cancellable(handover) else now_ns + LONGEST_COPY_NS
            self.copying = replace(handover, until_ns=until_ns)
            self._member.add_effect(CopyData(self.floating.name, handover.successor))
        else:
            self._stop_services(handover)

    def _is_cancellable(self, handover: Handover) -> bool:
        """Return whether the handover can be cancelled: the address has copied data, and this node is not forced to give it
        up."""
        return self.floating.copied and (handover.voluntary or handover.cause in CANCELLABLE_CAUSES)

    def _stop_services(self, handover: Handover) -> None:
        """Enter the handover's stopping step: request that the address's services stop, and report that the address is
        leaving. Stopping has no deadline."""
        self.copying = None
        self.stopping = replace(handover, until_ns=NEVER_NS)
        self._member.add_effect(StopServices(self.floating.name))
        self._member.add_effect(Emit(event_text.make_leaving_event(self.floating, handover.cause, handover.successor)))

    def handle_services_stopped(self, now_ns: int) -> None:
        """Continue the handover that has waited for the address's services to stop, if there is one."""
        stopping = self.stopping
        self.stopping = None
        if stopping is not None:
            self._request_final_copy(now_ns, stopping)

    def _request_final_copy(self, now_ns: int, handover: Handover) -> None:
        """Request that the stopped services' last data is sent to the successor. A handover that cannot be cancelled goes on
        without that."""
        if self._is_cancellable(handover):
            self.confirming = handover
            self._member.add_effect(CopyData(self.floating.name, handover.successor))
        else:
            self._finish_moving_services(now_ns, handover)

    def _finish_moving_services(self, now_ns: int, handover: Handover) -> None:
        """Record that services and their data no longer hold the handover up, and continue it."""
        self.confirming = None
        self.has_exclusive_service = False
        self._resume_handover(now_ns, handover)

    def handle_data_copied(self, now_ns: int, problem: str) -> None:
        """Continue the handover after `CopyData` has ended. If it has failed, `problem` is not empty, and the handover is
        cancelled if possible."""
        handover = self.copying or self.confirming
        if handover is None:
            return
        if problem and self._is_cancellable(handover):
            self.cancel(now_ns, problem)
        elif self.copying is not None:
            self._stop_services(handover)
        else:
            self._finish_moving_services(now_ns, handover)

    def cancel(self, now_ns: int, problem: str) -> None:
        """Cancel the handover if that is still possible: keep the address, resume its services, postpone failback, and end a
        standby. Each cancellation doubles the pause before failback, up to a limit."""
        handover = self.copying or self.stopping or self.confirming
        if handover is None or not self._is_cancellable(handover):
            return
        self.copying = None
        self.stopping = None
        self.confirming = None
        self.failback_from_ns = now_ns + (FAILBACK_PAUSE_NS << min(self._cancellations, MOST_DOUBLINGS))
        self._cancellations += 1
        self._member.standby = False
        self._member.add_effect(ResumeServices(self.floating.name))
        self._member.add_effect(
            Emit(event_text.make_cancelled_handover_event(self.floating, handover.cause, handover.successor, problem))
        )

    def handle_requests_ended(self, now_ns: int) -> None:
        """Continue the handover after the requests to the address have ended, or have taken too long."""
        handover = self.draining
        self.draining = None
        self.needs_draining = False
        self._resume_handover(now_ns, handover)

    def _resume_handover(self, now_ns: int, handover: Handover | None) -> None:
        """Continue a handover that has waited, if the address is still held. The successor is chosen anew unless the
        handover is meant for a particular node."""
        if handover is not None and self._lease.end_ns:
            is_successor_fixed = (
                handover.voluntary or handover.cause in (Cause.MOVED, Cause.FAILBACK) or self._is_cancellable(handover)
            )
            successor = handover.successor if is_successor_fixed else self._member.choose_successor(now_ns, self.floating)
            self.hand_over(now_ns, handover.cause, successor)

    def release_if_offer_claimed(self, now_ns: int, sender: Holder, claim: Claim) -> bool:
        """Release the address if this is the claim of the successor to which it was offered, and return whether it is. The
        claim is answered once this node has stopped answering for the address."""
        offer = self.offer
        if offer is None or claim.ask or sender.node != offer.successor:
            return False
        self.release_now(now_ns, offer.cause, offer.successor, Answer(sender, claim))
        return True

    def start_unfit_grace_period(self, now_ns: int) -> bool:
        """Let this unfit node keep the address for a while if it would otherwise have to stop a service, and return whether
        it may.

        A grace period that is running is not restarted. Without a network the lease ends by itself.
        """
        if self.has_exclusive_service and self._unfit_ns == NEVER_NS:
            self._unfit_ns = now_ns + UNFIT_GRACE_NS
        return self.has_exclusive_service

    # ── at once ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def release_now(self, now_ns: int, cause: Cause, successor: str, answer: Answer | None = None) -> None:
        """Give the address up at once in favour of `successor`, and report that. `successor` is empty if no node is fit."""
        self._end_holding(now_ns, cause, successor, answer)
        self._member.add_effect(Emit(event_text.make_release_event(self.floating, cause, successor)))

    def handle_lost_lease(self, now_ns: int) -> None:
        """Give the address up and report why, because the lease has ended or the voters have deleted their grants. Lengthen
        later leases if this node woke up much too late."""
        term = self._claims.term
        lease_ns = self._claims.timing.lease_ns
        late_ns = now_ns - self._lease.due_ns
        is_late = term.is_significant(late_ns, lease_ns)
        event = (
            event_text.make_late_renewal_event(self.floating, late_ns)
            if is_late
            else event_text.make_lost_majority_event(self.floating)
        )
        if term.is_significant(now_ns - self._lease.end_ns, lease_ns):
            term.lengthen(now_ns, lease_ns)  # this node itself was kept from running
        self._is_lost = True
        self._end_holding(now_ns, Cause.EXPIRED, "")
        self._member.add_effect(Emit(event))

    def handle_hold_failure(self, now_ns: int, successor: str, reason: str) -> None:
        """Give the address up and report it, because the kernel refused it for this reason, or got it too late (an empty
        reason). After a refusal, this node does not take it for `BARRED_NS`. Do nothing without a lease. `successor` is the
        node that should take over, or empty. Lateness after a renewal is handled as a lost lease, without a successor."""
        if not self._lease.end_ns:
            return
        if reason:
            self.barred_until_ns = now_ns + BARRED_NS
        elif self._lease.is_renewed:  # this node was kept from running, just after the votes instead of before
            self.handle_lost_lease(now_ns)
            return
        self._is_lost = True
        self._end_holding(now_ns, Cause.UNFIT if reason else Cause.EXPIRED, successor)
        explanation = reason or "the lease expired before reaching the kernel"
        self._member.add_effect(Emit(event_text.make_failure_event(self.floating, explanation, successor)))

    def handle_let_go_failure(self) -> None:
        """Send no more releases, and claim nothing until the old lease has ended, because the kernel may answer until then.

        A release would be untrue in that time, and so would the release of a new claim that fails.
        """
        self.releases.end()
        self.barred_until_ns = max(self.barred_until_ns, self._gate_until_ns)

    def _end_holding(self, now_ns: int, cause: Cause, successor: str, answer: Answer | None = None) -> None:
        """Stop answering for the address, release it if that is safe, record this node as the previous holder, and go back
        to watching. `successor` is the node that the release names; with one, this node waits longer before it tries again.
        `answer` is the successor's waiting claim."""
        self.offer = None
        self.draining = None
        self.silence_then_release(now_ns, cause, successor, answer)
        self._previous_holder.name = self._member.me.node
        self._previous_holder.mark_vacant(now_ns, cause)
        self._gate_until_ns = self._lease.end_ns
        # This node takes the address again only if no other node does so first.
        self._watch(now_ns + (self._claims.timing.grant_ns if successor else self._claims.timing.retry_ns))

    # ── the release ─────────────────────────────────────────────────────────────────────────────────────────────────

    def silence_then_release(self, now_ns: int, cause: Cause, successor: str, answer: Answer | None = None) -> None:
        """Stop answering for the address, and then send the release. If a service may still run that may not run twice, send
        none: drop its handover, and bar this node from claiming until the lease ends. `successor` is the node that the
        release names, or empty. `answer` is its waiting claim, which is answered with the release.

        The order matters: a node that gets the release, or the answer to its claim, may answer in the same microsecond.
        """
        self._member.add_effect(LetGo(self.floating.name, may_return=self.has_exclusive_service and self._is_lost))
        if self.has_exclusive_service:
            # What may still run here is paused or killed before the lease ends. Until then nobody is told that the address
            # is free, nor is that said by a new claim of this node that comes to nothing.
            self._claims.ballot.void_claims()
            self.barred_until_ns = max(self.barred_until_ns, self._lease.end_ns)
            self.has_exclusive_service = False
            self.copying = None
            self.stopping = None
            self.confirming = None
            return
        self._release(now_ns, cause, successor, answer)

    def repeat_release(self, now_ns: int) -> None:
        for release in self.releases.take_due(now_ns):
            self._send_release(release)

    def _release(self, now_ns: int, cause: Cause, successor: str, answer: Answer | None = None) -> None:
        """Void this node's claims, send the release, and schedule its repetitions. `answer` is the successor's waiting
        claim, which is answered as soon as this node's own vote is free."""
        self._claims.ballot.void_claims()
        release = Release(self.floating.name, self._claims.number, successor, cause)
        self.releases.begin(now_ns, self._claims.timing.retry_ns, release)
        if answer is None:
            self._send_release(release)
            return
        # The successor needs this node's vote and its own, so these two voters get the release first.
        me = self._member.me.node
        self._send_release(release, [me])
        self._member.add_effect(answer)
        self._send_release(
            release,
            [successor, *(name for name in self._claims.list_voters_and_candidates() if name not in (successor, me))],
        )

    def _send_release(self, release: Release, receivers: list[str] | None = None) -> None:
        """Send the release to the receivers; by default to all voters and candidates, the successor last."""
        # The successor hears of it last: when its claim comes, the voters are to be free.
        for receiver in receivers or sorted(
            self._claims.list_voters_and_candidates(), key=lambda name: name == release.successor
        ):
            if receiver != GATEWAY:
                self._member.add_effect(Send(receiver, release))
