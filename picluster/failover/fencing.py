"""Fencing: the power of a silent holder is switched off, so that a takeover need not wait for the end of its lease.

    voters                          candidates
    pi1 is silent             ──▶   Unheard            a majority of the voters reports it
                                    event `fencing`    from the first in rank, and from the next one only if that fails
    delete grants to pi1      ◀──   Dead               the outlet is off, and the charge left in the supply is used up

If a majority of the voters does not receive anything from a node, that node cannot get a majority against others. So two
halves of a cluster do not switch each other off. Fencing does not weaken safety: voters delete only the grants to one
incarnation, whose board has no power any more.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

from picluster.core.majority import is_majority
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import Configuration, FloatingAddress
from picluster.core.model.messages import Dead, FencingMessage, Refusal, RefusalReason, Unheard
from picluster.failover.effects import Effect, Emit, Send
from picluster.failover.voter import Holder

REPORT_VALID_NS = 1_000_000_000
"""How long a voter's `Unheard` counts. The voter repeats it while the node is silent."""
OWN_OBSERVATION_VALID_NS = 200_000_000
"""How long this node's own observation of the silence counts: a voter's `Unheard` within this time may complete a
majority."""
RANK_DELAY_NS = 1_000_000_000
"""How much later each next candidate in rank asks to cut the power, in case the previous one has failed."""
POWER_CUT_PAUSE_NS = 10_000_000_000
"""A node's power is not cut again for this long after a request."""
REPEAT_DEAD_NS = 3_000_000_000
"""`Dead` is repeated for this long to voters that have missed it."""


class FencingContext(Protocol):
    """The part of `Member` that fencing uses."""

    me: Holder
    configuration: Configuration

    def add_effect(self, effect: Effect) -> None:
        """Queue an effect for the member's caller to carry out."""

    def holder_of(self, now_ns: int, address: str) -> Holder | None:
        """Return the holder of the address as far as this node knows, or None if it seems vacant."""

    def rank_successors(self, now_ns: int, floating: FloatingAddress, holder: str) -> list[str]:
        """Return the nodes that could take the address over from `holder`, best first."""

    def forget_dead_holder(self, now_ns: int, holder: Holder) -> None:
        """Delete the grants to a holder whose power was cut, and treat its addresses as vacant."""


