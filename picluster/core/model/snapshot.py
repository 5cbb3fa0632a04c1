"""The state of the cluster at one time: the dashboard draws it, and `picluster status` prints it.

Ages count back from the time of the snapshot, so that drawing needs no clock. Names end in their unit.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator

from picluster.core.app_marks import AppMark
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.judgements import KINDS, Effect, Judgement, judge_kind, judge_reasons
from picluster.core.conditions.reasons import Code, Reason, ReportWithNote
from picluster.core.frozen import frozen_dataclass
from picluster.core.local_names import LocalName
from picluster.core.majority import GATEWAY, electorate_of, is_majority
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Role
from picluster.core.model.messages import OnlyCopy
from picluster.core.model.services import Exit, OrderStorage, Rehearsal, RunMode, ServiceState
from picluster.core.model.timing import Timing
from picluster.core.model.vitals import PartFailure, Vitals
from picluster.core.stop_owners import StopOwner

STATE_PHRASES = {
    ServiceState.STARTING: "starting on",
    ServiceState.UNHEALTHY: "unhealthy on",
    ServiceState.STOPPING: "stopping on",
    ServiceState.FAILED: "failed on",
}
CHANGING_STATES = (ServiceState.STARTING, ServiceState.STOPPING)


class NodeState(enum.Enum):
    """The state of a node in one word; `picluster.lights` gives each its colour and pattern."""

    HOLDER = "holder"
    """Holds at least one floating address."""
    READY = "ready"
    """Alive, fit, and could take over."""
    WITNESS = "witness"
    """Alive and voting; never holds."""
    STANDBY = "standby"
    """Alive; a user told it not to hold addresses."""
    DEGRADED = "degraded"
    """Alive, but unfit or badly connected."""
    NO_QUORUM = "no-quorum"
    """Alive, and receives heartbeats from less than a majority of the voters."""
    STARTING = "starting"
    """Expected: nothing has been received from it, or nothing that was accepted yet."""
    LEFT = "left"
    """The node has announced its stop."""
    SILENT = "silent"
    """The node's heartbeats have stopped."""


NODE_CONDITIONS = {
    NodeState.SILENT: ConditionKind.NODE_SILENT,
    NodeState.NO_QUORUM: ConditionKind.NODE_CUT_OFF,
    NodeState.LEFT: ConditionKind.NODE_LEFT,
    NodeState.STARTING: ConditionKind.NODE_STARTING,
    NodeState.STANDBY: ConditionKind.NODE_STANDBY,
    NodeState.DEGRADED: ConditionKind.NODE_UNFIT,
}


class Health(enum.Enum):
    HEALTHY = "healthy"
    """Every address is held, every node is alive, a voter may fail."""
    DEGRADED = "degraded"
    """Every address is held, yet something is missing."""
    DOWN = "down"
    """An address is not held, or a site is down."""


class Availability(enum.Enum):
    """How far a service does its work. `picluster.core.conditions.services` says why, and what fixes it."""

    FULL = enum.auto()
    UNHEALTHY_ELSEWHERE = enum.auto()
    """The service answers its clients, but fails on another node."""
    SIDE_PART_DOWN = enum.auto()
    """The service runs nowhere, and its app runs without it."""
    UNHEALTHY_ON_HOLDER = enum.auto()
    """The service runs, but not on the node that its clients reach."""
    DOWN = enum.auto()
    STOPPED = enum.auto()


AVAILABILITIES = {
    Availability.FULL: Judgement(Severity.INFO),
    Availability.UNHEALTHY_ELSEWHERE: KINDS[ConditionKind.SERVICE_DEGRADED],
    Availability.SIDE_PART_DOWN: KINDS[ConditionKind.SERVICE_DEGRADED],
    Availability.UNHEALTHY_ON_HOLDER: judge_kind(ConditionKind.SERVICE_DEGRADED, is_severe=True),
    Availability.DOWN: KINDS[ConditionKind.SERVICE_DOWN],
    Availability.STOPPED: KINDS[ConditionKind.SERVICE_STOPPED],
}


