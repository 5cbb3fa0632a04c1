"""The messages between nodes, as frozen values. `picluster.failover.wire` turns them into sealed datagrams and back.

An `Envelope` is one datagram: its sender, the run of the sender's agent (incarnation), a sequence number and one message.
Durations are whole microseconds; no absolute time is ever sent, since no two clocks agree.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from picluster.core.conditions.reasons import ADDRESS_SEPARATOR, Code, HasReasons, Reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Role
from picluster.core.model.services import MaintenanceOrder, OrderStorage, Rehearsal, ServiceOrder, ServiceReport
from picluster.core.model.vitals import PartFailure, Vitals


class Cause(enum.Enum):
    """Why the holder took a floating address."""

    FIRST = "first"
    """No earlier holder was known."""
    SILENCE = "silence"
    """The previous holder fell silent: power, cable, crash, hang."""
    STOPPED = "stopped"
    """The previous holder was stopped on purpose."""
    STANDBY = "standby"
    UNFIT = "unfit"
    """The previous holder became unfit, such as without a link."""
    MOVED = "moved"
    """A user moved it."""
    FAILBACK = "failback"
    EXPIRED = "expired"
    """The previous holder lost its majority, and its lease expired."""


class RefusalReason(enum.Enum):
    HELD = "held"
    """A grant to another holder is still valid."""
    RESTARTED = "restarted"
    """The voter has restarted, may have forgotten grants, and waits until they have expired."""
    EPOCH = "epoch"
    """The claim was made under a configuration that the voter must not serve."""
    TERM = "term"
    """The claim asks for more than the longest lease."""


@frozen_dataclass
class Claim:
    """A candidate requests the lease of an address, or renews it. With `ask` the voters only answer whether they would grant
    it."""

    address: str
    number: int
    """Counts this incarnation's claims for this address; a grant names it."""
    term_us: int
    epoch: int
    ask: bool = False
    cause: Cause = Cause.FIRST


@frozen_dataclass
class Grant:
    """A voter grants the claim of this number; with `ask`, it only answers that it would."""

    address: str
    number: int
    ask: bool = False
    alone_ms: int = 0
    """How long the voter has had no valid grant to any other node, or 0 if it does not tell."""


@frozen_dataclass
class Refusal:
    """A voter refuses a claim. `remaining_us` is how much longer it has to refuse."""

    address: str
    number: int
    reason: RefusalReason
    holder: str = ""
    """The node with the valid grant, for `HELD`; else empty."""
    remaining_us: int = 0


@frozen_dataclass
class Offer:
    """A holder offers the address to the receiver, and continues to answer for it until the receiver claims it."""

    address: str
    cause: Cause


@frozen_dataclass
class Release:
    """A holder no longer answers for the address, or a candidate withdraws its claims: grants to this incarnation end
    now."""

    address: str
    number: int
    """Claims up to this number are void, even those that arrive later."""
    successor: str = ""
    """The node that should claim at once; empty where none is fit."""
    cause: Cause = Cause.STOPPED


@frozen_dataclass
class Held:
    """An address that the sender of a heartbeat holds right now."""

    address: str
    lease_left_us: int
    held_for_us: int
    previous: str
    """The previous holder; empty where none was known."""
    cause: Cause
    outage_us: int
    """How long at most the address had no holder before, as far as this one knows; 0 for the first holder."""


@frozen_dataclass
class Hearing:
    """What the sender of a heartbeat has received from one peer."""

    node: str
    sequence: int
    """The highest sequence number received."""
    age_us: int
    """How long ago that was."""
    loss_percent: int
    """The share of the peer's latest datagrams that did not arrive, 0 to 100."""
    round_trip_us: int
    """The round trip time that the sender has measured, or 0 if it is not known yet."""


@frozen_dataclass
class Heartbeat(HasReasons):
    """The sender's state and what it knows of its peers. It only affects the order among candidates, and no lease."""

    role: Role
    epoch: int
    fit: bool
    standby: bool
    leaving: bool
    """Set in the last heartbeat of an agent that stops on purpose."""
    uptime_us: int
    version: str
    challenge: int
    """A random number that a new incarnation of the receiver must echo before the sender accepts its datagrams."""
    note: str = ""
    """What agents of 0.10.0 may send in place of `reasons`. `picluster.agent.messenger` converts it."""
    holds: tuple[Held, ...] = ()
    hearings: tuple[Hearing, ...] = ()
    vitals: Vitals | None = None
    """The sensor readings of the sender's board; None where there are none."""
    identifying: bool = False
    """A user has asked this node to identify its board."""
    reasons: tuple[Reason, ...] = ()
    """Why it is unfit or degraded, and which holders it does not find by broadcasts."""
    are_holds_apart: bool = False
    """Whether `holds` did not fit, and went ahead as `HeldAddresses`. The receiver's link puts them back."""

    @property
    def unable(self) -> frozenset[str]:
        """Addresses that the sender cannot hold, though it is fit for others."""
        reason = self.find_reason(Code.CANNOT_HOLD) if self.fit else None
        return frozenset(reason.value().split(ADDRESS_SEPARATOR) if reason else ())

    @property
    def lossy(self) -> bool:
        """Whether the sender's own link loses packets."""
        return self.find_reason(Code.LINK_LOSSY) is not None


