"""Carries out single effects of the failover rules on a simulated machine: on its kernel, executor and network."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from picluster.agent.hosting.executor_requests import ExecutorRequests
from picluster.core.majority import GATEWAY
from picluster.core.measures import NS_PER_MS
from picluster.core.model.events import Event, EventKind
from picluster.core.model.executor_messages import Request, Task
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import FencingMessage, LeaseMessage, Release
from picluster.failover.effects import (
    Answer,
    AskGateway,
    CopyData,
    Effect,
    Emit,
    EndRequests,
    Hold,
    Probe,
    RememberTerm,
    ResumeServices,
    Send,
    StopServices,
)
from picluster.failover.leaving import CANCELLABLE_CAUSES
from picluster.failover.member import Member
from picluster.failover.membership.peer_link import silent_after_ns
from picluster.lab.simulation.kernel import Kernel
from picluster.lab.simulation.safety_checker import Opening
from picluster.lab.simulation.services import Executor
from picluster.lab.simulation.surroundings import Beat, Packet, Surroundings
from picluster.lab.simulation.timeline import NEVER_NS, DriftingClock


class PeerViews:
    """The latest state of each peer. Times are nanoseconds of the machine's own clock."""

    def __init__(self) -> None:
        self._views: dict[str, PeerView] = {}
        self._beat_ns: dict[str, int] = {}
        """When the latest heartbeat of each node arrived."""
        self._heard_ns: dict[str, int] = {}
        """When the latest datagram of each node arrived."""

    def record_datagram(self, node: str, now_ns: int) -> None:
        self._heard_ns[node] = now_ns

    def record_heartbeat(self, node: str, now_ns: int, beat: Beat) -> bool:
        """Update the node's view from its heartbeat, and return whether the view has changed. `now_ns` is stored as its last
        heartbeat, and as the time since which it is well, unless it was and stays fit and off standby."""
        self._beat_ns[node] = now_ns
        previous_view = self._views.get(node)
        is_available = beat.fit and not beat.standby
        was_available = previous_view is not None and previous_view.fit and not previous_view.standby
        since_ns = previous_view.well_since_ns if previous_view is not None and is_available and was_available else now_ns
        self._views[node] = PeerView(beat.fit, beat.standby, beat.holds, since_ns)
        return self._views[node] != previous_view

    def drop_silent(self, now_ns: int, heartbeat_ns: int) -> None:
        """Forget the view and the last heartbeat of each peer that has sent none for `SILENT_AFTER_HEARTBEATS` intervals of
        `heartbeat_ns`."""
        oldest_ns = now_ns - silent_after_ns(heartbeat_ns)
        for node in [node for node, beat_ns in self._beat_ns.items() if beat_ns < oldest_ns]:
            del self._beat_ns[node], self._views[node]

    def is_silent(self, node: str, now_ns: int, heartbeat_ns: int) -> bool:
        """Return whether nothing has arrived from the node for so long that two heartbeats in a row are missing.
        `heartbeat_ns` is the interval of heartbeats. A node that was never heard is silent."""
        return now_ns - self._heard_ns.get(node, -NEVER_NS) > heartbeat_ns * 5 // 2

    def copy_views(self) -> dict[str, PeerView]:
        return dict(self._views)


class Host(Protocol):
    """The machine that a process runs on."""

    name: str
    clock: DriftingClock
    kernel: Kernel
    executor: Executor
    terms_us: dict[str, int]

    def process_ended(self) -> None:
        """Tell the machine that the agent's process has stopped as requested."""


