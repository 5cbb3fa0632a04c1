"""Services that run with a floating address, as frozen values: `[services.NAME]` of the inventory."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import field

from picluster.core.app_marks import AppMark
from picluster.core.conditions.reasons import Code, Reason, ReportWithNote, make_reason
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.containers import DATABASE_FOLDERS, Container, Layer, Mount, Port, Seed, Volume, is_within
from picluster.core.stop_owners import StopOwner

MOST_PROBED_PORTS = 3
STOP_S = 20
WATCH_S = 15
RECENT_CRASH_S = 600
"""How long a crash is a warning, although the service runs again."""


class RunMode(enum.Enum):
    """Whether a service runs on all its candidates, or on one at a time."""

    EVERYWHERE = "everywhere"
    """The service runs on every candidate, and the address goes to a node where it is healthy."""
    ONCE = "once"
    """The service runs on the holder of its address, and never on two nodes at the same time."""


class CheckKind(enum.Enum):
    """The kind of a health check."""

    TCP = "tcp"
    """A port of the node accepts a connection: `5432`."""
    HTTP = "http"
    """A URL answers with a status below 400."""
    DNS = "dns"
    """A name server on the node answers a query for this name."""
    COMMAND = "command"
    """A command exits with 0."""


@frozen_dataclass
class Check:
    """A health check of a service, made on the node on which it runs."""

    kind: CheckKind
    target: tuple[str, ...]
    """The port, URL or name; for a command its words."""
    every_s: int = 5
    timeout_s: int = 3
    failures: int = 3
    """The number of failed checks in a row that counts as a failure of the service."""
    at: str = ""
    """The address to connect to, where the port is not open on the loopback."""


@frozen_dataclass
class StartingPage(Check):
    """An HTTP check that fails only while the page matches a regular expression. The owner may have moved that page."""

    text: str = ""


@frozen_dataclass
class Service:
    """A systemd unit, and what it needs."""

    name: str
    unit: str
    run: RunMode
    address: str | None = None
    """The service's floating address; None only where it runs everywhere and clients do not need an address."""
    packages: tuple[str, ...] = ()
    files: tuple[tuple[str, str], ...] = ()
    """Pairs of a path on the node and the file beside the inventory to copy there."""
    secrets: tuple[tuple[str, str], ...] = ()
    """Pairs of a path on the node and the name of the cluster's secret to copy there. Only root can read the copy."""
    made_files: tuple[tuple[str, str], ...] = ()
    """Files that picluster makes from the inventory: for each its path on the node, and its content."""
    certificates: tuple[tuple[str, str], ...] = ()
    """Pairs like those of `secrets`, whose files may be missing."""
    drained_ports: tuple[int, ...] = ()
    """Ports to which HAProxy sends requests; these end before the service stops."""
    answers_at: str = ""
    """The IP address at which it answers for all sites of the house: only the reverse proxy has one."""
    guarded_ports: tuple[int, ...] = field(default=(), kw_only=True)
    """The ports at `answers_at` at which a site admits only certain addresses."""
    sites: tuple[str, ...] = ()
    """Where the reverse proxy answers for it: `http://photos.home/`, `database.home:5432`."""
    after: tuple[str, ...] = ()
    """Services that start before this one, and stop after it."""
    devices: tuple[str, ...] = ()
    """Paths below /dev: only nodes that have them are candidates."""
    check: Check | None = None
    memory_mb: int = 0
    """The memory that it needs; a board with less is no candidate. 0: not known."""
    start_s: int = 60
    """How long its start may take, until its check has to pass."""
    stop_s: int = STOP_S
    """How long its stop may take before it is killed."""
    ports: tuple[Port, ...] = ()
    """The ports of the node on which it can be reached, as far as the inventory names them."""
    volumes: tuple[Volume, ...] = ()
    """The volumes with the service's data."""
    container: Container | None = None
    """The container that its unit runs; None where the unit comes from elsewhere."""
    dump: str = ""
    """A shell line that writes its data to a file in a volume before each backup; empty where a copy of its files is
    enough."""
    watch_s: int = WATCH_S
    """How long a new version has to keep answering before its update counts as done."""
    app: str = ""
    """The name of the app that it is a part of."""
    restart: str = ""
    """Whether an app's container starts again when it has ended: `always`, `no`, `on-failure` or `on-failure:3`. It is empty
    if systemd decides."""
    essential: bool | None = None
    """Whether its app is down without it; None: `picluster.inventory.app_parts` decides."""
    seeds: tuple[Seed, ...] = ()
    is_rehearsed: bool = False
    """Whether its successors try its start in advance."""
    is_held: bool = False
    """Whether it counts as stopped, since its data is still elsewhere."""
    priority: int = 0
    """Apps with a higher one start first."""

    @property
    def app_name(self) -> str:
        """The name of the service's app. A lone service is an app of one."""
        return self.app or self.name

    @property
    def is_used_by_clients(self) -> bool:
        """Whether clients can reach the service: it has ports or sites, or uses the node's network."""
        return bool(self.ports or self.sites or (self.container and self.container.uses_host_network))

    @property
    def port_check(self) -> Check | None:
        """A health check that connects to the service's first TCP port, or None if it has no such port."""
        port = next((port for port in self.ports if port.protocol == "tcp"), None)
        return None if port is None else Check(CheckKind.TCP, (str(port.number),), at=port.at)

    firewall_files: tuple[tuple[str, str], ...] = ()
    """The path and content of each file with rules that limit what is reached through the service."""

    @property
    def generated_files(self) -> tuple[tuple[str, str], ...]:
        """The path and content of all files that picluster generates for the service, including firewall rules."""
        return (*self.made_files, *self.firewall_files)

    @property
    def tcp_port(self) -> int | None:
        """The service's first TCP port, or None. A service without a check counts as running when this port answers."""
        return next((port.number for port in self.ports if port.protocol == "tcp"), None)

    @property
    def tcp_ports(self) -> tuple[int, ...]:
        """The service's TCP ports that the inventory names, or else the port of its TCP health check."""
        declared_ports = tuple(port.number for port in self.ports if port.protocol == "tcp")
        return (
            (int(self.check.target[0]),)
            if not declared_ports and self.check and self.check.kind is CheckKind.TCP
            else declared_ports
        )

    @property
    def open_tcp_ports(self) -> tuple[int, ...]:
        """The TCP ports that the inventory names, without those that only the reverse proxy may reach."""
        closed_ports = self.container.door_ports if self.container else ()
        return tuple(port.number for port in self.ports if port.protocol == "tcp" and port.number not in closed_ports)

    @property
    def probed_ports(self) -> tuple[int, ...]:
        """The first open TCP ports, at which other nodes test the way to the service."""
        return self.open_tcp_ports[:MOST_PROBED_PORTS]

    def select_running_ports(self, reported: tuple[int, ...] | None) -> tuple[int, ...]:
        """Return the open TCP ports on a node with this `ServiceReport.ports`."""
        return self.open_tcp_ports if reported is None or reported == self.probed_ports else reported

    @property
    def answer_timeout_s(self) -> int:
        """How long the service may take to answer, once its unit is active."""
        return max(self.start_s, self.check.failures * self.check.every_s if self.check else 0)

    @property
    def layer(self) -> Layer | None:
        """Its container's layer, if that is in a volume."""
        return layer if (layer := self.kept_layer) and layer.volume else None

    @property
    def kept_layer(self) -> Layer | None:
        """Its container's layer, in a volume or on the card."""
        return self.container.layer if self.container else None

    def locate_layer_files(self) -> tuple[Volume, str]:
        """Return the volume with its layer, which it must have, and the folder in it with the container's files."""
        assert self.layer is not None
        volume = next(volume for volume in self.volumes if volume.name == self.layer.volume)
        return volume, f"{self.layer.path.removeprefix(f'{volume.path}/')}/current/files"

    def list_database_folders(self, volume: Volume) -> list[Mount]:
        """Return its mounts in this volume that stand for the folder around a database (`picluster.apps.database_files`)."""
        mounts = self.container.mounts if self.container else ()
        return [mount for mount in mounts if is_within(mount.source, f"{volume.path}/{DATABASE_FOLDERS}")]

    @property
    def mounted_volumes(self) -> tuple[Volume, ...]:
        """Its volumes, without one that has only its layer."""
        if self.container is None or self.layer is None:
            return self.volumes
        sources = [mount.source for mount in self.container.mounts]
        return tuple(volume for volume in self.volumes if any(is_within(source, volume.path) for source in sources))

    @property
    def moving_volumes(self) -> tuple[str, ...]:
        """The names of its volumes that are copied to another node."""
        return tuple(volume.name for volume in self.volumes if volume.is_copied and len(volume.nodes) > 1)

    def find_missing_data_reason(self, node: str) -> Reason | None:
        """Return the reason why the service cannot run on a node that lacks one of its volumes, or None if the node has
        all."""
        absent_volume = next((volume for volume in self.volumes if node not in volume.nodes), None)
        return make_reason(Code.DATA_ONLY_ON, " and ".join(absent_volume.nodes)) if absent_volume else None

    def describe_missing_data(self, node: str) -> str:
        """Say which nodes have the service's data, if this node lacks one of its volumes. Otherwise return ""."""
        return str(self.find_missing_data_reason(node) or "")


