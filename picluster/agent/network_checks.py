"""Acts on network faults that hurt clients while leases are still renewed: lost packets, and lost broadcasts."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.agent.lossy_link import LossyLink
from picluster.agent.messenger import Messenger
from picluster.agent.reachability import Reachability
from picluster.core.interfaces import AddressKeeper, Clock
from picluster.core.model.events import Event
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.failover.effects import Effect
from picluster.failover.member import Member


class NetworkChecks:
    """Passes heartbeats to `LossyLink` and `Reachability`, and their verdicts to the failover rules."""

    def __init__(
        self,
        clock: Clock,
        keeper: AddressKeeper,
        messenger: Messenger,
        member: Member,
        run_effects: Callable[[Sequence[Effect]], None],
        emit: Callable[[Event], None],
    ) -> None:
        self._clock = clock
        self._messenger = messenger
        self._member = member
        self._run_effects = run_effects
        self._emit = emit
        self.reachability = Reachability(messenger.identity.node, keeper)
        self.lossy_link = LossyLink(messenger.identity.node)

    def check_packet_loss(self, now_ns: int, inventory: Inventory) -> None:
        """Judge whether this node's link loses packets, log a changed verdict, and hand addresses to peers with good
        links."""
        link = self.lossy_link
        names = inventory.node_names
        peers = {name: heartbeat for name, heartbeat in self._messenger.get_live_heartbeats(now_ns).items() if name in names}
        link.update_verdict(now_ns, self._messenger.list_hearings(now_ns), peers, inventory.heartbeat_ns)
        if bool(link.reason) != self._member.lossy:
            self._member.lossy = bool(link.reason)
            self._emit(link.build_event())
        for held in self._member.report_leases(now_ns):
            if link.is_handover_due(now_ns, held):
                effects = self._member.hand_over_to_best(self._clock.now_ns(), held.address, link.clean_peers)
                if effects:
                    link.record_handover(now_ns, held.address)
                self._run_effects(effects)

    def check_reachability(self, now_ns: int, addresses: Sequence[FloatingAddress]) -> None:
        """Send the ARP checks that are due, and mark this node as unfit while peers cannot find it by broadcasts."""
        held = [held.address for held in self._member.report_leases(now_ns)]
        peers = self._messenger.get_live_heartbeats(now_ns)
        problem = self.reachability.turn(now_ns, addresses, held, peers)
        if problem != self._member.fitness.problems.get("broadcasts", ""):
            self._run_effects(self._member.set_problem(now_ns, "broadcasts", problem))
