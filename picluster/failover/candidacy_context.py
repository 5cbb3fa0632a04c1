"""The interface between a candidacy and its member: rights, rank, votes and effects."""

from __future__ import annotations

from typing import Protocol

from picluster.core.model.inventory import Configuration, FloatingAddress
from picluster.core.model.messages import Claim, Grant, Refusal
from picluster.failover.effects import Effect
from picluster.failover.renewal_schedule import RenewalSchedule
from picluster.failover.voter import Holder


class CandidacyContext(Protocol):
    """The part of `Member` that its candidacies use."""

    me: Holder
    standby: bool
    configuration: Configuration
    pulse: RenewalSchedule
    discovery_end_ns: int

    def add_effect(self, effect: Effect) -> None:
        """Queue an effect for the member's caller to carry out."""

    def next_claim_number(self) -> int:
        """Return a claim number that this node has not used before."""

    def vote_on_own_claim(self, now_ns: int, claim: Claim) -> Grant | Refusal | None:
        """Return the answer of this node's voter to this node's own claim; None if the voter ignores the claim."""

    def may_hold(self, address: str) -> bool:
        """Return whether this node is fit for the address and not on standby."""

    def compute_own_rank(self, now_ns: int, floating: FloatingAddress) -> int:
        """Return how many candidates rank before this node for a vacant address."""

    def choose_successor(self, now_ns: int, floating: FloatingAddress) -> str:
        """Return the peer that should take the address over, or an empty string if no peer can."""

    def draw_jitter_ns(self, max_ns: int) -> int:
        """Return a random delay from 0 to `max_ns`."""
