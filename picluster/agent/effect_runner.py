"""Carries out the effects that the failover rules ask for: on the kernel, on the wire, and by the executor.

Safety depends on their order: a node stops answering for an address before it sends the release.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from picluster.agent.granted_terms import GrantedTerms
from picluster.agent.hosting.service_leases import ServiceLeases
from picluster.agent.interface_choice import AddressInterfaces
from picluster.agent.messenger import Messenger
from picluster.core.interfaces import AddressKeeper, Clock
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.messages import Claim, Grant
from picluster.errors import KernelError
from picluster.failover.effects import (
    Announce,
    Answer,
    AskGateway,
    CopyData,
    Effect,
    Emit,
    EndRequests,
    Hold,
    LetGo,
    Prepare,
    Probe,
    RememberTerm,
    ResumeServices,
    Send,
    StopServices,
)
from picluster.failover.member import Member

QUESTIONS_KEPT = 64
SPARE_NS = 50_000_000
"""An address with less of its lease left is removed at once, without calling `before_release`."""
INTERFACE_RETRY_NS = 5_000_000_000
"""How long an interface on which sending failed makes this node unfit; then it is tried again."""


class EffectRunner:
    """Carries out the effects of one agent. A failure is reported to the member, whose new effects are carried out too."""

    def __init__(
        self,
        clock: Clock,
        keeper: AddressKeeper,
        member: Member,
        messenger: Messenger,
        services: ServiceLeases,
        placement: AddressInterfaces,
        terms: GrantedTerms,
        emit: Callable[[Event], None],
        refusal: Callable[[str, str], str],
        before_release: Callable[[FloatingAddress], None],
    ) -> None:
        """`refusal` tells why a node could not run the services of an address. `before_release` may take milliseconds."""
        self._find_obstacle = refusal
        self._before_release = before_release
        self._held_until_ns: dict[str, int] = {}
        self._clock = clock
        self._keeper = keeper
        self._member = member
        self._messenger = messenger
        self._services = services
        self._placement = placement
        self._terms = terms
        self._emit = emit
        self._stuck_addresses: dict[str, FloatingAddress] = {}
        """Addresses that the kernel did not let go of; tried again until it does."""
        self._interface_retry_ns: dict[str, int] = {}
        """The time of the next attempt, for each interface on which sending failed."""
        self._gateway_questions: dict[int, str] = {}
        """The address for which the gateway was asked, by the number of the question."""
        self._is_batching = False
        self._unsent: dict[str, list[Claim | Grant]] = {}
        """The messages of the present batch, by receiver."""
        self._extensions: dict[str, Hold] = {}
        """The longer leases of the present batch, by address."""

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Collect the renewals of this block, so that they share their datagrams and the kernel's transactions.

        A claim, a grant and a longer lease are as safe when they come late. Any other effect waits for those before it.
        """
        self._is_batching = True
        try:
            yield
        finally:
            self._is_batching = False
        self._finish_batch()

    def _add_to_batch(self, effect: Effect) -> bool:
        """Return False if the effect cannot wait. Those before it have been carried out then."""
        me = self._messenger.identity.node
        if isinstance(effect, Send) and isinstance(effect.message, Claim | Grant) and effect.to != me:
            self._unsent.setdefault(effect.to, []).append(effect.message)
            return True
        if isinstance(effect, Hold) and 0 < self._held_until_ns.get(effect.address, 0) < effect.until_ns:
            self._extensions[effect.address] = effect
            return True
        if isinstance(effect, LetGo):
            self._extensions.pop(effect.address, None)
        self._finish_batch()
        return False

    def _finish_batch(self) -> None:
        unsent, self._unsent = self._unsent, {}
        for receiver, messages in unsent.items():
            self._messenger.send_together(self._clock.now_ns(), receiver, messages)
        holds, self._extensions = list(self._extensions.values()), {}
        if len(holds) > 1:
            self._keeper.begin_renewals({hold.address: hold.until_ns for hold in holds})
        if holds:
            self._hold_addresses(holds)

    def retry_address_removals(self) -> None:
        """Try again to remove the addresses that the kernel has failed to take off this machine."""
        for floating in list(self._stuck_addresses.values()):
            self._remove_address(floating)

    def retry_interfaces(self, now_ns: int) -> None:
        """Clear the problem of each interface on which sending failed a while ago, so that this node is fit again."""
        for interface in [interface for interface, retry_ns in self._interface_retry_ns.items() if now_ns >= retry_ns]:
            del self._interface_retry_ns[interface]
            self.run(self._member.set_problem(now_ns, f"wire {interface}", ""))

    def handle_gateway_answer(self, now_ns: int, number: int) -> Sequence[Effect]:
        """Tell the failover rules that the gateway has answered the question with this number, and return their effects."""
        return self._member.handle_gateway_answer(now_ns, self._gateway_questions.pop(number, ""), number)

    def run(self, effects: Sequence[Effect]) -> None:
        """Carry out the effects in order.

        An address that could not be held is neither announced nor reported as taken. After an address could not be removed,
        only further removals are carried out: they are always safe, but a release message would be untrue.
        """
        failed_addresses: set[str] = set()
        all_removed = True
        for effect in effects:
            if self._is_batching and all_removed and self._add_to_batch(effect):
                continue
            if isinstance(effect, LetGo):
                all_removed = (
                    self._remove_address(self._placement.get_floating_address(effect.address), may_return=effect.may_return)
                    and all_removed
                )
            elif not all_removed:
                continue
            elif isinstance(effect, Send):
                self._send_message(effect)
            elif isinstance(effect, Answer):
                now_ns = self._clock.now_ns()
                self.run(self._member.receive(now_ns, effect.by.node, effect.by.incarnation, effect.claim))
            elif isinstance(effect, Emit):
                if effect.event.address not in failed_addresses:
                    self._emit(effect.event)
            elif isinstance(effect, RememberTerm):
                self._member.handle_term_remembered(self._terms.record_term(effect.term_us, effect.address), effect.address)
            elif isinstance(effect, CopyData | StopServices | ResumeServices | EndRequests):
                self._run_handover_step(effect)
            elif effect.address not in failed_addresses and not self._run_on_keeper(effect):
                failed_addresses.add(effect.address)

    def _run_handover_step(self, effect: CopyData | StopServices | ResumeServices | EndRequests) -> None:
        """Begin a step of a handover: copy data, drain requests, or stop or resume services.

        If no program on this node can do the step, it is reported as done at once.
        """
        services = self._services
        member = self._member
        address = effect.address
        if isinstance(effect, CopyData):
            self._copy_data(effect)
            return
        if isinstance(effect, ResumeServices):
            services.resume_services(address)
            return
        if isinstance(effect, StopServices):
            must_wait = services.stop_services(address)
            report_end = member.handle_services_stopped
        else:
            must_wait = services.start_draining(address)
            report_end = member.handle_requests_ended
        if not must_wait:
            self.run(report_end(self._clock.now_ns(), address))

    def _copy_data(self, effect: CopyData) -> None:
        """Ask the replicator to send the volumes of the address's services to the next holder.

        If there are none, or that node could not run the services, the failover rules get the result at once.
        """
        now_ns = self._clock.now_ns()
        address = effect.address
        services = self._services
        volumes = tuple(
            dict.fromkeys(name for service in services.list_services_to_copy(address) for name in service.moving_volumes)
        )
        problem = (
            self._find_obstacle(address, effect.successor) if volumes or services.explain_pinned_address(address) else ""
        )
        if volumes and not problem:
            services.handovers.request_copy(now_ns, address, effect.successor, volumes)
        else:
            services.handovers.forget(address)
            self.run(self._member.handle_data_copied(now_ns, address, problem))

    def _run_on_keeper(self, effect: Prepare | Hold | Announce | Probe | AskGateway) -> bool:
        """Carry out an effect by the address keeper. Returns False if the address could not be held."""
        if isinstance(effect, Hold):
            return self._hold_addresses([effect])
        if isinstance(effect, Prepare):
            self._keeper.prepare(self._placement.get_floating_address(effect.address))
        elif isinstance(effect, Announce):
            self._announce_address(effect)
        else:
            self._send_probe(effect)
        return True

    def _send_message(self, effect: Send) -> None:
        """Send the effect's message to a peer, or deliver it directly if it is for this node."""
        identity = self._messenger.identity
        now_ns = self._clock.now_ns()
        if effect.to == identity.node:
            self.run(self._member.receive(now_ns, identity.node, identity.incarnation, effect.message))
        else:
            self._messenger.send(now_ns, effect.to, effect.message)

    def _hold_addresses(self, effects: Sequence[Hold]) -> bool:
        """Keep the addresses on this machine until their leases end, and pass the leases on to their services.

        Returns False if one could not be held. The failover rules hear of that last, since they may give up others too.
        """
        failures = {}
        for effect in effects:
            try:
                if self._keeper.hold(self._placement.get_floating_address(effect.address), effect.until_ns):
                    self._stuck_addresses.pop(effect.address, None)
                    self._held_until_ns[effect.address] = effect.until_ns
                else:
                    failures[effect.address] = ""
            except KernelError as error:
                failures[effect.address] = str(error)
        if held := [effect for effect in effects if effect.address not in failures]:
            self._services.hold_addresses(held)
        for address, reason in failures.items():
            self.run(self._member.handle_hold_failure(self._clock.now_ns(), address, reason))
        return not failures

    def _remove_address(self, floating: FloatingAddress, *, may_return: bool = False) -> bool:
        """Take the address off this machine, and have its services stopped, or paused if it `may_return`.

        Returns False if the kernel refuses; the removal is then retried later. The services are not told in that case.
        """
        if self._held_until_ns.pop(floating.name, 0) > self._clock.now_ns() + SPARE_NS:
            self._before_release(floating)
        try:
            self._keeper.let_go(floating)
        except KernelError as error:
            self._member.handle_let_go_failure()
            if floating.name not in self._stuck_addresses:
                self._stuck_addresses[floating.name] = floating
                text = f"{floating.name} could not be removed from this machine, trying again: {error}"
                self._emit(Event(EventKind.LOST, Severity.BAD, text, floating.name, reason=str(error)))
            return False
        self._services.release_address(floating.name, may_return=may_return)
        if self._stuck_addresses.pop(floating.name, None):
            text = f"{floating.name} has now been removed from this machine"
            self._emit(Event(EventKind.RELEASED, Severity.INFO, text, floating.name))
        return True

    def _announce_address(self, effect: Announce) -> None:
        """Tell the neighbours on the network that the address is here, unless its lease has ended. A failure is logged."""
        # The process may have been frozen since the lease was checked.
        if self._clock.now_ns() >= effect.until_ns:
            return
        try:
            self._keeper.announce(self._placement.get_floating_address(effect.address))
        except KernelError as error:
            text = f"{effect.address} could not be announced: {error}"
            self._emit(Event(EventKind.NOT_COVERED, Severity.WARNING, text, effect.address))

    def _send_probe(self, effect: Probe | AskGateway) -> None:
        """Probe whether another machine uses the address, or whether the gateway answers.

        If sending fails, this node counts as unfit for a while. A question to the gateway is remembered by its number for
        the answer; none is sent if the inventory has no gateway.
        """
        floating = self._placement.get_floating_address(effect.address)
        try:
            if isinstance(effect, Probe):
                self._keeper.probe(floating)
            elif self._messenger.inventory.gateway is not None:
                self._gateway_questions[effect.number] = effect.address
                if len(self._gateway_questions) > QUESTIONS_KEPT:
                    del self._gateway_questions[next(iter(self._gateway_questions))]
                self._keeper.ask_gateway(self._messenger.inventory.gateway, floating.interface, effect.number)
        except KernelError as error:
            now_ns = self._clock.now_ns()
            self._interface_retry_ns[floating.interface] = now_ns + INTERFACE_RETRY_NS
            self.run(self._member.set_problem(now_ns, f"wire {floating.interface}", str(error)))
