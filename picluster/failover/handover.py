"""A planned handover of an address, in which the old holder answers while the new one collects votes:

    holder                                   successor
    Offer                          ──▶
                                   ◀──       Claim            the holder still answers
    stops answering, then Grant    ──▶       answers          outage: the delay of one datagram
    Release, to all nodes

The safety rules do not change: this is a normal grant of a voter, and the lease counts from sending the claim, as always.
But holder and successor have to be a majority together, as with three voters. Otherwise, or if the successor does not claim
in time, the holder releases the address first, and the successor claims it after that.
"""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.messages import Cause

OFFER_TIMEOUT_NS = 20_000_000
"""How long the holder waits for the claim. It answers for the address until then."""


@frozen_dataclass
class Handover:
    """A handover that is under way: to which node, why, and when its present step times out."""

    successor: str
    cause: Cause
    until_ns: int
    voluntary: bool = False
    """Whether the holder could keep the address, whatever the cause says. Then it is cancelled like a move."""
