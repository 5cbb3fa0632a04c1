"""Example snapshots, to show panels without a cluster and for the golden tests."""

from __future__ import annotations

import math
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from rich.console import Console

from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.console.canvas import Frame, Panel, RenderableLines
from picluster.core.console.palette import QUIET
from picluster.core.console.recent_history import RecentHistory
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause
from picluster.core.model.services import Exit, RunMode, ServiceState
from picluster.core.model.snapshot import (
    BackupState,
    ClientView,
    ClusterSnapshot,
    DataView,
    EventView,
    FloatingView,
    MoveView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.model.vitals import Vitals
from picluster.dashboard.panels.footer import Key
from tests.support.notes import reasons_in

DEMO_KEYS = (
    Key("1-5", "power", "pull that Pi's power, or plug it in again"),
    Key("s", "standby", "tell a Pi to hold nothing"),
    Key("m", "move", "move an address to another Pi"),
    Key("p", "partition", "cut the cable between two groups"),
    Key("f", "freeze", "hang a Pi's agent without killing it"),
    Key("l", "loss", "lose one datagram in five"),
)


def node(number: int, state: NodeState = NodeState.READY, **changes: Any) -> NodeView:
    """The Pi of this number, by default healthy and a voter."""
    view = NodeView(
        name=f"pi{number}",
        role=Role.MEMBER,
        voter=True,
        state=state,
        endpoint=f"192.168.1.{10 + number}:7654",
        heard_s=0.03 * number,
        round_trip_ms=0.3 + 0.04 * (number * 7 % 5),
        jitter_ms=0.1 + 0.03 * (number * 5 % 7),
        loss_to_percent=0,
        loss_from_percent=0,
        epoch=4,
        version="0.1.0",
        uptime_s=86_400.0 * 3 + 4_000 * number,
        vitals=Vitals(
            temperature_c=44.0 + number * 11 % 9,
            load_percent=4 + number * 13 % 21,
            memory_percent=20 + number * 7 % 16,
            received_bytes_per_s=9_000 + number * 170_000 % 410_000,
            sent_bytes_per_s=8_000 + number * 290_000 % 530_000,
        ),
    )
    return replace(view, **changes)


def _silent(number: int, heard_s: float) -> NodeView:
    known = node(number, NodeState.SILENT, heard_s=heard_s, loss_from_percent=100)
    return replace(known, round_trip_ms=None, jitter_ms=None, loss_to_percent=None, uptime_s=None, vitals=None)


def _witness(**changes: Any) -> NodeView:
    nas = NodeView("nas", Role.WITNESS, voter=True, state=NodeState.WITNESS, endpoint="192.168.1.5:7654", heard_s=0.09)
    nas = replace(nas, round_trip_ms=0.8, loss_to_percent=0, loss_from_percent=0, epoch=4, version="0.1.0", uptime_s=2e6)
    return replace(nas, **changes)


def hearing(snapshot: ClusterSnapshot, *groups: Collection[str], deaf: Collection[tuple[str, str]] = ()) -> ClusterSnapshot:
    """The snapshot with working links between all running nodes of each group, except `deaf`: pairs of receiver and
    sender."""

    def hears(one: NodeView) -> tuple[int | None, ...]:
        near = next((group for group in groups if one.name in group), [node.name for node in snapshot.nodes])
        return tuple(
            0
            if other is not one
            and other.state not in NOT_SENDING_STATES
            and other.name in near
            and (one.name, other.name) not in deaf
            else None
            for other in snapshot.nodes
        )

    nodes = (one if one.state in NOT_SENDING_STATES else replace(one, hears=hears(one)) for one in snapshot.nodes)
    return replace(snapshot, nodes=tuple(nodes))


def event(clock: str, text: str, severity: Severity = Severity.INFO) -> EventView:
    return EventView(clock, severity, text)


WEB = FloatingView(
    name="web",
    address="192.168.1.50",
    candidates=("pi1", "pi2", "pi3"),
    holder="pi3",
    held_for_s=134,
    lease_ms=150,
    lease_left_ms=118,
    last_move=MoveView("pi1", "pi3", Cause.SILENCE.value, 148.0, 134),
    successors=("pi2", "pi1"),
)
DNS = FloatingView(
    name="dns",
    address="192.168.1.53",
    candidates=("pi2", "pi4"),
    holder="pi2",
    held_for_s=266_000,
    lease_ms=150,
    lease_left_ms=141,
    last_move=MoveView("", "pi2", Cause.FIRST.value, 0.0, 266_000),
    successors=("pi4",),
)
HISTORY = (
    event("12:01:26.9", "pi1 fell silent: no power, no network, or hung", Severity.BAD),
    event("12:01:27.1", "web → pi3 after 148 ms: pi1 fell silent"),
    event("12:02:58.4", "pi1 is back after 91 s: its agent has restarted"),
)
VOTERS = ("pi1", "pi2", "pi3", "pi4", "nas")
CLIENT = ClientView("pi3", 134_212, 141, 1_000, 0.0, "pi1 → pi3: no answer for 143 ms, 141 requests lost")

HEALTHY = ClusterSnapshot(
    cluster="home",
    clock="12:03:41",
    nodes=(
        node(1),
        node(2, NodeState.HOLDER, holds=("dns",)),
        node(3, NodeState.HOLDER, holds=("web",)),
        node(4),
        _witness(),
    ),
    addresses=(WEB, DNS),
    quorum=QuorumView(VOTERS, VOTERS, 3),
    events=HISTORY,
    client=CLIENT,
)
SILENT = replace(
    HEALTHY,
    nodes=(_silent(1, 12.0), *HEALTHY.nodes[1:]),
    addresses=(replace(WEB, held_for_s=12.0, last_move=MoveView("pi1", "pi3", Cause.SILENCE.value, 148.0, 12.0)), DNS),
    quorum=QuorumView(VOTERS, VOTERS[1:], 3),
    events=(
        event("11:20:03.0", "web → pi1: no other Pi is known to have had it"),
        event("12:03:28.9", "pi1 fell silent: no power, no network, or hung", Severity.BAD),
        event("12:03:29.1", "web → pi3 after 148 ms: pi1 fell silent"),
    ),
)
NO_QUORUM = replace(
    HEALTHY,
    nodes=(
        _silent(1, 12.0),
        node(2, NodeState.NO_QUORUM, note="hears 2 of 5 Pis"),
        _silent(3, 4.2),
        _silent(4, 4.1),
        _witness(state=NodeState.NO_QUORUM, note="hears 2 of 5 Pis"),
    ),
    addresses=(replace(WEB, holder=None, held_for_s=None, lease_left_ms=0), replace(DNS, holder=None, held_for_s=None)),
    quorum=QuorumView(VOTERS, ("pi2", "nas"), 3),
    events=(
        *SILENT.events,
        event("12:03:36.8", "pi3 fell silent: no power, no network, or hung", Severity.BAD),
        event("12:03:36.9", "pi4 fell silent: no power, no network, or hung", Severity.BAD),
        event("12:03:37.0", "pi2 cannot reach a majority", Severity.BAD),
        event("12:03:37.0", "no majority: 2 of 5 votes, 3 needed", Severity.BAD),
    ),
    client=ClientView("", 139_800, 4_720, 1_000, 0.0, "nobody has answered for 4.1 s"),
)
STANDBY = replace(
    HEALTHY,
    nodes=(node(1, NodeState.STANDBY, note="on standby since 12:02"), *HEALTHY.nodes[1:]),
    addresses=(replace(WEB, last_move=MoveView("pi1", "pi3", Cause.STANDBY.value, 4.2, 95)), DNS),
    events=(
        event("12:02:06.3", "pi1 is on standby"),
        event("12:02:06.3", "web → pi3 after 4 ms: pi1 was put on standby"),
    ),
)
PARTITION = replace(
    HEALTHY,
    nodes=(
        node(1, NodeState.NO_QUORUM, note="hears 2 of 5 Pis: itself, pi2", loss_to_percent=60, loss_from_percent=60),
        node(2, NodeState.NO_QUORUM, note="hears 2 of 5 Pis: itself, pi1", loss_to_percent=58, loss_from_percent=61),
        node(3, NodeState.HOLDER, holds=("web", "dns")),
        node(4, NodeState.DEGRADED, note="eth0 has no link at 100 Mbit/s or more", loss_to_percent=20, loss_from_percent=0),
        _witness(),
    ),
    addresses=(
        replace(WEB, lease_left_ms=40),
        replace(DNS, holder="pi3", held_for_s=8, last_move=MoveView("pi2", "pi3", Cause.EXPIRED.value, 171.0, 8)),
    ),
    quorum=QuorumView(VOTERS, ("pi3", "pi4", "nas"), 3),
    events=(
        *HISTORY,
        event("12:03:32.9", "pi2 cannot reach a majority", Severity.BAD),
        event("12:03:33.1", "dns → pi3: pi2 lost contact with the others"),
    ),
)
STARTING = ClusterSnapshot(
    cluster="home",
    clock="12:00:01",
    nodes=tuple(
        NodeView(name, Role.MEMBER, voter=True, state=NodeState.STARTING, note="not heard yet") for name in VOTERS[:3]
    ),
    addresses=(replace(WEB, holder=None, held_for_s=None, lease_left_ms=0, last_move=None),),
    quorum=QuorumView(("pi1", "pi2", "pi3"), (), 2),
    notices=("The kernel module nf_tables is missing: an agent that hangs keeps answering. Install linux-modules-extra.",),
)

SERVICES = replace(
    HEALTHY,
    addresses=(replace(WEB, successors=("pi1", "pi2")), replace(DNS, successors=("pi4",))),
    services=(
        ServiceView(
            "home",
            "home-assistant.service",
            RunMode.ONCE,
            "web",
            (
                ServiceNodeView("pi1", ServiceState.STOPPED),
                ServiceNodeView("pi2", ServiceState.MISSING, reasons=reasons_in("no /dev/ttyUSB0")),
                ServiceNodeView("pi3", ServiceState.RUNNING, 131),
            ),
        ),
        ServiceView(
            "names",
            "dnsmasq.service",
            RunMode.EVERYWHERE,
            "dns",
            (
                ServiceNodeView("pi2", ServiceState.RUNNING, 266_000),
                ServiceNodeView("pi4", ServiceState.UNHEALTHY, 12, "no answer for router.lan"),
            ),
        ),
        ServiceView(
            "photos",
            "photoprism.service",
            RunMode.ONCE,
            "web",
            tuple(
                ServiceNodeView(name, ServiceState.STOPPED, reasons=reasons_in("stopped by hand")) for name in WEB.candidates
            ),
            stopped=True,
        ),
    ),
)


def _moving(name: str, node: str, for_s: int, data: DataView, link: str = "") -> ServiceView:
    """A service with an address of its name."""
    reports = (
        ServiceNodeView(other, ServiceState.RUNNING, for_s)
        if other == node
        else ServiceNodeView(other, ServiceState.STOPPED)
        for other in PIS
    )
    return ServiceView(name, f"container-{name}.service", RunMode.ONCE, name, tuple(reports), data=data, link=link)


def _address(name: str, number: int, held_s: float, holder: str, *successors: str) -> FloatingView:
    move = MoveView("", holder, Cause.FIRST.value, 0.0, held_s)
    return FloatingView(name, f"192.168.1.{number}", PIS, holder, held_s, 4_000, 3_400, move, successors)


PIS = ("pi1", "pi2", "pi3")
PIHOLE = tuple(ServiceNodeView(name, ServiceState.RUNNING, 1_040_000) for name in PIS)
HOUSE = ClusterSnapshot(
    cluster="home",
    clock="03:11:58",
    nodes=tuple(
        node(number, NodeState.HOLDER, holds=holds, version="0.3.0")
        for number, holds in enumerate((("dns",), ("home-assistant", "mqtt"), ("photos",)), 1)
    ),
    addresses=(
        _address("dns", 53, 1_040_000, "pi1", "pi3", "pi2"),
        _address("home-assistant", 60, 790_000, "pi2", "pi1", "pi3"),
        _address("mqtt", 61, 790_000, "pi2", "pi1", "pi3"),
        _address("photos", 62, 30_000, "pi3", "pi1", "pi2"),
    ),
    quorum=QuorumView(PIS, PIS, 2),
    events=(event("18:51:58.2", "photos → pi3: a move was requested"), event("18:52:03.0", "photos runs on pi3")),
    services=(
        ServiceView("pihole", "container-pihole.service", RunMode.EVERYWHERE, "dns", PIHOLE, link="http://pihole.home/"),
        _moving(
            "home-assistant",
            "pi2",
            790_000,
            DataView(True, False, 3, 41, BackupState.FRESH, 85_000),
            "http://192.168.1.60:8123/",
        ),
        _moving("mqtt", "pi2", 790_000, DataView(True, True, 0, 2, BackupState.FRESH, 85_000)),
        _moving("photos", "pi3", 30_000, DataView(True, False, 12, 67, BackupState.FRESH, 84_000), "https://photos.home/"),
    ),
)


def after_cut(snapshot: ClusterSnapshot) -> ClusterSnapshot:
    """`HOUSE`, some seconds after pi2 has lost its power."""
    move = MoveView("pi2", "pi1", Cause.SILENCE.value, 4_020.0, 14, 5_280.0)
    addresses = (
        replace(one, holder="pi1", held_for_s=14, last_move=move, successors=("pi3",))
        if one.holder == "pi2"
        else replace(one, successors=tuple(name for name in one.successors if name != "pi2"))
        for one in snapshot.addresses
    )
    services = (
        _moving(one.name, "pi1", 9, replace(one.data, copy_age_s=None if one.data.mirrored else 2), one.link)
        if one.data and one.runs_on == ("pi2",)
        else one
        for one in snapshot.services
    )
    first, second, third = snapshot.nodes
    return replace(
        snapshot,
        clock="03:12:18",
        nodes=(replace(first, holds=(*first.holds, *second.holds)), replace(_silent(2, 18.0), version="0.3.0"), third),
        addresses=tuple(addresses),
        quorum=QuorumView(PIS, ("pi1", "pi3"), 2),
        services=tuple(replace(one, nodes=tuple(there for there in one.nodes if there.node != "pi2")) for one in services),
        events=(
            *snapshot.events,
            event("03:12:00.1", "pi2 fell silent: no power, no network, or hung", Severity.BAD),
            event("03:12:04.1", "home-assistant → pi1: pi2 fell silent"),
            event("03:12:04.1", "mqtt → pi1: pi2 fell silent"),
            event("03:12:09.0", "mqtt runs on pi1"),
            event("03:12:09.4", "home-assistant runs on pi1"),
        ),
    )


def ten_apps() -> ClusterSnapshot:
    """`HOUSE` with ten apps, each at an address of its own."""
    names = (
        "gitea",
        "home-assistant",
        "immich",
        "miniflux",
        "mqtt",
        "node-red",
        "paperless",
        "radicale",
        "syncthing",
        "vaultwarden",
    )
    holders = {name: PIS[number % 3] for number, name in enumerate(names)}
    data = DataView(True, False, 12, 41, BackupState.FRESH, 85_000)
    return replace(
        HOUSE,
        nodes=tuple(replace(pi, holds=names[number::3]) for number, pi in enumerate(HOUSE.nodes)),
        addresses=tuple(
            _address(name, number, 790_000, holder, *(pi for pi in PIS if pi != holder))
            for number, (name, holder) in enumerate(holders.items(), 60)
        ),
        services=tuple(_moving(name, holder, 790_000, data, f"https://{name}.home/") for name, holder in holders.items()),
        events=(),
    )


def busy_apps() -> ClusterSnapshot:
    """Ten apps of two containers, and the reverse proxy: node-red spins, immich leaks, and miniflux exits with code 3."""
    snapshot = ten_apps()
    crashes = {
        "immich-web": (1, Exit(137, 9, is_out_of_memory=True, ago_s=95, at_s=1.0, service="immich-web", node="pi3")),
        "miniflux-web": (2, Exit(3, ago_s=12, at_s=2.0, service="miniflux-web", node="pi1")),
    }
    services = []
    for number, app in enumerate(snapshot.services):
        for part, cpu_percent, memory_mb in (("web", 1.0 + number * 7 % 9, 40 + number * 37 % 150), ("db", 1.0, 30)):
            name = f"{app.name}-{part}"
            restarts, ending = crashes.get(name, (0, None))
            usage: dict[str, Any] = {
                "cpu_percent": 98.0 if name == "node-red-web" else cpu_percent,
                "memory_mb": 620 if name == "immich-web" else memory_mb,
                "restarts": restarts,
                "last_exit": ending,
            }
            reports = tuple(
                replace(one, for_s=ending.ago_s if ending else one.for_s, **usage) if one.for_s else one for one in app.nodes
            )
            services.append(replace(app, name=name, app=app.name, nodes=reports, **usage))
    proxy = ServiceView("front-door", "haproxy.service", RunMode.EVERYWHERE, "gitea", PIHOLE, cpu_percent=0.4, memory_mb=9)
    events = (
        event("03:10:23.0", "immich-web ran out of memory on pi3", Severity.WARNING),
        event("03:11:02.4", "front-door runs on pi2"),
        event("03:11:46.0", "miniflux-web exited with code 3 on pi1", Severity.WARNING),
    )
    return replace(snapshot, services=(*services, proxy), events=events)


def stack(size: int) -> ClusterSnapshot:
    """A larger cluster: five voters, one holder, one silent node with a long name, one hot node, one on standby."""
    nodes = [node(number, voter=number <= 5) for number in range(1, size + 1)]
    nodes[1] = replace(nodes[1], state=NodeState.HOLDER, holds=("web", "dns"))
    nodes[3] = replace(_silent(4, 3_700.0), name="pi4-with-a-name-that-never-seems-to-end")
    hot = min(5, size - 1)
    nodes[hot] = replace(nodes[hot], vitals=Vitals(temperature_c=85.5, load_percent=97, memory_percent=61))
    nodes[size - 2] = replace(nodes[size - 2], state=NodeState.STANDBY, note="on standby since yesterday, for its new fan")
    voters = tuple(member.name for member in nodes[:5])
    return replace(
        HEALTHY,
        nodes=tuple(nodes),
        addresses=(
            replace(WEB, holder="pi2", successors=("pi1",), address="2001:db8:1234:5678:9abc:def0:1234:5678"),
            replace(DNS, holder="pi2"),
        ),
        quorum=QuorumView(voters, tuple(name for name in voters if name != nodes[3].name), 3),
    )


MOST_KEYS = 8
"""The help page has no room for more scenes."""
SCENES: Mapping[str, ClusterSnapshot] = {
    "healthy": hearing(HEALTHY),
    "silent": hearing(SILENT),
    "no-quorum": hearing(NO_QUORUM),
    "standby": hearing(STANDBY),
    "partition": hearing(PARTITION, ("pi1", "pi2"), ("pi3", "pi4", "nas"), deaf={("pi4", "nas")}),
    "starting": STARTING,
    "services": hearing(SERVICES),
    "ten": hearing(stack(10), deaf={("pi7", "pi1")}),
    "twenty": hearing(stack(20)),
    "house": hearing(HOUSE),
    "house-cut": hearing(after_cut(HOUSE)),
}
BUSY_APPS = hearing(busy_apps())


def past_of(snapshot: ClusterSnapshot, minutes: float = 5) -> RecentHistory:
    """A history for this snapshot: readings that vary around the present ones, the same at each call."""
    past, last = RecentHistory(), round(minutes * 60)
    for second in range(0, last, 5):
        nodes = tuple(_at(node, index, second) for index, node in enumerate(snapshot.nodes))
        nodes = tuple(
            replace(one, state=NodeState.READY) if 1 < (one.heard_s or 0) < last - second else one for one in nodes
        )
        addresses = tuple(_before(floating, last - second) for floating in snapshot.addresses)
        services = tuple(_following(service, snapshot.addresses, addresses) for service in snapshot.services)
        services = tuple(_used(service, last - second) for service in services)
        earlier = replace(snapshot, nodes=nodes, addresses=addresses, services=services)
        past = past.with_snapshot(earlier, second * 1_000_000_000)
    return past.with_snapshot(snapshot, last * 1_000_000_000)


def _before(floating: FloatingView, seconds: float) -> FloatingView:
    """The address so many seconds ago, with the holder at that time."""
    move = floating.last_move
    if move is None or move.ago_s >= seconds:
        return floating if move is None else replace(floating, last_move=replace(move, ago_s=move.ago_s - seconds))
    first = MoveView("", move.previous, Cause.FIRST.value, 0.0, 7_000 + move.ago_s - seconds)
    return replace(floating, holder=move.previous, held_for_s=first.ago_s, last_move=first if move.previous else None)


def _following(service: ServiceView, now: Sequence[FloatingView], before: Sequence[FloatingView]) -> ServiceView:
    """The service on the node that held its address at an earlier time."""
    for present, earlier in zip(now, before, strict=True):
        if present.name == service.address and earlier.holder and earlier.holder != present.holder:
            return replace(service, nodes=(ServiceNodeView(earlier.holder, ServiceState.RUNNING, 7_000),))
    return service


def _used(service: ServiceView, seconds: int) -> ServiceView:
    """The service's usage so many seconds ago. Memory grows steadily between the times at which it runs out."""
    if service.cpu_percent is None or service.memory_mb is None:
        return service
    ending = service.last_exit
    share = (ending.ago_s - seconds - 1) % 150 / ending.ago_s if ending and ending.is_out_of_memory else 1
    cpu_percent = service.cpu_percent * (1 - abs(math.sin(seconds / 17 + len(service.name))) / 4)
    return replace(service, cpu_percent=cpu_percent, memory_mb=round(service.memory_mb * share))


def _at(node: NodeView, index: int, second: int) -> NodeView:
    if node.vitals is None or node.round_trip_ms is None:
        return node
    wave = math.sin(second / (23 + 5 * index) + index) + math.sin(second / 7 + index * 2) / 2
    busy = max(0.0, wave) ** 2
    vitals = replace(
        node.vitals,
        temperature_c=(node.vitals.temperature_c or 0) + 7 * wave,
        load_percent=round((node.vitals.load_percent or 0) * (0.4 + busy)),
        received_bytes_per_s=round((node.vitals.received_bytes_per_s or 0) * (0.3 + busy)),
        sent_bytes_per_s=round((node.vitals.sent_bytes_per_s or 0) * (0.3 + 2 * busy)),
    )
    return replace(node, vitals=vitals, round_trip_ms=node.round_trip_ms * (1 + busy), jitter_ms=0.1 + 0.4 * busy**2)


def show(panel: Panel) -> None:
    """Print one panel for every scene, with the terminal's width."""
    console = Console()
    for name, snapshot in SCENES.items():
        frame = Frame(console.width, past=past_of(snapshot), chosen=snapshot.nodes[1].name)
        console.print(f"[{name}]", style=QUIET, markup=False, highlight=False)
        console.print(RenderableLines(panel.draw(snapshot, frame, panel.heights(snapshot, frame)[-1])))


def _older(floating: FloatingView, passed_s: float, left_ms: float) -> FloatingView:
    move = floating.last_move
    if floating.holder is None or move is None or floating.held_for_s is None:
        return floating
    last_move = replace(move, ago_s=move.ago_s + passed_s)
    return replace(floating, held_for_s=floating.held_for_s + passed_s, last_move=last_move, lease_left_ms=left_ms)


class Scenery:
    """The scenes as a source for the live dashboard: a digit selects the scene of that number."""

    def __init__(self) -> None:
        self._names = tuple(SCENES)[:MOST_KEYS]
        self._shown = self._names[0]
        self._began_s = time.monotonic()
        self.keys = tuple(Key(str(number), name, f"show “{name}”") for number, name in enumerate(self._names, 1))
        self.prompt = ""
        self.report: tuple[str, ...] = ()
        self.asking = False

    def snapshot(self) -> ClusterSnapshot:
        """The selected scene, with leases that are renewed and moves that age."""
        passed_s = time.monotonic() - self._began_s
        left_ms = 150.0 - passed_s * 1_000 % 70
        scene = SCENES[self._shown]
        return replace(scene, addresses=tuple(_older(one, passed_s, left_ms) for one in scene.addresses))

    def turn(self) -> None:
        """Nothing to do."""

    def press(self, key: str, _snapshot: ClusterSnapshot, _chosen: str) -> None:
        if key.isdecimal() and 1 <= int(key) <= len(self._names):
            self._shown = self._names[int(key) - 1]