@frozen_dataclass
class NodeView(ReportWithNote):
    """The state of one node in a snapshot."""

    name: str
    role: Role
    voter: bool
    state: NodeState
    endpoint: str = ""
    """The source of its datagrams, `192.168.1.11:7654`; empty where none was received."""
    heard_s: float | None = None
    """Age of the last heartbeat; None: none was received."""
    round_trip_ms: float | None = None
    jitter_ms: float | None = None
    """The variation of its heartbeats' delay, smoothed."""
    loss_to_percent: int | None = None
    """The highest loss among the links from other nodes to this one."""
    loss_from_percent: int | None = None
    """The highest loss among the links from this node to others."""
    hears: tuple[int | None, ...] = ()
    """The loss in percent on its links from the nodes of the snapshot, in their order; None: it receives nothing, as from
    itself. Empty while this is not known."""
    holds: tuple[str, ...] = ()
    epoch: int | None = None
    version: str = ""
    note: str = ""
    uptime_s: float | None = None
    """The uptime of its agent."""
    vitals: Vitals | None = None
    """The latest sensor readings of its board; None: not measured, or the node is silent."""
    identifying: bool = False
    """A user has asked it to identify its board."""
    maintenance_s: int | None = None
    """How long it has been in maintenance, as it reports itself; None: it is not."""
    unwell_services: tuple[str, ...] = ()
    """The services that should run there, and have failed or are unhealthy."""
    free_memory_mb: int | None = None
    order_storage: OrderStorage | None = None
    """Which orders the node has stored, or None if it does not report that."""
    card_mb_a_day: int | None = None
    """All that is written to its card, by the last day at most. None: not measured yet, or it has no card."""
    failed_parts: tuple[PartFailure, ...] = ()
    """The parts of its companion that do not work."""
    only_copies: tuple[OnlyCopy, ...] = ()
    """The data that it has set aside, and that exists nowhere else."""
    reasons: tuple[Reason, ...] = ()
    """Why it is unfit or degraded."""

    @property
    def condition_kind(self) -> ConditionKind | None:
        """The kind of condition that its state is, or None for a holder, a ready node and a witness."""
        return NODE_CONDITIONS.get(self.state)

    def has_reason(self, code: Code) -> bool:
        return any(reason.code is code for reason in self.reasons)


@frozen_dataclass
class MoveView:
    """The last change of an address's holder."""

    previous: str
    holder: str
    cause: str
    """A `picluster.core.model.messages.Cause` value, such as `silence`."""
    outage_ms: float
    ago_s: float
    start_ms: float | None = 0.0
    """How long its services took after that until they answered; None: they do not yet, or their node does not tell."""


@frozen_dataclass
class FloatingView:
    """The state of one floating address in a snapshot."""

    name: str
    address: str
    candidates: tuple[str, ...]
    holder: str | None
    """The node that holds the address, or None."""
    held_for_s: float | None = None
    lease_ms: float = 0.0
    lease_left_ms: float = 0.0
    last_move: MoveView | None = None
    successors: tuple[str, ...] = ()
    """The nodes that could take it over if its holder failed, in the order in which they would."""
    priorities: tuple[int, ...] = ()
    """The priorities of the candidates, in their order."""


@frozen_dataclass
class ServiceNodeView(ReportWithNote):
    """A service on one node, as that node reports it."""

    node: str
    state: ServiceState
    for_s: int = 0
    note: str = ""
    passed_s: float | None = None
    """How long ago it last passed its check. Only the agent of that node knows."""
    reasons: tuple[Reason, ...] = ()
    ports: tuple[int, ...] | None = None
    """As in `ServiceReport`."""
    restarts: int = 0
    last_exit: Exit | None = None
    cpu_percent: float | None = None
    """100 is one core. None: it does not run there, or the node does not report it."""
    memory_mb: int | None = None
    version: str = ""
    """The `digest` of the `ServiceReport`. It is equal on nodes that have the same version installed."""

    def __str__(self) -> str:
        """Describe the state for people, such as `failed on pi1: …` or `pi2 has no /dev/ttyUSB0`."""
        if self.state in STATE_PHRASES:
            return f"{STATE_PHRASES[self.state]} {self.node}{f': {self.note}' if self.note else ''}"
        if self.find_reason(Code.DATA_ONLY_ON, Code.DATA_ELSEWHERE, Code.NEWEST_DATA_LOST, Code.DATA_LOST, Code.DATA_WAITS):
            return self.note  # the same on all nodes
        separator = {Code.NO_DEVICE: " has ", Code.OUTDATED: " "}.get(self.reasons[0].code, ": ") if self.reasons else ": "
        return f"{self.node}{separator}{self.note or self.state.value}"


class BackupState(enum.Enum):
    OFF = "off"
    """The inventory asks for no backup."""
    UNKNOWN = "unknown"
    """No recent backup is known, and a node that may have made one has not reported."""
    NEVER = "never"
    FRESH = "fresh"
    OLD = "old"
    FAILED = "failed"


BACKUP_CONDITIONS = {
    BackupState.NEVER: ConditionKind.BACKUP_MISSING,
    BackupState.OLD: ConditionKind.BACKUP_OLD,
    BackupState.FAILED: ConditionKind.BACKUP_FAILED,
}


