"""One run of an agent's process on a simulated machine: it fetches a message, decides, and carries out the effects in order.

It corresponds to the real agent's loop, with delays at the worst places: the process may be frozen or killed after it has
fetched a message and read the clock but before it decides, and between any two effects. Meanwhile datagrams queue up.

The failover rules depend on two properties of an agent, which this one has as well. It reads the clock *after* it has taken
a message from the socket, never before, since a voter counts from that time. And where `LetGo` fails it skips the later
effects of the same list, except for other `LetGo`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from random import Random

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Configuration
from picluster.failover.effects import Effect, LetGo
from picluster.failover.member import Member
from picluster.failover.voter import RememberedTerm
from picluster.lab.simulation.effect_runner import EffectRunner, Host, PeerViews
from picluster.lab.simulation.surroundings import Beat, Packet, Surroundings
from picluster.lab.simulation.timeline import NEVER_NS, describe_value


@frozen_dataclass
class Order:
    """A request to the process from a user, a timer or the kernel."""

    name: str
    give: Callable[[Member, int], list[Effect]]
    """The function that applies the request to the member at a local time, and returns the effects."""


class Process:
    """A process from start to stop, crash or power cut. Times named local are of the machine's clock, all others are
    true."""

    def __init__(
        self,
        host: Host,
        shared: Surroundings,
        configuration: Configuration,
        run: int,
        remembered: Mapping[str, RememberedTerm],
    ) -> None:
        """Start the process with its failover rules, heartbeats and timer.

        `remembered` is what the voter's previous run recorded, by address. The empty name is for all other addresses.
        """
        self.host = host
        self.run = run
        self.alive = True
        self.frozen_until_ns = 0
        default_record = remembered[""]
        self.votes_from_local_ns = max(record.votes_from_ns for record in remembered.values())
        self._shared = shared
        self._timeline = shared.timeline
        self._clock = host.clock
        self._inbox: deque[Packet | Order] = deque()
        self._busy = False
        self._turning = False
        self._suspended: Callable[[], None] | None = None
        self._timer_ns = NEVER_NS
        self._timer_due = False
        self._newest_run: dict[str, int] = {}
        self.member = shared.member_kind(
            host.name,
            shared.chance.getrandbits(64),
            configuration,
            now_ns=self._local_ns(),
            votes_from_ns=default_record.votes_from_ns,
            remembered_term_us=default_record.term_us,
            chance=Random(shared.chance.getrandbits(64)),
            remembered={name: record for name, record in remembered.items() if name},
        )
        self.member.report_to(shared.oracle, shared.timeline, host.clock)
        self._peers = PeerViews()
        self.effects = EffectRunner(host, shared, run, self.member, self._peers, self.submit_order)
        self._send_heartbeats()
        self._set_timer()

    # ── from outside ────────────────────────────────────────────────────────────────────────────────────────────────

    def deliver(self, packet: Packet) -> None:
        """Queue an arrived datagram and handle it when possible. Datagrams of an outdated run of the sender are dropped."""
        if packet.run >= self._newest_run.get(packet.sender, 0):
            self._newest_run[packet.sender] = packet.run
            self._inbox.append(packet)
            self._handle_inbox()

    def submit_order(self, name: str, apply: Callable[[Member, int], list[Effect]]) -> None:
        """Queue a local request, and handle it when possible by calling `apply` with the member and the local time."""
        if not self.alive:
            return
        self._inbox.append(Order(name, apply))
        self._handle_inbox()

    def freeze(self, until_ns: int) -> None:
        """Suspend the process until the true time `until_ns`, as by SIGSTOP, swap or a slow machine."""
        self.frozen_until_ns = max(self.frozen_until_ns, until_ns)
        self._timeline.call_at(self.frozen_until_ns, self._wake)

    def thaw(self) -> None:
        self.frozen_until_ns = 0
        self._wake()

    @property
    def busy(self) -> bool:
        """Whether the process is suspended between two steps."""
        return self._busy

    def end(self) -> None:
        """Kill the process, between any two steps. The kernel's gates stay as they are. Queued datagrams and requests are
        discarded."""
        self.alive = False
        self._inbox.clear()

    # ── one turn ────────────────────────────────────────────────────────────────────────────────────────────────────

    def _handle_inbox(self) -> None:
        """Fetch and handle messages until none is left or the process is suspended. A timer that is due is cleared and
        handled as a tick once the inbox is empty. A nested call does nothing."""
        if self._turning:
            return
        self._turning = True
        while self.alive and not self._busy and self._timeline.now_ns >= self.frozen_until_ns:
            if self._inbox:
                self._begin_handling(self._inbox.popleft())
            elif self._timer_due:
                self._timer_due = False
                self._begin_handling(Order("tick", _tick))
            else:
                break
        self._turning = False

    def _begin_handling(self, incoming: Packet | Order) -> None:
        """Read the clock for a message that has just left the inbox, and decide on it, sometimes after a random delay."""
        local_ns = self._local_ns()
        if isinstance(incoming, Packet):
            self._peers.record_datagram(incoming.sender, local_ns)
        self._busy = True
        if self._shared.sluggishness and self._shared.chance.random() < self._shared.sluggishness:
            self._timeline.call_later(self._draw_delay_ns(), self._apply_rules, incoming, local_ns)
        else:
            self._apply_rules(incoming, local_ns)

    def _apply_rules(self, incoming: Packet | Order, local_ns: int) -> None:
        """Pass a datagram or request to the failover rules and carry out their effects, as soon as the process is not
        frozen. `local_ns` is the time on this machine's clock that the rules are given, even after a freeze."""
        if self._defer_if_frozen(self._apply_rules, incoming, local_ns):
            return
        if isinstance(incoming, Order):
            self._write_transcript(f"◆ {incoming.name}")
            effects = incoming.give(self.member, local_ns)
        elif isinstance(incoming.message, Beat):
            effects = self._receive_heartbeat(local_ns, incoming.sender, incoming.message)
        else:
            self._write_transcript(
                f"◀ {incoming.sender}: {describe_value(incoming.message)}" if self._shared.journal else ""
            )
            effects = self.member.receive(local_ns, incoming.sender, incoming.incarnation, incoming.message)
        self._carry_out([effects[::-1]])

    def _carry_out(self, frames: list[list[Effect]]) -> None:
        """Carry out effects in order, with a possible delay after each. `frames` are lists of effects in reverse order: the
        next one is the last of the last list. Effects that result from an effect come before the rest of its own list."""
        if self._defer_if_frozen(self._carry_out, frames):
            return
        sluggishness = self._shared.sluggishness
        random = self._shared.chance.random
        while frames:
            if not frames[-1]:
                frames.pop()
                continue
            self._carry_out_one(frames[-1].pop(), frames)
            if sluggishness and random() < sluggishness:
                self._timeline.call_later(self._draw_delay_ns(), self._carry_out, frames)
                return
        self._busy = False
        self._finish_turn()

    def _carry_out_one(self, effect: Effect, frames: list[list[Effect]]) -> None:
        """Carry out one effect, and push the effects that result onto `frames`.

        If a `LetGo` fails, the rest of its list is dropped, except for other `LetGo`.
        """
        if self._shared.journal:
            self._write_transcript(f"  ▶ {describe_value(effect)}")
        if not isinstance(effect, LetGo):
            frames.append(self.effects.carry_out(effect)[::-1])
        elif not self.effects.let_go(effect.address, may_return=effect.may_return):
            # Giving up other addresses is always safe; sending anything is not.
            frames[-1] = [later for later in frames[-1] if isinstance(later, LetGo)]

    def _finish_turn(self) -> None:
        member = self.member
        if member.stopping and member.finished:
            self.end()
            self.host.process_ended()
            return
        now_ns = self._timeline.now_ns
        if member.standby and not member.is_handing_over and now_ns >= self.effects.stuck_until_ns:
            self._shared.oracle.check_standby(now_ns, self.host.name, self.host.kernel.open_addresses(now_ns))
        self._set_timer()
        self._handle_inbox()

    def _defer_if_frozen(self, action: Callable[..., None], *arguments: object) -> bool:
        """Return whether the process is frozen or dead. If it is frozen, store the action so that it continues after the
        thaw.

        Only one action is stored at a time.
        """
        if not self.alive:
            return True
        if self._timeline.now_ns < self.frozen_until_ns:
            self._suspended = partial(action, *arguments)
            return True
        return False

    def _wake(self) -> None:
        """Continue the deferred action and the inbox, unless the process is dead or still frozen."""
        if not self.alive or self._timeline.now_ns < self.frozen_until_ns:
            return
        suspended = self._suspended
        self._suspended = None
        if suspended is not None:
            suspended()
        self._handle_inbox()

    # ── time and heartbeats ─────────────────────────────────────────────────────────────────────────────────────────

    def _local_ns(self) -> int:
        return self._clock.local_ns(self._timeline.now_ns)

    def _draw_delay_ns(self) -> int:
        """Return a random delay between microseconds and a lease, mostly short."""
        return int(self._shared.chance.random() ** 8 * self.member.configuration.timing.lease_ns)

    def _set_timer(self) -> None:
        """Schedule a timer for the member's next deadline, unless one is set for an earlier time."""
        if not self.alive:
            return
        due_ns = max(self._clock.true_ns(self.member.deadline_ns), self._timeline.now_ns)
        if due_ns < self._timer_ns and due_ns < NEVER_NS // 2:
            self._timer_ns = due_ns
            self._timeline.call_at(due_ns, self._on_timer, due_ns)

    def _on_timer(self, due_ns: int) -> None:
        """Give the member a tick if its deadline has come, else set the timer again. A timer that was replaced is
        ignored."""
        if not self.alive or due_ns != self._timer_ns:
            return
        self._timer_ns = NEVER_NS
        if self._local_ns() < self.member.deadline_ns:
            self._set_timer()
            return
        self._timer_due = True
        self._handle_inbox()

    def _send_heartbeats(self) -> None:
        """A frozen process only schedules the next round, and a dead one does nothing."""
        if not self.alive:
            return
        self._timeline.call_later(self.member.configuration.timing.heartbeat_ns, self._send_heartbeats)
        if self._timeline.now_ns < self.frozen_until_ns:
            return
        self.effects.retry()
        local_ns = self._local_ns()
        member = self.member
        heartbeat_ns = member.configuration.timing.heartbeat_ns
        holds = frozenset(held.address for held in member.report_leases(local_ns))
        beat = Beat(member.fit, member.standby, holds, member.configuration.epoch)
        for name in self._shared.post:
            if name != self.host.name:
                self.effects.send(name, beat)
        self._peers.drop_silent(local_ns, heartbeat_ns)
        self.submit_order("see", self._report_peers)
        holders = [holder.node for holder in member.find_fenceable_holders(local_ns)]
        silent = [node for node in holders if self._peers.is_silent(node, local_ns, heartbeat_ns)]
        if silent:
            self.submit_order("silence", lambda member, local_ns: member.handle_silent_nodes(local_ns, silent))

    def _receive_heartbeat(self, local_ns: int, sender: str, beat: Beat) -> list[Effect]:
        """Record a peer's heartbeat, pass its epoch and any changed state to the member, and return the effects. `local_ns`
        is the time of receipt on this machine's clock."""
        if beat.epoch > self.member.configuration.epoch:
            self._shared.meet(self.host.name)
        effects = self.member.handle_peer_epoch(local_ns, beat.epoch)
        return (
            effects + self._report_peers(self.member, local_ns)
            if self._peers.record_heartbeat(sender, local_ns, beat)
            else effects
        )

    def _report_peers(self, member: Member, local_ns: int) -> list[Effect]:
        return member.update_peers(local_ns, self._peers.copy_views())

    def _write_transcript(self, text: str) -> None:
        if self._shared.journal and text:
            self._shared.journal.write_line(self.host.name, text)


def _tick(member: Member, local_ns: int) -> list[Effect]:
    return member.tick(local_ns)
