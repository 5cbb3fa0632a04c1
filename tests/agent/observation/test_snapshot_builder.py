"""From everybody's heartbeats to one picture of the cluster, and from two pictures to what happened between them."""

from __future__ import annotations

import sys
from dataclasses import replace

import pytest

from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.agent.observation.snapshot_diff import SnapshotDiff
from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Role
from picluster.core.model.messages import Cause, DataReport, DataReports, Hearing, Heartbeat, Held, Services
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, Health, MoveView, NodeState, NodeView
from picluster.core.texts.services import describe_cause, describe_move
from picluster.inventory import load
from tests.support.notes import reasons_in

MS = 1_000_000
SILENT_NS = 1_000 * MS
INVENTORY = load(
    """
    [cluster]
    name = "view"
    [quorum]
    voters = ["pi1", "pi2", "nas"]
    [addresses.web]
    address = "10.77.0.100"
    [nodes.pi1]
    [nodes.pi2]
    [nodes.nas]
    role = "witness"
    """,
    "view.toml",
)
NAMES = INVENTORY.node_names
Testimonies = dict[str, PeerReport]


def hearing(node: str, loss: int = 0, age_ms: int = 50) -> Hearing:
    return Hearing(node, 1, age_ms * 1_000, loss, 300)


def heartbeat(name: str, *holds: Held) -> Heartbeat:
    """Of a node that is well and hears everybody."""
    hearings = tuple(hearing(other) for other in NAMES if other != name)
    return Heartbeat(Role.MEMBER, 1, True, False, False, 3_600_000_000, "1", 0, holds=holds, hearings=hearings)


def held(left_ms: int = 120, held_ms: int = 5_000, previous: str = "", cause: Cause = Cause.FIRST) -> Held:
    return Held("web", left_ms * 1_000, held_ms * 1_000, previous, cause, 148_000)


def well(holder: str = "pi1") -> Testimonies:
    return {
        name: PeerReport(heartbeat(name, *([held()] if name == holder else [])), 50 * MS, False, 50 * MS, f"{name}:7654", MS)
        for name in NAMES
    }


def seen(testimonies: Testimonies) -> ClusterSnapshot:
    return take_snapshot(INVENTORY, testimonies, SILENT_NS, "12:00:00")


def changed(name: str, **facts: object) -> Testimonies:
    """Everybody is well, but for one whose heartbeat says this."""
    testimonies = well()
    before = testimonies[name].heartbeat
    assert before is not None
    words = {field: getattr(before, field) for field in before.__dataclass_fields__} | facts
    testimonies[name] = replace(testimonies[name], heartbeat=Heartbeat(**words))
    return testimonies


def node(snapshot: ClusterSnapshot, name: str) -> NodeView:
    return next(view for view in snapshot.nodes if view.name == name)


# ── the picture ─────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_healthy_cluster() -> None:
    snapshot = seen(well())
    assert [view.state for view in snapshot.nodes] == [NodeState.HOLDER, NodeState.READY, NodeState.WITNESS]
    assert snapshot.health is Health.HEALTHY
    assert (snapshot.quorum.alive, snapshot.quorum.needed, snapshot.quorum.spare_votes) == (("pi1", "pi2", "nas"), 2, 1)
    first = node(snapshot, "pi1")
    assert (first.endpoint, first.round_trip_ms, first.heard_s, first.holds) == ("pi1:7654", 1.0, 0.05, ("web",))
    assert (first.loss_to_percent, first.loss_from_percent, first.uptime_s) == (0, 0, 3_600.0)


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        ({"leaving": True}, NodeState.LEFT),
        ({"standby": True}, NodeState.STANDBY),
        ({"fit": False}, NodeState.DEGRADED),
        ({"hearings": ()}, NodeState.NO_QUORUM),
        ({"hearings": (hearing("nas", age_ms=1_001),)}, NodeState.NO_QUORUM),
        ({"hearings": (hearing("stranger"),)}, NodeState.NO_QUORUM),
        ({"hearings": (), "uptime_us": 1_000}, NodeState.STARTING),
        ({"hearings": (hearing("nas"),)}, NodeState.READY),
    ],
)
def test_the_state_of_a_node_is_one_word(facts: dict[str, object], state: NodeState) -> None:
    assert node(seen(changed("pi2", **facts)), "pi2").state is state