@frozen_dataclass
class DataView:
    """The volumes of a service."""

    copied: bool = False
    """Whether another node should have a copy."""
    mirrored: bool = False
    copy_age_s: int | None = None
    """The age of the copies, or None if no copy could take over or the service's node does not report it."""
    fill_percent: int | None = None
    """How full the fullest volume is, among those that have a size."""
    backup: BackupState = BackupState.OFF
    backup_age_s: int | None = None
    absent_repository: str = ""
    """The node that has the only repository, while it is down."""
    written_mb_a_day: int | None = None
    """How much is written to the volumes on the node that runs the service. That is a part of the node's
    `card_mb_a_day`."""


@frozen_dataclass
class ServiceView:
    """A service of the inventory, on all nodes that have reported it."""

    name: str
    unit: str
    run: RunMode
    address: str | None
    nodes: tuple[ServiceNodeView, ...] = ()
    stopped: bool = False
    """Whether it may run nowhere, because a user has stopped it or because of its `absence`."""
    sites: tuple[str, ...] = ()
    """Where the reverse proxy answers for it, such as `http://photos.home/`."""
    data: DataView | None = None
    """The state of the service's volumes, or None if it has none."""
    link: str = ""
    """Where a browser opens it; empty if that is not known."""
    app: str = ""
    """The app that it is a part of."""
    memory_mb: int | None = None
    """The most that it uses on one node."""
    is_side_part: bool = False
    """Whether its app works without it."""
    is_rehearsed: bool | None = None
    """Whether its successors try its start in advance; None for a service outside apps that does not ask for that."""
    rehearsals: tuple[Rehearsal, ...] = ()
    """The last rehearsal of each node, if that was of the version which the node has."""
    rehearsing_on: tuple[str, ...] = ()
    order_stored_on: tuple[str, ...] = ()
    """The nodes whose cards have the latest order to stop or start it."""
    absence: AppMark | None = None
    """The mark that keeps it stopped, if Docker has its app."""
    down_sites: tuple[str, ...] = ()
    """Those of its `sites` that have no working backend (`picluster.core.conditions.sites`)."""
    stopped_for: StopOwner | None = None
    """The command that keeps it stopped for its own work."""
    cpu_percent: float | None = None
    """The most that it uses on one node. 100 is one core."""
    restarts: int = 0
    """Those on all live nodes together."""
    last_exit: Exit | None = None

    @property
    def app_name(self) -> str:
        """Return the name of the service's app. A lone service is an app of one."""
        return self.app or self.name

    def report_of(self, node: str) -> ServiceNodeView | None:
        """Return this node's report on the service, or None if it has sent none."""
        return next((report for report in self.nodes if report.node == node), None)

    @property
    def recent_crash(self) -> Exit | None:
        """Its last exit, while that is a warning."""
        return self.last_exit if self.last_exit and self.last_exit.is_recent_crash and not self.stopped else None

    @property
    def running_reasons(self) -> tuple[Reason, ...]:
        """The warnings and remarks of the nodes on which the service runs, such as that its data has only one copy."""
        reasons = (reason for report in self.nodes for reason in report.reasons if report.state is ServiceState.RUNNING)
        return tuple(dict.fromkeys(reasons))

    @property
    def runs_on(self) -> tuple[str, ...]:
        """The names of the nodes on which the service is running and healthy."""
        return tuple(node.node for node in self.nodes if node.state is ServiceState.RUNNING)

    @property
    def active_on(self) -> tuple[str, ...]:
        """The nodes on which the service has processes, whether it answers or not."""
        active_states = (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNHEALTHY)
        return tuple(node.node for node in self.nodes if node.state in active_states)

    @property
    def absent_reports(self) -> list[ServiceNodeView]:
        """The reports of the nodes on which the service does not run, if it should run everywhere."""
        return [report for report in self.nodes if self.run is RunMode.EVERYWHERE and report.node not in self.runs_on]

    @property
    def unhealthy_reports(self) -> list[ServiceNodeView]:
        """The reports of the nodes on which the service has failed or is unhealthy, or else its `absent_reports`."""
        return [report for report in self.nodes if report.state.is_trouble] or self.absent_reports

    @property
    def outdated_reports(self) -> list[ServiceNodeView]:
        """The reports of the nodes that have missed an update of the service."""
        return [report for report in self.nodes if report.find_reason(Code.OUTDATED)]


@frozen_dataclass
class QuorumView:
    voters: tuple[str, ...]
    alive: tuple[str, ...]
    needed: int
    tie_breaker: bool = False

    @property
    def is_held(self) -> bool:
        """Whether enough voters are alive for a majority."""
        return self.is_held_by(self.alive)

    def is_held_by(self, nodes: Iterable[str]) -> bool:
        """Tell whether these nodes can hold an address, provided that the gateway answers them."""
        return is_majority({*nodes, GATEWAY}, electorate_of(self.voters, tie_breaker=self.tie_breaker))

    @property
    def spare_votes(self) -> int:
        """How many more voters may fail before all addresses are lost."""
        return max(0, len(self.alive) + self.tie_breaker - self.needed)