class ServiceState(enum.Enum):
    """The state of a service on a node, as that node reports it."""

    STOPPED = "stopped"
    """The service does not run on this node, but could."""
    STARTING = "starting"
    """The service's unit is starting, or the service does not answer yet."""
    RUNNING = "running"
    UNHEALTHY = "unwell"
    """The service runs, and its check fails."""
    STOPPING = "stopping"
    FAILED = "failed"
    """The service did not start, or ended by itself again and again."""
    MISSING = "missing"
    """The service cannot run on this node, which lacks its unit, a device or memory."""

    @property
    def can_run(self) -> bool:
        """Whether the service runs or could run on the node, so that its address may go there."""
        return self not in (ServiceState.FAILED, ServiceState.MISSING, ServiceState.UNHEALTHY)

    @property
    def is_trouble(self) -> bool:
        """Whether the service has failed, or does not pass its health check."""
        return self in (ServiceState.FAILED, ServiceState.UNHEALTHY)


@frozen_dataclass
class Exit:
    """The end of a run that picluster has not ordered. It has no log lines, since reports are not encrypted."""

    code: int | None = None
    """The container's exit code; None for a unit that is no container."""
    signal: int | None = None
    """The signal that the code stands for. As with Docker, a program may also have chosen that code itself."""
    is_out_of_memory: bool = False
    is_crash: bool = True
    """False if the container has done its work, or has only waited for another one to start."""
    ago_s: int = 0
    at_s: float = 0.0
    """The Unix time by its node's clock. It identifies the exit, and its place in the log."""
    service: str = ""
    node: str = ""

    @property
    def is_recent_crash(self) -> bool:
        return self.is_crash and self.ago_s < RECENT_CRASH_S