@frozen_dataclass
class HeldAddresses:
    """The `holds` of the heartbeat that has this uptime."""

    uptime_us: int = 0
    holds: tuple[Held, ...] = ()


@frozen_dataclass
class Services:
    """The state of the services that may run on the sender."""

    reports: tuple[ServiceReport, ...] = ()
    unable: tuple[str, ...] = ()
    """Addresses that other nodes should take instead, since a service of theirs would not run on the sender, or not well."""
    orders: tuple[ServiceOrder, ...] = ()
    """The orders that users gave for services, as far as the sender knows them."""
    maintenance: tuple[MaintenanceOrder, ...] = ()
    """Which nodes are in maintenance, as far as the sender knows."""
    order_storage: OrderStorage | None = None
    """Which orders the sender has stored, or None if it stores none."""
    failed: tuple[str, ...] = ()
    """Those of `unable` for which the sender lacks nothing, so that another attempt may succeed."""
    doubted: tuple[str, ...] = ()
    """Other addresses, whose services may fail on the sender."""
    orders_in_use: tuple[ServiceOrder, ...] = ()
    """The orders whose owners have a process on the sender."""


@frozen_dataclass
class DataReport:
    """What the sender knows of one service's data. Ages are whole seconds."""

    service: str
    fill_percent: int | None = None
    """How full the service's fullest volume is, while that is in use on the sender."""
    copy_age_s: int | None = None
    """The age of the copies that could take over, or None if there is none."""
    knows_backups: bool = False
    """Whether the sender has read its records of backups."""
    backup_age_s: int | None = None
    """The age of the last backup that the sender made, or None if it made none."""
    failure_age_s: int | None = None
    """The age of the sender's last attempt at a backup, if that failed."""
    memory_mb: int | None = None
    """What the service uses on the sender."""
    written_mb_a_day: int | None = None
    """How much is written to the service's volumes on the sender's card."""
    cpu_percent: float | None = None
    """The service's use of the sender's processor in the last seconds. 100 is one core."""


@frozen_dataclass
class OnlyCopy:
    """Data of an app that a node has set aside, and keeps until the owner deletes it."""

    app: str
    kind: str
    """The value of an `OnlyCopyKind`, or one of a later release."""


@frozen_dataclass
class DataReports:
    """The sender's reports on data, memory and rehearsals. No lease depends on them."""

    reports: tuple[DataReport, ...] = ()
    free_memory_mb: int | None = None
    """The sender's free memory."""
    rehearsals: tuple[Rehearsal, ...] = ()
    rehearsing: str = ""
    """The app or service that the sender is rehearsing now."""
    card_mb_a_day: int | None = None
    """All that is written to the sender's card."""
    witnessed: tuple[str, ...] = ()
    """The nodes to whose services the sender has gone a client's way."""
    unreached: tuple[str, ...] = ()
    """Where that has failed, as `NODE/SERVICE`. The way to any container of a node is `NODE/`."""
    undecided: tuple[str, ...] = ()
    """The ways of which the sender cannot tell, in the same form."""
    failed_parts: tuple[PartFailure, ...] = ()
    """The parts of the sender's companion that do not work."""
    only_copies: tuple[OnlyCopy, ...] = ()
    taken_names: tuple[tuple[str, str], ...] = ()
    """The names in `.local` that the sender leaves to other devices, each with that device's address."""


@frozen_dataclass
class Fragment:
    """A piece of a `Report` (`picluster.failover.wire.fragments`)."""

    number: int
    count: int
    data: bytes


class TcpClient(NamedTuple):
    """One TCP connection to a floating address."""

    host: bytes
    """The client's IP address: 4 or 16 bytes."""
    host_port: int
    port: int
    """The port of the floating address."""


@frozen_dataclass
class Connected:
    """Some of the connections to an address that the sender holds. The next holder ends them."""

    address: str
    clients: tuple[TcpClient, ...] = ()


@frozen_dataclass
class Unheard:
    """The sender, a voter, has received nothing from this node for a while, and its grant to the node is still valid."""

    node: str


@frozen_dataclass
class Dead:
    """This run of a node's agent has ended, since the node has no power: all grants to it are void."""

    node: str
    incarnation: int


@frozen_dataclass
class Probe:
    """Tests one path to a peer, which answers to the datagram's source (`picluster.failover.membership.path_choice`)."""

    number: int
    is_answer: bool = False


@frozen_dataclass
class Bundle:
    """The claims or grants for several addresses in one datagram. Each counts as if it had come alone."""

    messages: tuple[Claim | Grant, ...]


LeaseMessage = Claim | Grant | Refusal | Offer | Release
"""The messages that decide about the lease of an address."""
FencingMessage = Unheard | Dead
"""The messages about a holder that has fallen silent (`picluster.failover.fencing`)."""
Report = Services | DataReports | HeldAddresses
"""The messages that travel in fragments."""
Message = Heartbeat | Report | Fragment | Connected | Probe | Bundle | LeaseMessage | FencingMessage


@frozen_dataclass
class Envelope:
    """One datagram's content, from one incarnation of a node to one receiver."""

    sender: str
    incarnation: int
    """One run of the sender's agent: random, 64 bits."""
    receiver: str
    sequence: int
    """Counts this incarnation's datagrams to this receiver, from 1."""
    echo: int
    """The receiver's latest challenge; 0 where none was received."""
    message: Message
