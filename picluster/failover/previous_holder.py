"""What a candidate knows of the previous holder of an address: its name, until when it held the address, and why it stopped.

From this the next holder computes the outage. A node may claim the address and never hold it, and its withdrawal may be
lost. So the outage counts from the holder before it, until there is proof that the claimant holds the address.
"""

from __future__ import annotations

from typing import NamedTuple

from picluster.core.measures import NS_PER_S
from picluster.core.model.messages import Cause
from picluster.core.model.timing import LAST_WRITER_WAIT_S
from picluster.failover.voter import Holder


class PastHold(NamedTuple):
    """A node that has really held the address, its last sign, and why it stopped."""

    node: str
    heard_ns: int
    cause: Cause


class PreviousHolder:
    """The previous holder, as this node knows it. Times are of this node's clock (ns)."""

    def __init__(self, now_ns: int) -> None:
        self.holder: Holder | None = None
        """The node that renewed last; None where the address is vacant, as far as this node knows."""
        self.name = ""
        """The name of the last known holder, which may be this node; it stays when the address is vacant."""
        self.claimed_ns = now_ns
        """When the last datagram of a holder or a claimant arrived."""
        self.cause = Cause.FIRST
        """Why the address is vacant, or was before the last takeover."""
        self._holder_before_claim = ("", now_ns, now_ns)
        """The holder before another node claimed the address, the time of its last datagram, and the time of that claim."""
        self._proven_hold: PastHold | None = None
        """The last real hold, while it is not known that the latest claims have led to one."""

    @property
    def last_hold(self) -> PastHold:
        """The hold from whose end the outage counts. It is for reports only; no decision depends on it."""
        return self._proven_hold or PastHold(self.name, self.claimed_ns, self.cause)

    @property
    def heard_ns(self) -> int:
        """When a real holder was last heard."""
        return self.last_hold.heard_ns

    def record_claim(self, claimant: Holder, now_ns: int) -> None:
        """Record a node that has claimed or renewed the lease as the latest holder. It may not hold the address yet."""
        if self.holder is None:
            self._doubt_claims()
        self.record_sighting(claimant.node, now_ns)
        self.holder = claimant

    def record_sighting(self, node: str, seen_ns: int) -> None:
        """Record the node as the last known holder at `seen_ns`. The holder before it is kept, in case the node's claim
        fails."""
        if node != self.name:
            self._holder_before_claim = (self.name, self.claimed_ns, seen_ns)
            self._doubt_claims()
        self.name = node
        self.claimed_ns = seen_ns

    def _doubt_claims(self) -> None:
        if self.name and self._proven_hold is None:
            self._proven_hold = PastHold(self.name, self.claimed_ns, self.cause if self.holder is None else Cause.SILENCE)

    def confirm_holder(self, node: str) -> None:
        """Record that this node holds the address, as its heartbeat says. Its claims then count as signs of a holder."""
        if node == self.name:
            self._proven_hold = None

    def mark_vacant(self, since_ns: int, cause: Cause) -> None:
        """Record that the address has had no holder since `since_ns`, and why. The last holder's name is kept."""
        self.holder = None
        self.claimed_ns = since_ns
        self.cause = cause
        if cause not in (Cause.SILENCE, Cause.EXPIRED):  # only a holder hands an address over
            self.confirm_holder(self.name)

    def record_withdrawal(self, node: str, now_ns: int, lease_ns: int) -> bool:
        """Record that a node gives the address up for lack of votes, and return whether it has really held it. `lease_ns` is
        the length of a lease. After a claim that merely failed, the holder before it, if any, becomes the last known holder
        again.

        If that is sooner than a lease after its first claim, it has not, and the outage still counts from the holder before
        it.
        """
        name, claimed_ns, began_ns = self._holder_before_claim
        has_held = node == self.name and now_ns - began_ns >= lease_ns
        if has_held:
            self.confirm_holder(node)
        elif name and node == self.name:
            self.name = name
            self.claimed_ns = claimed_ns
        return has_held

    def find_silent_holder(self, now_ns: int, within_ns: int) -> str:
        """Return the node whose silence has made the address vacant within `within_ns`, or will do so; an empty string if
        there is none."""
        if self.holder is not None:
            return self.holder.node
        return self.name if self.cause is Cause.SILENCE and now_ns < self.claimed_ns + within_ns else ""


class HolderWait:
    """Lets the last holder of an address go first after the network has returned, or while its agent restarts.

    A candidate that was cut off itself cannot tell whether the holder has died. The ports of a switch return one by
    one, and the holder has the newest data, and perhaps an app that is only paused. A candidate that has kept its
    link and its majority waits only if the holder has told it of a pause. So this adds nothing to the takeover from a
    node that has lost its power.
    """

    def __init__(self) -> None:
        self.until_ns = 0
        self.cause = ""
        self._is_due = False

    def prepare(self, cause: str) -> None:
        """Arrange a wait before the next takeover. `cause` says why the silence of the holder proves nothing."""
        self.cause = cause
        self._is_due = True

    def begin_if_due(self, now_ns: int) -> bool:
        """Begin the wait if `prepare` has arranged one, and return whether it has begun. This is called once a majority
        would grant the address. The wait lasts `LAST_WRITER_WAIT_S`, and uses up the arrangement."""
        if not self._is_due:
            return False
        self._is_due = False
        self.until_ns = now_ns + LAST_WRITER_WAIT_S * NS_PER_S
        return True

    def end(self) -> None:
        """Cancel the wait for the last holder, whether it is running or only arranged."""
        self._is_due = False
        self.until_ns = 0