def test_who_was_never_heard_is_starting_and_who_fell_silent_is_silent() -> None:
    testimonies = well()
    del testimonies["pi2"]
    testimonies["nas"] = replace(testimonies["nas"], silent=True, age_ns=9_000 * MS)
    snapshot = seen(testimonies)
    assert [view.state for view in snapshot.nodes] == [NodeState.HOLDER, NodeState.STARTING, NodeState.SILENT]
    assert node(snapshot, "pi2").heard_s is None
    assert snapshot.quorum.alive == ("pi1",)
    assert not snapshot.quorum.is_held
    assert snapshot.health is Health.DOWN


def test_loss_is_that_of_the_worst_link() -> None:
    snapshot = seen(changed("pi2", hearings=(hearing("pi1", loss=3), hearing("nas", loss=20))))
    assert node(snapshot, "pi2").loss_to_percent == 20
    assert node(snapshot, "pi1").loss_from_percent == 3
    assert node(snapshot, "nas").loss_from_percent == 20


def test_who_hears_whom_one_way_or_both() -> None:
    snapshot = seen(changed("pi2", hearings=(hearing("pi1", loss=3), hearing("nas", age_ms=1_001))))
    assert [view.hears for view in snapshot.nodes] == [(None, 0, 0), (3, None, None), (0, 0, None)]
    silent = well()
    silent["nas"] = replace(silent["nas"], silent=True)
    assert node(seen(silent), "nas").hears == (), "what it hears now, nobody knows"


def test_the_address_shows_its_holder_its_lease_and_its_last_move() -> None:
    testimonies = well()
    testimonies["pi1"] = PeerReport(heartbeat("pi1", held(previous="pi2", cause=Cause.SILENCE)), 100 * MS)
    [web] = seen(testimonies).addresses
    assert (web.holder, web.held_for_s, web.lease_left_ms) == ("pi1", 5.1, 120.0)
    assert web.last_move is not None
    assert (web.last_move.previous, web.last_move.cause, web.last_move.outage_ms) == ("pi2", "silence", 148.0)


def test_of_two_who_say_that_they_hold_it_the_later_one_does() -> None:
    """The word of the one before is just not withdrawn yet."""
    testimonies = well()
    testimonies["pi1"] = PeerReport(heartbeat("pi1", held(held_ms=60_000)), 150 * MS)
    testimonies["pi2"] = PeerReport(heartbeat("pi2", held(held_ms=20)), 10 * MS)
    assert seen(testimonies).addresses[0].holder == "pi2"


def test_the_word_of_a_holder_grows_old() -> None:
    testimonies = well()
    timing = INVENTORY.configuration.timing
    oldest_ns = 3 * timing.heartbeat_ns + timing.lease_ns
    testimonies["pi1"] = replace(testimonies["pi1"], age_ns=oldest_ns)
    assert seen(testimonies).addresses[0].holder == "pi1"
    testimonies["pi1"] = replace(testimonies["pi1"], age_ns=oldest_ns + 1)
    assert seen(testimonies).addresses[0].holder is None


def test_who_was_never_heard_here_and_is_silent_to_the_others_is_silent() -> None:
    testimonies = changed("pi1", hearings=(hearing("pi2", age_ms=15_000), hearing("nas")))
    nas = testimonies["nas"].heartbeat
    assert nas is not None
    hearings = (hearing("pi1"), hearing("pi2", age_ms=15_200))
    testimonies["nas"] = replace(testimonies["nas"], heartbeat=replace(nas, hearings=hearings))
    del testimonies["pi2"]
    view = node(seen(testimonies), "pi2")
    assert (view.state, view.heard_s) == (NodeState.SILENT, 15.05)


def test_a_holder_whose_address_was_taken_for_its_silence_is_silent_at_once() -> None:
    testimonies = well()
    testimonies["pi2"] = replace(
        testimonies["pi2"], heartbeat=heartbeat("pi2", held(held_ms=20, previous="pi1", cause=Cause.SILENCE))
    )
    testimonies["pi1"] = replace(testimonies["pi1"], age_ns=300 * MS, heard_age_ns=250 * MS)
    snapshot = seen(testimonies)
    assert node(snapshot, "pi1").state is NodeState.SILENT
    assert snapshot.health is Health.DEGRADED
    testimonies["pi1"] = replace(testimonies["pi1"], heard_age_ns=10 * MS)
    assert node(seen(testimonies), "pi1").state is not NodeState.SILENT, "it was heard again since"


def test_a_holder_that_is_silent_here_alone_holds_on() -> None:
    testimonies = well()
    testimonies["pi1"] = replace(testimonies["pi1"], silent=True, age_ns=60_000 * MS, heard_age_ns=60_000 * MS)
    snapshot = seen(testimonies)
    assert snapshot.addresses[0].holder == "pi1"
    assert snapshot.health is Health.DEGRADED


