"""Of what all nodes tell, each fact once."""

from __future__ import annotations

from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.history.events import EventFilter, EventRecord
from picluster.monitoring.history.takeovers import Takeovers, drop_duplicate_takeovers

NODES = ("pi1", "pi2", "pi3", "pi4", "pi5")


class Cluster:
    """What five nodes write down."""

    def __init__(self) -> None:
        self.now_s = 1_700_000_000.0
        self.story: list[EventRecord] = []

    def emit(self, by: str, kind: EventKind, node: str = "", **about: object) -> None:
        self.now_s += 0.001
        event = Event(kind, Severity.INFO, f"{kind.value} {node}".strip(), node=node, **about)  # type: ignore[arg-type]
        self.story.append(EventRecord(round(self.now_s * 1e6), by, event))

    def all_but(self, node: str, kind: EventKind, **about: object) -> None:
        for other in NODES:
            if other != node:
                self.emit(other, kind, node, **about)

    def stop(self, node: str) -> None:
        self.emit(node, EventKind.STOPPED, node)
        self.all_but(node, EventKind.PEER_DOWN, reason="left")

    def start(self, node: str) -> None:
        self.emit(node, EventKind.STARTED, node)
        self.emit(node, EventKind.NOT_COVERED)
        self.emit(node, EventKind.QUORUM_LOST)
        for other in NODES:
            if other != node:
                self.emit(node, EventKind.PEER_UP, other)
        self.emit(node, EventKind.QUORUM_REGAINED)
        self.all_but(node, EventKind.PEER_UP)

    def take(self, node: str, previous: str, cause: str) -> None:
        self.emit(node, EventKind.TOOK, previous, address="web", reason=cause, took_ms=1.0)
        for other in NODES:
            if other != node:
                self.emit(other, EventKind.HELD, node, address="web", reason=cause, took_ms=1.0, previous=previous)

    def facts(self) -> list[tuple[str, str]]:
        news = EventFilter()
        return [
            (told.by, told.event.text) for told in drop_duplicate_takeovers(self.story, Takeovers()) if news.is_news(told)
        ]


def test_a_rolling_reboot_is_told_in_a_line_for_each_thing_that_happened() -> None:
    cluster = Cluster()
    for node in NODES:
        cluster.start(node)
    cluster.now_s += 3_600
    before = len(cluster.facts())
    for node in NODES:
        if node == "pi5":
            cluster.emit(node, EventKind.RELEASED, "pi1", address="web", reason="stopped")
            cluster.take("pi1", "pi5", "stopped")
        cluster.stop(node)
        cluster.now_s += 30
        cluster.start(node)
        cluster.now_s += 30
    facts = cluster.facts()[before:]
    expected = [(node, f"{what} {node}") for node in NODES for what in ("stopped", "started")]
    expected.insert(8, ("pi1", "took pi5"))
    assert facts == expected


def test_a_node_without_power_is_missed_once_and_its_return_is_its_own_word() -> None:
    cluster = Cluster()
    cluster.all_but("pi3", EventKind.PEER_DOWN, reason="silent")
    cluster.now_s += 60
    cluster.start("pi3")
    assert cluster.facts() == [("pi1", "peer-down pi3"), ("pi3", "started pi3"), ("pi3", "not-covered")]


def test_a_cable_that_is_pulled_and_put_in_again_is_two_facts() -> None:
    cluster = Cluster()
    cluster.all_but("pi3", EventKind.PEER_DOWN)
    cluster.now_s += 60
    cluster.all_but("pi3", EventKind.PEER_UP)
    assert cluster.facts() == [("pi1", "peer-down pi3"), ("pi1", "peer-up pi3")]


def test_what_all_see_is_told_once_and_again_when_it_happens_again() -> None:
    cluster = Cluster()
    for _ in range(2):
        for kind in (EventKind.QUORUM_LOST, EventKind.VACANT, EventKind.QUORUM_REGAINED):
            for node in NODES:
                cluster.emit(node, kind)
        cluster.now_s += 60
    assert cluster.facts() == [("pi1", "quorum-lost"), ("pi1", "vacant"), ("pi1", "quorum-regained")] * 2


def test_who_lets_go_with_nobody_to_take_over_says_so() -> None:
    cluster = Cluster()
    cluster.emit("pi1", EventKind.RELEASED, address="web", reason="unfit")
    assert cluster.facts() == [("pi1", "released")]


def test_observers_that_older_agents_recorded_are_left_out() -> None:
    cluster = Cluster()
    for name in ("observer-0a1b2c", "pi2"):
        cluster.emit("pi1", EventKind.PEER_DOWN, name, reason="left")
    news = EventFilter()
    assert [told.event.node for told in cluster.story if news.is_news(told)] == ["pi2"]
