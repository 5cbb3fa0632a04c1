"""Decides when a held address begins to leave this node, and when that is called off.

`succession` chooses where it goes, and `leaving` takes it there safely.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol

from picluster.core.model.messages import Cause
from picluster.failover import ranking
from picluster.failover.candidacy import Candidacy
from picluster.failover.succession import Succession, SuccessionContext


class TriggerContext(SuccessionContext, Protocol):
    """What `HandoverTriggers` reads of `Member`."""

    def last_holder(self, address: str) -> str: ...

    def list_holding_candidacies(self) -> list[Candidacy]: ...


class HandoverTriggers:
    """Begins and cancels the handovers of one `Member`, which collects the effects."""

    def __init__(self, member: TriggerContext, succession: Succession) -> None:
        self._member = member
        self._succession = succession

    def give_up_addresses(self, now_ns: int, cause: Cause, candidacies: Collection[Candidacy]) -> None:
        """Hand over the addresses of these candidacies that are held, and stop claiming the others. An unfit node releases
        them at once, unless a service gives it a grace period."""
        successors = self._succession.choose_successors(
            now_ns, [candidacy for candidacy in candidacies if candidacy.holding]
        )
        for candidacy in candidacies:
            if candidacy.holding:
                successor = successors[candidacy.floating.name]
                if cause is not Cause.UNFIT:
                    candidacy.leaving.hand_over(now_ns, cause, successor)
                elif not candidacy.leaving.start_unfit_grace_period(now_ns):
                    candidacy.leaving.release_now(now_ns, cause, successor)
            else:
                candidacy.withdraw(now_ns)

    def cancel_standby_handovers(self, now_ns: int) -> None:
        for leaving in (candidacy.leaving for candidacy in self._member.list_holding_candidacies()):
            if leaving.copying is not None and leaving.copying.cause is Cause.STANDBY:
                leaving.cancel(now_ns, "the standby has ended")

    def review_address(self, now_ns: int, candidacy: Candidacy) -> None:
        """Cancel a handover to a peer that can no longer take over, and begin a failback that is due."""
        if (successor := candidacy.leaving.awaited_successor) and successor not in ranking.list_eligible_candidates(
            candidacy.floating, self._member.peers
        ):
            candidacy.leaving.cancel(now_ns, f"{successor} can no longer take over")
        failback_target = self._succession.choose_failback_target(now_ns, candidacy)
        if failback_target:
            candidacy.leaving.hand_over(now_ns, Cause.FAILBACK, failback_target)

    def move_to_healthier_peers(self, now_ns: int) -> None:
        for candidacy in self._member.list_holding_candidacies():
            successor = self._succession.choose_healthier_successor(now_ns, candidacy)
            if successor:
                candidacy.leaving.hand_over(now_ns, Cause.UNFIT, successor)

    def move(self, now_ns: int, address: str, to: str) -> None:
        """Raises ValueError, with the reason, if the address cannot go to that node."""
        candidacy = self._member.candidacies.get(address)
        if self._member.configuration.find_address(address) is None:
            address_names = ", ".join(floating.name for floating in self._member.configuration.addresses) or "none"
            raise ValueError(f"there is no floating address {address!r}; available: {address_names}")
        if candidacy is None or not candidacy.holding:
            holder = self._member.last_holder(address)
            raise ValueError(
                f"{self._member.me.node} does not hold {address}"
                + (f"; {holder} does, so run the command there" if holder else "")
            )
        if to == self._member.me.node:
            raise ValueError(f"{to} already holds {address}")
        if reason := ranking.explain_ineligibility(candidacy.floating, self._member.peers, to):
            eligible_nodes = ranking.list_eligible_candidates(candidacy.floating, self._member.peers)
            homes = ", ".join(filter(candidacy.floating.is_home, eligible_nodes))
            raise ValueError(f"{to} cannot hold {address} now, because it {reason}; nodes that can: {homes or 'none'}")
        candidacy.leaving.hand_over(now_ns, Cause.MOVED, to)

    def hand_over_to_best(self, now_ns: int, address: str, successors: Collection[str]) -> None:
        candidacy = self._member.candidacies.get(address)
        if candidacy and candidacy.holding and not candidacy.leaving.under_way and not self._member.maintained:
            successor = self._succession.choose_successor_among(now_ns, candidacy.floating, successors)
            if successor:
                candidacy.leaving.hand_over(now_ns, Cause.UNFIT, successor, voluntary=True)