def test_a_holder_that_was_never_heard_here_is_known_from_the_voters() -> None:
    testimonies = well()
    del testimonies["pi1"]
    assert seen(testimonies).health is Health.DOWN
    told = take_snapshot(INVENTORY, testimonies, SILENT_NS, "12:00:00", elsewhere={"web": "pi1"})
    assert told.addresses[0].holder == "pi1"
    assert told.health is Health.DEGRADED


def test_a_node_that_cannot_hold_an_address_is_no_healthy_clusters() -> None:
    for name, state in (("pi1", NodeState.HOLDER), ("pi2", NodeState.DEGRADED)):
        snapshot = seen(changed(name, reasons=reasons_in("cannot hold dns: no link")))
        assert node(snapshot, name).state is state
        assert snapshot.health is Health.DEGRADED
        assert "cannot hold dns: no link" in str(list_cluster_problems(snapshot)[0])


def test_a_node_that_reports_another_one_is_well_itself() -> None:
    snapshot = seen(changed("pi2", reasons=reasons_in("web at pi1 does not answer broadcasts")))
    assert node(snapshot, "pi2").state is NodeState.READY
    assert snapshot.health is Health.DEGRADED
    assert str(list_cluster_problems(snapshot)[0]) == "pi2: web at pi1 does not answer broadcasts"


def test_a_node_shows_an_app_that_runs_but_is_unhealthy() -> None:
    reports = tuple(
        ServiceReport(code.value, ServiceState.RUNNING, reasons=(Reason(code),))
        for code in (Code.VOLUME_LOW, Code.VOLUME_FULL)
    )
    testimonies = well()
    testimonies["pi1"] = replace(testimonies["pi1"], services=Services(reports))
    assert node(seen(testimonies), "pi1").unwell_services == ("volume-full",)


# ── the story ───────────────────────────────────────────────────────────────────────────────────────────────────────


def story(*pictures: Testimonies, arriving: bool = False) -> list[str]:
    narrator = SnapshotDiff()
    told: list[str] = []
    for picture in pictures:
        told += [news.text for news in narrator.compare(seen(picture), arriving=arriving)]
    return told


def silent(*names: str) -> Testimonies:
    testimonies = well()
    for name in names:
        testimonies[name] = replace(testimonies[name], silent=True, age_ns=9_000 * MS, heard_age_ns=9_000 * MS)
    return testimonies


def test_nothing_happened() -> None:
    assert story(well(), well()) == []


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        (well(), silent("pi2"), "pi2 fell silent: no power, no network, or hung"),
        (silent("pi2"), well(), "pi2 is back after 9 s: its agent was cut off or hung"),
        (silent("pi2"), changed("pi2", uptime_us=5_000_000), "pi2 is back after 9 s: its agent has restarted"),
        (well(), changed("pi2", leaving=True), "pi2 was stopped"),
        (well(), changed("pi2", standby=True), "pi2 is on standby"),
        (changed("pi2", standby=True), well(), "pi2 is healthy again"),
        (well(), changed("pi2", fit=False, reasons=reasons_in("eth0 has no link")), "pi2 is unfit: eth0 has no link"),
        (well(), changed("pi2", fit=False), "pi2 is unfit: no reason given"),
        (well(), changed("pi2", hearings=()), "pi2 cannot reach a majority"),
    ],
)
def test_a_change_of_state_is_one_sentence(before: Testimonies, after: Testimonies, text: str) -> None:
    assert story(before, after) == [text]


def test_who_comes_back_is_told_of_once_and_when_it_is_here() -> None:
    starting = changed("pi2", hearings=(), uptime_us=1_000)
    assert len(story(well(), silent("pi2"), starting, starting, well())) == 2
    assert story(well(), starting, well()) == ["pi2 is online"]


def test_what_is_noticed_late_is_told_with_its_time() -> None:
    """The silence came before the move, which was seen first."""
    narrator = SnapshotDiff()
    narrator.compare(seen(well()))
    assert [news.ago_s for news in narrator.compare(seen(silent("pi2")))] == [9.0]


def test_a_long_outage_is_told_in_seconds() -> None:
    after = well("pi2")
    long = replace(held(held_ms=10, previous="pi1", cause=Cause.SILENCE), outage_us=66_696_000)
    after["pi2"] = replace(after["pi2"], heartbeat=heartbeat("pi2", long))
    assert story(well(), after) == ["web → pi2 after 66.7 s: pi1 fell silent"]