@frozen_dataclass
class EventView:
    clock: str
    """Local wall-clock time, `12:03:41.2`."""
    severity: Severity
    text: str


@frozen_dataclass
class ClientView:
    """What the client of the demo measures. Outages are judged by this alone."""

    answered_by: str
    """The node that answered last; empty where none answers now."""
    sent: int
    lost: int
    rate: int
    """Requests a second."""
    double_ms: float
    """Milliseconds in which two nodes answered, since the start."""
    recent: str = ""
    """The last result as text: `pi1 → pi3: no answer for 143 ms, 141 requests lost`."""


@frozen_dataclass
class ClusterSnapshot:
    cluster: str
    clock: str
    """Local wall-clock time at which it was taken, `12:03:41`."""
    nodes: tuple[NodeView, ...]
    addresses: tuple[FloatingView, ...]
    quorum: QuorumView
    events: tuple[EventView, ...] = ()
    """The recent events, the oldest first."""
    client: ClientView | None = None
    notices: tuple[str, ...] = ()
    """Missing protections and features of this machine, as text."""
    slack_ms: float = Timing().slack_ms
    """The time by which an agent may be late before it loses a lease, for `picluster.core.vitals.judge`."""
    services: tuple[ServiceView, ...] = ()
    outdated: bool = False
    """Whether its source has stopped answering, so that this is only the last known state."""
    observer_fault: str = ""
    """Why nothing is known of the nodes, such as that the observer's computer has no network. `is_waiting` holds then."""
    notice_reasons: tuple[Reason, ...] = ()
    """Those of `notices` that have a code."""
    local_names: tuple[LocalName, ...] = ()
    """What the nodes announce by mDNS. `picluster.core.texts.links` puts these names into links."""

    def list_notices(self, code: Code) -> list[str]:
        return [str(reason) for reason in self.notice_reasons if reason.code is code]

    def find_address(self, name: str | None) -> FloatingView | None:
        """Return the state of the floating address with this name, or None."""
        return next((floating for floating in self.addresses if floating.name == name), None)

    @property
    def is_waiting(self) -> bool:
        """Whether nothing is known yet, since no heartbeats have arrived."""
        return bool(self.nodes) and all(node.state is NodeState.STARTING for node in self.nodes)

    def availability_of(self, service: ServiceView) -> Availability:
        """Judge how far the service does its work, from fully available to down or stopped."""
        if service.stopped:
            return Availability.STOPPED
        if not service.runs_on:
            main_parts = (part for part in self.services if part.app == service.app and not part.is_side_part)
            app_runs = service.is_side_part and all(part.runs_on for part in main_parts)
            return Availability.SIDE_PART_DOWN if app_runs else Availability.DOWN
        if not service.unhealthy_reports:
            return Availability.FULL
        floating = self.find_address(service.address)
        holder_states = {report.state for report in service.nodes if floating and report.node == floating.holder}
        fails_on_holder = holder_states - {ServiceState.RUNNING, *CHANGING_STATES}
        return Availability.UNHEALTHY_ON_HOLDER if fails_on_holder else Availability.UNHEALTHY_ELSEWHERE

    @property
    def health(self) -> Health:
        """The cluster's overall state, which decides exit codes.

        It is down without a majority, with a vacant address, or with a site that is down. Otherwise
        `picluster.core.conditions.judgements` decides.
        """
        if not self.quorum.is_held or any(floating.holder is None for floating in self.addresses):
            return Health.DOWN
        if any(service.down_sites for service in self.services):
            return Health.DOWN
        is_degraded = any(Effect.DEGRADED in judgement.effects for judgement in self._judge_nodes_and_services())
        return Health.DEGRADED if is_degraded else Health.HEALTHY

    def _judge_nodes_and_services(self) -> Iterator[Judgement]:
        """Judge the conditions that can affect the health, without building their texts: the agent asks in its loop."""
        for node in self.nodes:
            if node.condition_kind:
                yield KINDS[node.condition_kind]
            for reason in node.reasons:
                if reason.code is not Code.ADDRESS_OUTSIDE:
                    yield KINDS[ConditionKind.NODE_WARNING]
                elif self.find_address(reason.value()):
                    yield KINDS[ConditionKind.ADDRESS_OUTSIDE]
        for service in self.services:
            yield AVAILABILITIES[self.availability_of(service)]
            yield judge_reasons(service.running_reasons)
            if service.outdated_reports:
                yield KINDS[ConditionKind.OUTDATED]
            if service.data and service.data.backup in BACKUP_CONDITIONS:
                yield KINDS[BACKUP_CONDITIONS[service.data.backup]]