class EffectRunner:
    """The runner of one process's effects. `order` passes a request to that process, which handles it in its turn."""

    def __init__(
        self,
        host: Host,
        shared: Surroundings,
        run: int,
        member: Member,
        peers: PeerViews,
        order: Callable[[str, Callable[[Member, int], list[Effect]]], None],
    ) -> None:
        self.stuck_until_ns = 0
        """The time until which the kernel may answer for an address that it did not let go of."""
        self._host = host
        self._shared = shared
        self._run = run
        self._member = member
        self._peers = peers
        self._order = order
        self._timeline = shared.timeline
        self._clock = host.clock
        self._stuck_addresses: set[str] = set()
        self._requests = ExecutorRequests(self._tasks_of)
        self._unanswered: dict[str, Request] = {}
        """Requests to stop services without an answer yet, by address. They are repeated."""
        self._copying: dict[str, CopyData] = {}

    def carry_out(self, effect: Effect) -> list[Effect]:
        """Carry out any effect but `LetGo`, and return the resulting effects, which must be carried out next."""
        member = self._member
        match effect:
            case Send(to=self._host.name):
                return member.receive(self._local_ns(), member.me.node, member.me.incarnation, effect.message)
            case Send():
                self.send(effect.to, effect.message)
            case Answer():
                return member.receive(self._local_ns(), effect.by.node, effect.by.incarnation, effect.claim)
            case Hold():
                return self._hold_address(effect)
            case RememberTerm():
                self._host.terms_us[effect.address] = max(self._host.terms_us.get(effect.address, 0), effect.term_us)
                member.handle_term_remembered(effect.term_us, effect.address)
            case CopyData() | StopServices() | ResumeServices() | EndRequests():
                self._run_handover_step(effect)
            case AskGateway() | Probe():
                self._send_probe(effect)
            case Emit():
                self._handle_event(effect.event)
            case _:
                pass
        return []

    def let_go(self, address: str, *, may_return: bool = False) -> bool:
        """Close the kernel's gate for the address and tell the executor. Return False if the kernel refuses; `retry` tries
        again. With `may_return`, the executor is left to pause the services if they allow it, and is not told to end
        them."""
        kernel = self._host.kernel
        if kernel.refuses_let_go and kernel.is_open(address, self._timeline.now_ns):
            self._write_transcript(f"◆ could not let go of {address}")
            self._stuck_addresses.add(address)
            self.stuck_until_ns = kernel.latest_end_ns
            self._member.handle_let_go_failure()
            return False
        self._stuck_addresses.discard(address)
        self._copying.pop(address, None)
        self._unanswered.pop(address, None)
        kernel.let_go(address)
        self._shared.oracle.record_gate_closed(address, self._host.name)
        self._host.executor.submit_request(self._requests.build_release_request(address, may_return=may_return))
        return True

    def retry(self) -> None:
        """Try again to give up the addresses that the kernel has kept, and repeat the requests that the executor has not
        answered. One time in ten, also ask it to kill a paused service whose address a peer holds."""
        for address in sorted(self._stuck_addresses):
            self.let_go(address)
        for request in self._unanswered.values():
            self._host.executor.submit_request(request)
        for address in self._host.executor.list_paused_services():
            # Safety must not depend on this request, so it is often lost.
            if address in self._member.held_by_peers and self._shared.chance.random() < 0.1:
                self._host.executor.submit_request(self._requests.build_kill_request(address))

    def send(self, receiver: str, message: LeaseMessage | FencingMessage | Beat) -> None:
        """Send a message over the simulated network, and report releases to the safety checker."""
        if isinstance(message, Release):
            self._shared.oracle.check_release_sent(self._timeline.now_ns, message.address, self._host.name)
            floating = self._member.configuration.find_address(message.address)
            if floating is not None and floating.copied and message.cause in CANCELLABLE_CAUSES:
                self._shared.oracle.check_handover(
                    self._timeline.now_ns, message.address, self._host.name, message.successor
                )
        self._shared.send(receiver, Packet(self._host.name, self._run, self._member.me.incarnation, message))

    def on_services_stopped(self, address: str, number: int) -> None:
        """Tell the member that the executor has stopped the address's services, unless the request `number` is outdated."""

        def notify_member(member: Member, local_ns: int) -> list[Effect]:
            if not self._requests.is_expected_answer(address, number):
                return []  # the handover was cancelled meanwhile
            self._unanswered.pop(address, None)
            return member.handle_services_stopped(local_ns, address)

        if self._requests.is_expected_answer(address, number):
            self._order("services stopped", notify_member)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _run_handover_step(self, effect: CopyData | StopServices | ResumeServices | EndRequests) -> None:
        """Start one step of a handover: draining requests, copying data, or stopping or resuming the address's services.
        Each step but draining cancels the address's pending copy."""
        address = effect.address
        executor = self._host.executor
        if isinstance(effect, EndRequests):
            self._drain_requests(address)
            return
        self._copying.pop(address, None)
        if isinstance(effect, CopyData):
            self._copying[address] = effect
            delay_ms = self._shared.chance.choice((1, 50, 500, 4_000))
            self._timeline.call_later(delay_ms * NS_PER_MS, self._finish_copy, effect)
        elif isinstance(effect, StopServices):
            self._unanswered[address] = self._requests.build_stop_request(address)
            executor.submit_request(self._unanswered[address])
        else:
            self._unanswered.pop(address, None)
            executor.submit_request(self._requests.build_resume_request(address))

    def _finish_copy(self, effect: CopyData) -> None:
        """Tell the member that a simulated copy of data has succeeded or, at random, failed. A cancelled copy is
        ignored."""

        def notify_member(member: Member, local_ns: int) -> list[Effect]:
            if self._copying.get(effect.address) is not effect:
                return []
            if self._shared.chance.random() < self._host.executor.copy_failures:
                return member.handle_data_copied(local_ns, effect.address, "the transfer has failed")
            self._shared.oracle.record_data_copied(effect.address, self._host.name, effect.successor)
            return member.handle_data_copied(local_ns, effect.address, "")

        self._order("data copied", notify_member)

    def _hold_address(self, effect: Hold) -> list[Effect]:
        """Open or extend the kernel's gate for an address, and tell the safety checker and the executor.

        If the kernel refuses or the lease has ended, return the member's reaction; otherwise return no effects.
        """
        now_ns = self._timeline.now_ns
        kernel = self._host.kernel
        reason = "the kernel refuses" if kernel.refuses_hold else ""
        until_ns = 0 if reason else kernel.hold(effect.address, effect.until_ns, now_ns)
        if until_ns:
            self._stuck_addresses.discard(effect.address)
            configuration = self._member.configuration
            identity = self._member.me
            opening = Opening(identity.node, identity.incarnation, until_ns, configuration.voters, configuration.tie_breaker)
            self._shared.oracle.record_gate_opened(now_ns, effect.address, opening)
            self._host.executor.submit_request(
                self._requests.build_hold_request(effect.address, effect.until_ns, alone_since_ns=effect.alone_since_ns)
            )
            return []
        self._write_transcript(f"◆ could not hold {effect.address}: {reason or 'too late'}")
        return self._member.handle_hold_failure(self._local_ns(), effect.address, reason)

    def _drain_requests(self, address: str) -> None:
        """Simulate waiting until the clients' requests to an address have ended.

        Often that takes no time, sometimes longer than the rules wait, and sometimes the end is never reported.
        """
        delay_ms = self._shared.chance.choice((0, 50, 3_000, 8_000, None))
        if delay_ms is not None:
            self._timeline.call_later(delay_ms * NS_PER_MS, self._report_requests_ended, address)

    def _report_requests_ended(self, address: str) -> None:
        self._order("requests ended", lambda member, local_ns: member.handle_requests_ended(local_ns, address))

    def _tasks_of(self, address: str) -> list[Task]:
        """Return the address's service in a list, or an empty list if it has no single-instance service."""
        floating = self._member.configuration.find_address(address)
        return [self._host.executor.task_of(address)] if floating is not None and floating.once else []

    def _send_probe(self, effect: AskGateway | Probe) -> None:
        """Ask the gateway or probe for an address. The gateway answers at once, if both datagrams arrive."""
        network = self._shared.network
        name = self._host.name
        if isinstance(effect, AskGateway):
            for there_ns in network.draw_delays_ns(name, GATEWAY):
                for back_ns in network.draw_delays_ns(GATEWAY, name):
                    self._timeline.call_later(there_ns + back_ns, self._report_gateway_answer, effect.address, effect.number)
        elif effect.address in self._shared.foreign:
            self._timeline.call_later(network.weather.shortest_ns, self._report_foreign_claim, effect.address)

    def _report_gateway_answer(self, address: str, number: int) -> None:
        self._order("gateway answers", lambda member, local_ns: member.handle_gateway_answer(local_ns, address, number))

    def _report_foreign_claim(self, address: str) -> None:
        """Tell the member that a machine outside the cluster answers for the address."""
        self._order("foreign", lambda member, local_ns: member.handle_foreign_claim(local_ns, address, "02:00:00:00:00:01"))

    def _handle_event(self, event: Event) -> None:
        """Count a takeover by its cause, or switch off the outlet of a node that is being fenced."""
        if event.kind is EventKind.TOOK:
            self._shared.moves[event.reason] += self._host.kernel.is_open(event.address, self._timeline.now_ns)
        elif event.kind is EventKind.FENCING:
            self._shared.cut_power(event.node, partial(self._report_power_off, event.node))

    def _report_power_off(self, node: str) -> None:
        """Tell the member that a fenced node's outlet is off, and whether that node is silent."""

        def notify_member(member: Member, local_ns: int) -> list[Effect]:
            silent = self._peers.is_silent(node, self._local_ns(), member.configuration.timing.heartbeat_ns)
            return member.handle_power_off(local_ns, node, silent=silent)

        self._order("power is off", notify_member)

    def _local_ns(self) -> int:
        return self._clock.local_ns(self._timeline.now_ns)

    def _write_transcript(self, text: str) -> None:
        if self._shared.journal:
            self._shared.journal.write_line(self._host.name, text)