def test_quorum_lost_and_found() -> None:
    lost = "no majority: 1 of 3 votes, 2 needed"
    assert lost in story(well(), silent("pi2", "nas"))
    assert "majority restored: 3 of 3 votes, 2 needed" in story(well(), silent("pi2", "nas"), well())


def test_who_arrives_late_takes_what_it_finds_for_granted() -> None:
    assert story({}, well(), arriving=True) == []
    assert {"pi2 is online", "web → pi1: no other Pi is known to have had it"} <= set(story({}, well()))


def test_what_happens_just_as_somebody_arrives_is_news() -> None:
    after = well()
    after["pi1"] = PeerReport(heartbeat("pi1", held(held_ms=200)), 50 * MS)
    assert story({}, after, arriving=True) == ["web → pi1: no other Pi is known to have had it"]


@pytest.mark.parametrize(
    ("cause", "reason"),
    [
        (Cause.SILENCE, "pi1 fell silent"),
        (Cause.STOPPED, "pi1 was stopped"),
        (Cause.STANDBY, "pi1 was put on standby"),
        (Cause.UNFIT, "pi1 could no longer hold it"),
        (Cause.MOVED, "a move was requested"),
        (Cause.FAILBACK, "the preferred node pi2 is back"),
        (Cause.EXPIRED, "pi1 lost contact with the others"),
    ],
)
def test_a_move_says_who_to_whom_how_long_and_why(cause: Cause, reason: str) -> None:
    after = well("pi2")
    after["pi2"] = replace(after["pi2"], heartbeat=heartbeat("pi2", held(held_ms=10, previous="pi1", cause=cause)))
    nobody = well("nobody")
    time = "" if cause in (Cause.UNFIT, Cause.EXPIRED) else " after 148 ms"  # clients may have lost it earlier
    assert story(well(), nobody, after) == [f"web → pi2{time}: {reason}"]


def test_every_cause_has_its_words() -> None:
    for cause in Cause:
        after = well("nobody")
        after["pi2"] = replace(after["pi2"], heartbeat=heartbeat("pi2", held(previous="pi1", cause=cause)))
        told = describe_move(seen(after).addresses[0])
        assert "{" not in told
        assert not told.endswith(f": {cause.value}")
    assert describe_move(seen(well("nobody")).addresses[0]) == "web: on no Pi"


def test_an_unknown_cause_is_told_as_it_came() -> None:
    assert describe_cause(MoveView("pi1", "pi3", "{eclipse}", 1.0, 1.0)) == "{eclipse}"


def test_bad_news_look_bad() -> None:
    narrator = SnapshotDiff()
    narrator.compare(seen(well()))
    assert {news.severity for news in narrator.compare(seen(silent("pi2")))} == {Severity.BAD}


@pytest.mark.parametrize(("uptime_s", "state"), [(1, NodeState.STARTING), (4, NodeState.SILENT)])
def test_a_node_that_was_unplugged_before_the_others_started_is_not_starting_for_ever(uptime_s, state):
    def without_pi2(name, other):
        return PeerReport(replace(heartbeat(name), uptime_us=uptime_s * 1_000_000, hearings=(hearing(other),)), 50 * MS)

    assert node(seen({"pi1": without_pi2("pi1", "nas"), "nas": without_pi2("nas", "pi1")}), "pi2").state is state


def test_an_observer_that_hears_nobody_stops_waiting():
    snapshot = take_snapshot(INVENTORY, {}, SILENT_NS, "12:00:00", listened_ns=3_000 * MS)
    assert {view.state for view in snapshot.nodes} == {NodeState.SILENT}


def count_snapshot_steps(apps: int) -> int:
    """The lines of Python that build a snapshot with so many apps, each at an address of its own."""
    names = [f"app{number}" for number in range(apps)]
    services = tuple(Service(name, f"{name}.service", RunMode.ONCE, name, app=name) for name in names)
    summary = Services(tuple(ServiceReport(name, ServiceState.RUNNING) for name in names))
    data = DataReports(tuple(DataReport(name, 10) for name in names))
    reports = {name: PeerReport(heartbeat(name), services=summary, data=data) for name in NAMES}
    steps = []

    def trace(*_):
        steps.append(1)
        return trace

    other_trace = sys.gettrace()
    sys.settrace(trace)
    try:
        take_snapshot(replace(INVENTORY, services=services), reports, SILENT_NS, "")
    finally:
        sys.settrace(other_trace)
    return len(steps)


def test_three_times_the_services_cost_three_times_the_work():
    count_snapshot_steps(1)  # constructors are compiled at their first use
    assert count_snapshot_steps(60) < 3.1 * count_snapshot_steps(20)