def pick_last_exit(exits: Iterable[Exit | None]) -> Exit | None:
    """Return the latest of the exits. A recent crash comes before any other."""
    return min(filter(None, exits), key=lambda ending: (not ending.is_recent_crash, ending.ago_s), default=None)


@frozen_dataclass
class ServiceReport(ReportWithNote):
    """One service on one node."""

    service: str
    state: ServiceState
    for_s: int = 0
    """How long it has had this state."""
    note: str = ""
    """The reasons as a sentence, for people."""
    passed_s: float | None = None
    """How long ago it last passed its check; None: never, or the report came from another node."""
    reasons: tuple[Reason, ...] = ()
    start_ms: int | None = None
    """How long after its address had come to this node it first answered."""
    version: int = 0
    """The number of the version that is installed on the node; 0: not known."""
    digest: str = ""
    """Equal on nodes that have the same version. It must tell nothing of a secret."""
    ports: tuple[int, ...] | None = None
    """The `Service.probed_ports` of that version, if known. After an undo or a rollback, the inventory may have others."""
    restarts: int = 0
    """How often it was started again after it had ended by itself."""
    last_exit: Exit | None = None
    is_removal: bool = False
    """Whether that version has only taken somebody's access away. A reverse proxy that has missed it has to stop."""

    def with_state(self, state: ServiceState, *reasons: Reason | None) -> ServiceReport:
        """Return a copy of the report with this state and these reasons in place of the old ones."""
        if state is self.state and not (self.note or self.reasons or any(reasons)):
            return self
        return replace(self, state=state, note="", reasons=tuple(dict.fromkeys(filter(None, reasons))))

    @property
    def can_run(self) -> bool:
        """Whether the service runs or could run on the node, so that its address may go there."""
        return self.state.can_run


