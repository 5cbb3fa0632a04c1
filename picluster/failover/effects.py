"""The actions that the failover rules ask for. The caller has to carry out a list of effects strictly in its order: a node
stops answering for an address before it sends the release, and safety depends on that.
"""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Event
from picluster.core.model.messages import Claim, FencingMessage, LeaseMessage
from picluster.failover.voter import Holder


@frozen_dataclass
class Send:
    """Send a datagram to a peer, once; it may be lost. A release goes to this node itself as well, since it ends the node's
    own vote: pass that one to `Member.receive` when its turn comes."""

    to: str
    message: LeaseMessage | FencingMessage


@frozen_dataclass
class Answer:
    """Pass this claim to `Member.receive`, now that the effects before it are done."""

    by: Holder
    claim: Claim


@frozen_dataclass
class Prepare:
    """Prepare to answer for the address, without answering yet: it is claimed, and the votes have not arrived. `Hold` or
    `LetGo` follows. Errors need not be reported, since `Hold` will meet them again."""

    address: str


@frozen_dataclass
class Hold:
    """Answer for the address until `until_ns` and no longer, or continue to do so.
    If that fails, call the member's `handle_hold_failure`."""

    address: str
    until_ns: int
    alone_since_ns: int = 0
    """The time since which no other node has held the address. It is set only if the address has a service that may not run
    twice."""


@frozen_dataclass
class LetGo:
    """Stop answering for the address now. If that fails, skip all later effects of the same list, and call the member's
    `handle_let_go_failure`."""

    address: str
    may_return: bool = False
    """Whether the address is lost by a fault while its services run, so that a pause may save them."""


@frozen_dataclass
class StopServices:
    """Stop the services of the address, in order, and call the member's `handle_services_stopped` when all have ended. The
    address is held until then."""

    address: str


@frozen_dataclass
class CopyData:
    """Send the data of the address's services to the successor, and call the member's `handle_data_copied`: when little is
    left if they run, and when the successor has everything if they have stopped. It replaces an earlier request for this
    address."""

    address: str
    successor: str


@frozen_dataclass
class ResumeServices:
    """The handover is cancelled: forget `StopServices` and `CopyData`, and let the services of the address run again."""

    address: str


@frozen_dataclass
class EndRequests:
    """Let requests to the address end, and call the member's `handle_requests_ended`. The address is held until then, and
    new requests wait for the next holder."""

    address: str


@frozen_dataclass
class Announce:
    """Announce the address to the network, unless `until_ns` has passed."""

    address: str
    until_ns: int


@frozen_dataclass
class Probe:
    """Probe the network for a machine outside the cluster with this address; call the member's `handle_foreign_claim` if one
    answers."""

    address: str


@frozen_dataclass
class AskGateway:
    """Ask the gateway for its hardware address on this address's interface; call the member's `handle_gateway_answer` when
    it does."""

    address: str
    number: int


@frozen_dataclass
class RememberTerm:
    """Record, for a restart within this boot, that grants for this address may have this length; then call
    `handle_term_remembered`."""

    term_us: int
    address: str


@frozen_dataclass
class Emit:
    """Report an event to users."""

    event: Event


Effect = (
    Send
    | Answer
    | Prepare
    | Hold
    | LetGo
    | CopyData
    | StopServices
    | ResumeServices
    | EndRequests
    | Announce
    | Probe
    | AskGateway
    | RememberTerm
    | Emit
)