class Fencing:
    """One node's part in fencing. Only `Member` calls it. Times are nanoseconds of this node's clock."""

    def __init__(self, member: FencingContext) -> None:
        self._member = member
        self._reported_ns: dict[str, dict[str, int]] = {}
        """The time at which each voter last reported a node as silent, by silent node and voter."""
        self._silent_holders: dict[str, tuple[Holder, int]] = {}
        """The holders that are silent for this node itself, and when it last found that."""
        self._agreed_ns: dict[str, int] = {}
        """The time since which a majority of the voters has reported a node as silent, by silent node."""
        self._power_cut_requests: dict[str, tuple[Holder, int]] = {}
        """The holders whose power this node has asked to cut, and when."""
        self._dead_holders: dict[str, tuple[Holder, int]] = {}
        """The holders whose power was cut, each with the time at which this node learned of it."""

    def find_fenceable_holders(self, now_ns: int) -> frozenset[Holder]:
        """Return the other nodes that hold an address with `fence`, as far as this node knows."""
        addresses = (floating.name for floating in self._member.configuration.addresses if floating.fence)
        holders = (self._member.holder_of(now_ns, address) for address in addresses)
        return frozenset(holder for holder in holders if holder is not None and holder.node != self._member.me.node)

    def handle_silent_nodes(self, now_ns: int, silent_nodes: Collection[str]) -> None:
        """Start or continue fencing those of the silent nodes that hold an address with `fence`."""
        for holder in self.find_fenceable_holders(now_ns):
            if holder.node in silent_nodes:
                self._report_silent_holder(now_ns, holder)

    def receive(self, now_ns: int, sender: str, message: FencingMessage) -> None:
        """Handle a peer's message that a node is dead, or a voter's report that a node is silent, which may trigger a power
        cut."""
        if isinstance(message, Dead):
            self._mark_dead(now_ns, Holder(message.node, message.incarnation))
            return
        self._record_silence_report(now_ns, message.node, sender)
        holder, observed_ns = self._silent_holders.get(message.node, (None, 0))
        if holder is not None and now_ns < observed_ns + OWN_OBSERVATION_VALID_NS:
            self._request_power_cut_if_due(now_ns, holder, self._find_successor_ranks(now_ns, holder))

    def resend_dead_if_missed(self, now_ns: int, voter: str, refusal: Refusal) -> bool:
        """Send `Dead` again to a voter that refused because of its grant to a dead node. Return whether that was the
        case."""
        holder, died_ns = self._dead_holders.get(refusal.holder, (None, 0))
        if refusal.reason is not RefusalReason.HELD or holder is None or now_ns >= died_ns + REPEAT_DEAD_NS:
            return False
        self._member.add_effect(Send(voter, Dead(holder.node, holder.incarnation)))
        return True

    def handle_power_off(self, now_ns: int, node: str, *, silent: bool) -> None:
        """Declare a node dead here and to voters and candidates, after the companion has switched its outlet off. Do nothing
        unless this node has recently requested that.

        `silent` says that nothing has been received from the node since. If it is false, only an error is reported.
        """
        holder = self._find_recent_power_cut_target(now_ns, node)
        if holder is None:
            return
        if not silent:
            text = f"{node} still sends heartbeats, though its outlet is off: is it connected to another outlet?"
            self._emit_event(EventKind.FENCED, Severity.BAD, node, text, "still heard")
            return
        self._emit_event(EventKind.FENCED, Severity.WARNING, node, f"{node} has no power: its leases are void", "off")
        receivers = {*self._member.configuration.voters, *self._find_successor_ranks(now_ns, holder)} - {
            self._member.me.node,
            node,
        }
        for name in sorted(receivers):
            self._member.add_effect(Send(name, Dead(holder.node, holder.incarnation)))
        self._mark_dead(now_ns, holder)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _report_silent_holder(self, now_ns: int, holder: Holder) -> None:
        """Record that a holder is silent, and tell its successors if this node votes. Request the power cut if it is
        due."""
        me = self._member.me.node
        node = holder.node
        successor_ranks = self._find_successor_ranks(now_ns, holder)
        if me in self._member.configuration.voters:
            self._record_silence_report(now_ns, node, me)
            for name in sorted(successor_ranks.keys() - {me}):
                self._member.add_effect(Send(name, Unheard(node)))
        self._silent_holders[node] = (holder, now_ns)
        self._request_power_cut_if_due(now_ns, holder, successor_ranks)

    def _request_power_cut_if_due(self, now_ns: int, holder: Holder, successor_ranks: Mapping[str, int]) -> None:
        """Emit the event that asks to cut the holder's power, if it is this node's turn. `successor_ranks` has each possible
        successor's place in line: later ones wait longer, and a node that is not in it never asks. The request is recorded,
        so that it is not repeated soon."""
        me = self._member.me.node
        node = holder.node
        if me in successor_ranks and self._is_power_cut_due(now_ns, node, successor_ranks[me]):
            self._power_cut_requests[node] = (holder, now_ns)
            text = f"{node} holds an address and is silent: turning off its power"
            self._emit_event(EventKind.FENCING, Severity.WARNING, node, text, "silent")

    def _find_successor_ranks(self, now_ns: int, holder: Holder) -> dict[str, int]:
        """Return the nodes that could take over the holder's addresses with `fence`, each with its best rank; 0 is the
        first."""
        ranks: dict[str, int] = {}
        for floating in self._member.configuration.addresses:
            if floating.fence and self._member.holder_of(now_ns, floating.name) == holder:
                for rank, name in enumerate(self._member.rank_successors(now_ns, floating, holder.node)):
                    ranks[name] = min(rank, ranks.get(name, rank))
        return ranks

    def _record_silence_report(self, now_ns: int, node: str, voter: str) -> None:
        """Record that a voter reports the node as silent, and keep track of since when a majority does."""
        self._reported_ns.setdefault(node, {})[voter] = now_ns
        if self._is_silent_for_majority(now_ns, node):
            self._agreed_ns.setdefault(node, now_ns)
        else:
            self._agreed_ns.pop(node, None)

    def _is_silent_for_majority(self, now_ns: int, node: str) -> bool:
        """Return whether a majority of the voters has recently reported the node as silent."""
        reported_ns = self._reported_ns.get(node, {})
        configuration = self._member.configuration
        recent_reporters = [
            voter for voter in configuration.voters if voter in reported_ns and now_ns < reported_ns[voter] + REPORT_VALID_NS
        ]
        return is_majority(recent_reporters, configuration.electorate)

    def _is_power_cut_due(self, now_ns: int, node: str, rank: int) -> bool:
        """Return whether a candidate of this rank should request the power cut now: a majority has found the node silent for
        long enough, and this node has made no recent request."""
        is_allowed = self._is_silent_for_majority(now_ns, node) and self._find_recent_power_cut_target(now_ns, node) is None
        return is_allowed and now_ns >= self._agreed_ns[node] + rank * RANK_DELAY_NS

    def _find_recent_power_cut_target(self, now_ns: int, node: str) -> Holder | None:
        """Return the incarnation of the node whose power this node has recently asked to cut, or None if it has not
        asked."""
        holder, requested_ns = self._power_cut_requests.get(node, (None, 0))
        return holder if now_ns < requested_ns + POWER_CUT_PAUSE_NS else None

    def _mark_dead(self, now_ns: int, holder: Holder) -> None:
        self._dead_holders[holder.node] = (holder, now_ns)
        self._member.forget_dead_holder(now_ns, holder)

    def _emit_event(self, kind: EventKind, severity: Severity, node: str, text: str, reason: str) -> None:
        self._member.add_effect(Emit(Event(kind, severity, text, node=node, reason=reason)))
