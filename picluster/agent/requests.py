"""What the agent can be asked. `picluster.core.requests` has their form, and `picluster.agent.control` the answers."""

from __future__ import annotations

from typing import Literal

from picluster.core.model.services import Rehearsal
from picluster.core.model.vitals import CompanionStatus, Vitals
from picluster.core.requests import Request
from picluster.core.stop_owners import StopOwner

# ── for users ───────────────────────────────────────────────────────────────────────────────────────────────────────


class GetStatus(Request, do="status"):
    """Ask for the agent's state and its view of the cluster. The answer has `status` (`picluster.core.model.status`)."""

    nodes_only: bool = False
    """Whether the view of the nodes is enough, which costs far less."""


class GetOwnServices(Request, do="own-services"):
    """Ask for the state of each service on this node. The answer has `reports`."""


class GetOwnNode(Request, do="self"):
    """Ask for only this node's part of the status. The answer has `node`."""


class FollowEvents(Request, do="events"):
    """Subscribe to events: the answer is followed by a line for each event as it happens."""

    past: bool = False
    """Whether the answer has `past`, the latest events."""
    services: bool = False
    """Whether to send the line {"services": "changed"} when a service on this node may have changed."""


class Standby(Request, do="standby"):
    """Make this node hand over its addresses and take none."""

    until: Literal["boot", "restart"] = "boot"
    """Whether standby ends with the next boot or the next restart of the agent, unless `Activate` ends it earlier."""


class Activate(Request, do="active"):
    """End this node's standby."""


class Move(Request, do="move"):
    """Hand an address over to another node."""

    address: str
    to: str
    force: bool = False
    """Whether to move the address even to a node that may not run its services."""
    identity: str = ""
    """That of the command which asks. The address stays while another one uses the data of its services."""


class Measure(Request, do="measure"):
    """Measure the latency to the voters. A line with `measuring` follows each second, and at last one with `measured`."""

    seconds: float


class Identify(Request, do="identify"):
    """The board's LEDs blink for so long."""

    seconds: float


class StopService(Request, do="stop-service"):
    """Stop a service on all nodes, until it is started again."""

    service: str
    lasting: bool = False
    """Whether the stop holds after all nodes were off. If not, a command that a power cut interrupts leaves no service
    stopped."""


class StartService(Request, do="start-service"):
    """Let a stopped service run again."""

    service: str
    identity: str = ""
    """That of the command which asks. A stop that another one owns is not lifted."""


class GiveOwnedOrder(Request, do="give-owned-order"):
    """Stop or start a service until a command has ended (`picluster.core.stop_owners`).

    The answer has `refusal`, or `lock`: the file in the run directory that the command has to keep locked.
    """

    service: str
    owner: StopOwner
    stopped: bool = True


class EndOwnedOrder(Request, do="end-owned-order"):
    """Take back the order of the command with this identity. The answer has `stopped`: whether the service stays so."""

    service: str
    identity: str


class MarkApps(Request, do="mark-apps"):
    """Note who has these apps, unless they have later marks. The fields are those of `picluster.core.app_marks.AppMark`."""

    apps: tuple[str, ...]
    place: str
    number: str
    """The mark's number as text, since it is a time and will outgrow the integers of requests."""
    host: str = ""


class RestartService(Request, do="restart-service"):
    """Restart a service on this node. A `reason` says why picluster does that by itself, and makes it an event."""

    service: str
    reason: str = ""


class Rehearse(Request, do="rehearse"):
    """This node rehearses the takeover of an app, as soon as it can."""

    subject: str


class Maintenance(Request, do="maintenance"):
    """Begin or end maintenance."""

    switch: Literal["on", "off"]
    nodes: tuple[str, ...] = ()
    """The nodes concerned; empty means all."""


class Reload(Request, do="reload"):
    """Read configuration, inventory and keys again."""


# ── reports of other programs on the node ───────────────────────────────────────────────────────────────────────────


