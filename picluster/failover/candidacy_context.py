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

    def do(self, effect: Effect) -> None: ...
    def next_number(self) -> int: ...
    def vote_myself(self, now_ns: int, claim: Claim) -> Grant | Refusal | None: ...
    def may_hold(self, address: str) -> bool: ...
    def rank(self, now_ns: int, floating: FloatingAddress) -> int: ...
    def heir(self, now_ns: int, floating: FloatingAddress) -> str: ...
    def jitter_ns(self, most_ns: int) -> int: ...
