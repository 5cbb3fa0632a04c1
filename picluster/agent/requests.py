"""What the agent can be asked. `picluster.core.requests` has their form, and `picluster.agent.control` the answers."""

from __future__ import annotations

from typing import Literal

from picluster.core.model.services import Rehearsal
from picluster.core.model.vitals import Vitals
from picluster.core.requests import Request

# ── for users ───────────────────────────────────────────────────────────────────────────────────────────────────────


class GetStatus(Request, do="status"):
    """The answer has `status` (`picluster.core.model.status`)."""


class GetOwnServices(Request, do="own-services"):
    """The answer has `reports`: the state of each service on this node."""


class GetOwnNode(Request, do="self"):
    """The answer has `node`: only this node's part of the status."""


class FollowEvents(Request, do="events"):
    """After the answer, a line for each event as it happens."""

    past: bool = False
    """The answer has `past`, the latest events."""
    services: bool = False
    """Also the line {"services": "changed"} when a service on this node may have changed."""


class Standby(Request, do="standby"):
    until: Literal["boot", "restart"] = "boot"
    """Or until `Activate`. The restart is that of the agent."""


class Activate(Request, do="active"):
    pass


class Move(Request, do="move"):
    address: str
    to: str
    force: bool = False
    """Also to a node that may not run its services."""


class Measure(Request, do="measure"):
    """After the answer, a line with `measuring` each second, and at last one with `measured`."""

    seconds: float


class Identify(Request, do="identify"):
    """The board's LEDs blink for so long."""

    seconds: float


class StopService(Request, do="stop-service"):
    """On all nodes, until it is started again."""

    service: str
    lasting: bool = False
    """Also after all nodes were off. Without it, a command that a power cut interrupts leaves no service stopped."""


class StartService(Request, do="start-service"):
    service: str


class MarkApps(Request, do="mark-apps"):
    """Note who has these apps, unless they have later marks. The fields are those of `picluster.core.app_marks.AppMark`."""

    apps: tuple[str, ...]
    place: str
    number: str
    """It is a time, and will outgrow the integers of requests."""
    host: str = ""


class RestartService(Request, do="restart-service"):
    """On this node."""

    service: str


class Rehearse(Request, do="rehearse"):
    """This node rehearses the takeover of an app, as soon as it can."""

    subject: str


class Maintenance(Request, do="maintenance"):
    switch: Literal["on", "off"]
    nodes: tuple[str, ...] = ()
    """Empty for all."""


class Reload(Request, do="reload"):
    """Read configuration, inventory and keys again."""


# ── reports of other programs on the node ───────────────────────────────────────────────────────────────────────────


class SensorReadings(Request, do="feel"):
    vitals: Vitals


class CheckResult(Request, do="checked"):
    service: str
    problem: str
    """Empty while the service counts as healthy."""
    passed: bool = True
    """Whether the last check has passed."""


class PowerIsOff(Request, do="power-is-off"):
    """Answers the event `fencing`."""

    node: str
    problem: str
    """Why it could not be switched off; empty if it is off."""


class Updating(Request, do="updating"):
    """For so long, a failure of the service moves no address."""

    service: str
    seconds: float


class UpdateEnded(Request, do="update-ended"):
    service: str
    text: str
    undone: bool = False


class VolumeUse(Request, do="volume-use"):
    volume: str
    fill_percent: int | None = None
    copy_age_s: int | None = None
    written_mb_a_day: int | None = None


class MemoryUse(Request, do="memory-use"):
    free_mb: int
    used_mb: tuple[str, ...] = ()
    """Words such as `immich-db=120`."""


class CardWrites(Request, do="card-writes"):
    mb_a_day: int


class BackupMade(Request, do="backup-made"):
    service: str
    age_s: int | None = None
    failure_age_s: int | None = None


class Rehearsed(Request, do="rehearsed"):
    rehearsal: Rehearsal


class Rehearsing(Request, do="rehearsing"):
    subject: str = ""
    """Empty if none is under way."""
    left_to_others: tuple[str, ...] = ()
    """Apps that other nodes should take over instead."""


class DataKept(Request, do="data-kept"):
    """This and the following become the event of the same name."""

    volume: str
    place: str
    reason: str = ""


class LowSpace(Request, do="low-space"):
    text: str


class HolderPaused(Request, do="holder-paused"):
    node: str


class OutOfMemory(Request, do="out-of-memory"):
    text: str
    service: str = ""
    reason: str = ""


class DataDamaged(Request, do="data-damaged"):
    text: str


class StorageFailed(Request, do="storage-failed"):
    text: str


KINDS = tuple(kind for kind in Request.__subclasses__() if kind.__module__ == __name__)