class SensorReadings(Request, do="feel"):
    """Report the readings of the board's sensors."""

    vitals: Vitals


class CompanionParts(Request, do="companion-parts"):
    """Report which parts of the companion work."""

    status: CompanionStatus


class CheckResult(Request, do="checked"):
    """Report the result of a service's health check."""

    service: str
    problem: str
    """Empty while the service counts as healthy."""
    passed: bool = True
    """Whether the last check has passed."""
    port: int = 0
    """The port that was tried, if only a proxy's settings name it."""


class PowerIsOff(Request, do="power-is-off"):
    """Report whether a node was switched off, in answer to the event `fencing`."""

    node: str
    problem: str
    """Why it could not be switched off; empty if it is off."""


class Updating(Request, do="updating"):
    """Report that a service is being updated: for so many seconds, its failure moves no address."""

    service: str
    seconds: float


class UpdateEnded(Request, do="update-ended"):
    """Report that the update of a service was kept or undone."""

    service: str
    text: str
    undone: bool = False
    is_seen: bool = False
    """Whether the owner is told at the terminal."""


class VolumeUse(Request, do="volume-use"):
    """Report how full a volume is, how old its copy is, and how much is written to it."""

    volume: str
    fill_percent: int | None = None
    copy_age_s: int | None = None
    written_mb_a_day: int | None = None


class OnlyCopiesKept(Request, do="only-copies-kept"):
    """Report which data of a volume that exists nowhere else is set aside in a folder, as values of `OnlyCopyKind`."""

    volume: str
    folder: str
    kinds: tuple[str, ...] = ()


class MemoryUse(Request, do="memory-use"):
    """Report this node's free memory, and what some of its services use."""

    free_mb: int
    used_mb: tuple[str, ...] = ()
    """An entry such as `immich-db=120` for each service."""
    cpu_permille: tuple[str, ...] = ()
    """Entries of the same form. 1000 is one core."""


class CardWrites(Request, do="card-writes"):
    """Report how much is written to this node's card."""

    mb_a_day: int


class BackupMade(Request, do="backup-made"):
    """Report the ages of a service's last backup and of a failure since then."""

    service: str
    age_s: int | None = None
    failure_age_s: int | None = None


class Rehearsed(Request, do="rehearsed"):
    """Report the result of a rehearsed takeover."""

    rehearsal: Rehearsal


class Rehearsing(Request, do="rehearsing"):
    """Report which takeover this node is rehearsing."""

    subject: str = ""
    """The app that is being rehearsed; empty if none is."""
    left_to_others: tuple[str, ...] = ()
    """Apps that other nodes should take over instead."""


class ProbeResults(Request, do="witnessed"):
    """Report on which other nodes a client's way was tried, and where it has failed (`DataReports`)."""

    nodes: tuple[str, ...] = ()
    unreached: tuple[str, ...] = ()
    undecided: tuple[str, ...] = ()


class SitesDown(Request, do="sites-down"):
    """Report the URLs of the sites that this node's reverse proxy cannot serve, one per line."""

    urls: str = ""


class DataKept(Request, do="data-kept"):
    """Report where this node's data of a volume was set aside. It becomes an event."""

    volume: str
    place: str
    reason: str = ""


class LowSpace(Request, do="low-space"):
    """Report that space is running out. It becomes an event."""

    text: str


class HolderPaused(Request, do="holder-paused"):
    """Report that a node is alive and has paused its services, so that their takeover can wait."""

    node: str


class OutOfMemory(Request, do="out-of-memory"):
    """Report that memory has run out. It becomes an event."""

    text: str
    service: str = ""
    reason: str = ""


class DataDamaged(Request, do="data-damaged"):
    """Report damaged data. It becomes an event."""

    text: str


class StorageFailed(Request, do="storage-failed"):
    """Report that storage has failed. It becomes an event."""

    text: str


KINDS = tuple(kind for kind in Request.__subclasses__() if kind.__module__ == __name__)