class RehearsalOutcome(enum.Enum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"

    @classmethod
    def _missing_(cls, _value: object) -> RehearsalOutcome:
        """Treat an unknown outcome, which comes from a later release, as `SKIPPED`."""
        return cls.SKIPPED


@frozen_dataclass
class Rehearsal:
    """A node's last attempt to start an app on a snapshot of its data. `picluster.core.conditions.rehearsals` judges it."""

    subject: str
    """The app, or a service that is part of none."""
    outcome: RehearsalOutcome
    version: str = ""
    """The digest of the rehearsed version, as in `ServiceReport.digest`."""
    node: str = ""
    age_s: int = 0
    attempts: int = 1
    """How many rehearsals in a row have had this outcome."""
    since_s: int = 0
    """The age of the first of those `attempts`."""
    ready_ms: int = 0
    """The time from the start until all parts answered."""
    cause: str = ""
    """Why it has failed, or was skipped."""
    part: str = ""
    """The service that has failed."""
    lines: tuple[str, ...] = ()
    """The last lines of that service. They may have secrets, so only the record on its node has them."""
    cure: str = ""
    """How to fix it. Records and JSON have this key."""
    blames_processor: bool = False
    blames_room: bool = False
    """Whether the program has said that space is short. No lack of a network explains that."""
    answered: tuple[str, ...] = ()
    """The app's other services that did answer."""
    ran_here: bool = False
    """Whether the app itself ran well on that node."""
    is_outdated: bool = False
    """Whether the node has changed since."""
    is_asked: bool = False
    """Whether a user waits for another rehearsal."""
    blames_node: bool = False
    """Whether the node lacks something that the start needs, such as a free port. No other node has to confirm that."""
    excused: tuple[str, ...] = ()
    """The services that were not started, since they did not work on the holder either."""

    def with_added_age(self, passed_s: int) -> Rehearsal:
        """Return a copy of the record whose ages are `passed_s` higher."""
        return replace(self, age_s=self.age_s + passed_s, since_s=self.since_s + passed_s)


@frozen_dataclass
class ServiceOrder:
    """A user stopped a service, or started it again: for the whole cluster, until the next order. Nodes send orders to each
    other, and the highest number counts."""

    service: str
    number: int
    stopped: bool
    lasting: bool = False
    """Whether a stop still counts after all nodes were off. That of a command for its own work, such as a restore, does
    not."""
    owner: StopOwner | None = None
    """The command that has given the order for its own work. The order ends with that command."""


@frozen_dataclass
class OrderStorage:
    """How far a node has its orders and the marks of apps on its card."""

    pending: tuple[str, ...] = ()
    """The services whose latest order is not there yet."""
    problem: str = ""
    """Why the last attempt to write failed."""
    marks: tuple[AppMark, ...] = ()
    """The latest mark of each app that the node knows."""
    has_pending_marks: bool = False


@frozen_dataclass
class MaintenanceOrder:
    """A user began or ended maintenance of a node, or of all. For each node the order with the highest number counts, among
    those for this node and those for all."""

    node: str
    """The node's name, or "" for all nodes."""
    number: int
    on: bool
    for_s: int = 0
    """How long ago the order was given."""


def slice_of(service: str) -> str:
    """Return the name of the service's own systemd slice, in which all its processes can be found and killed. Hyphens would
    nest slices (man 5 systemd.slice)."""
    return f"picluster-{service.replace('-', '_')}.slice"


def drop_in_path(unit: str) -> str:
    return f"/etc/systemd/system/{unit}.d/picluster.conf"


def drain_unit(service: str) -> str:
    """Return the name of the unit that lets requests finish before the service stops
    (`picluster.services.install.draining`)."""
    return f"picluster-drain-{service}.service"


DRAINING_DIR = "/run/picluster-drain"
"""The directory with a file for each service that is about to stop, and waits until its requests have ended."""
LEASES_DIR = "/run/picluster-executor/leases"
"""The directory in which the executor has a file for each single-instance service. The file has the time until which the
service may be started, by the clock of /proc/uptime in hundredths of a second."""


ORDERS_FILE_NAME = "service-orders"
"""A file in the agent's run directory: the ID of the boot, then a line `NUMBER stopped|started NAME` for each service that a
user stopped or started."""
FIRST_COPIES = "/var/lib/picluster/first-copies"
"""Has an empty file for each volume whose services have stopped here for `picluster upgrade`, and left their layers."""
ORDERS_DIR = "/var/lib/picluster-orders"
"""The directory whose file `ORDERS_FILE_NAME` has the orders that still count after a boot."""
