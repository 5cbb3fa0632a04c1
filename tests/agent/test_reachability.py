"""A holder whom broadcasts no longer reach is found out by its peers, and lets go without haste."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address

from picluster.agent.network_checks import Reachability
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.inventory import Candidate, FloatingAddress, Role
from picluster.core.model.messages import Cause, Heartbeat, Held
from picluster.core.model.snapshot import NodeState
from tests.agent.support.workbench import MS, Bench, Keeper

WEB = FloatingAddress("web", ip_address("10.0.0.5"), "eth0", tuple(map(Candidate, ("pi1", "pi2", "pi3", "pi4", "pi5"))))
SECOND_NS = 1_000 * MS
REPORT = make_reason(Code.NO_BROADCASTS, "web", "pi1")


def heartbeat(*reasons: Reason, fit: bool = True, holds: bool = False) -> Heartbeat:
    held = (Held("web", 100_000, 5_000_000, "", Cause.FIRST, 0),) if holds else ()
    return Heartbeat(
        Role.MEMBER, 1, fit, standby=False, leaving=False, uptime_us=1, version="1", challenge=0, reasons=reasons, holds=held
    )


class Asker:
    """A node that is no holder, and takes a turn every quarter of a second."""

    def __init__(self, node: str = "pi2") -> None:
        self.keeper = Keeper([], looks=True)
        self.reachability = Reachability(node, self.keeper)
        self.peers = {"pi1": heartbeat(holds=True)}
        self.now_ns = 0

    def run(self, seconds: float, *, answered: bool) -> list[str]:
        """What it reports in the end."""
        for _ in range(int(seconds * 4)):
            self.now_ns += SECOND_NS // 4
            asked = len(self.keeper.record)
            assert not self.reachability.turn(self.now_ns, [WEB], (), self.peers)
            if answered and len(self.keeper.record) > asked:
                self.reachability.record_answer(self.now_ns, "web")
        return list(self.reachability.list_failures())


def test_a_holder_that_answers_no_broadcast_is_reported_within_ten_seconds_and_cleared_by_an_answer() -> None:
    asker = Asker()
    assert asker.run(60, answered=True) == []
    assert len(asker.keeper.record) <= 15
    assert asker.run(3, answered=False) == []
    assert asker.run(7, answered=False) == [REPORT]
    assert asker.run(2, answered=True) == []


def test_another_holder_is_another_matter() -> None:
    asker = Asker()
    assert asker.run(10, answered=False) == [REPORT]
    asker.peers = {"pi1": heartbeat(), "pi3": heartbeat(holds=True)}
    assert asker.run(1, answered=False) == []


def test_three_candidates_ask_and_nobody_who_cannot() -> None:
    peers = {name: heartbeat(holds=name == "pi1") for name in ("pi1", "pi2", "pi3", "pi4", "pi5")}
    asking = []
    for node in peers:
        asker = Asker(node)
        asker.peers = {name: one for name, one in peers.items() if name != node}
        asker.run(10, answered=True)
        asking += [node] if asker.keeper.record else []
    assert asking == ["pi2", "pi3", "pi4"]
    asker = Asker()
    asker.keeper.looks = False
    assert asker.run(60, answered=False) == []


def problem(peers: Mapping[str, Heartbeat], now_ns: int = 0, holder: Reachability | None = None) -> str:
    return (holder or Reachability("pi1", Keeper([]))).turn(now_ns, [WEB], ["web"], peers)


def test_the_holder_lets_go_when_two_tell_it_or_the_only_one_there_is() -> None:
    sees, misses = heartbeat(), heartbeat(Reason(Code.OTHER, ("something else",)), REPORT)
    assert "cannot find web" in problem({"pi2": misses, "pi3": misses, "pi4": sees})
    assert "cannot find web" in problem({"pi2": misses})
    assert not problem({"pi2": misses, "pi3": sees})
    assert not problem({"pi2": sees, "pi3": sees})
    assert not problem({"witness": misses})


def test_it_keeps_the_address_where_nobody_else_could_hold_it() -> None:
    unfit = heartbeat(REPORT, fit=False)
    assert not problem({"pi2": unfit, "pi3": unfit})


def test_it_is_fit_again_as_soon_as_nobody_else_is() -> None:
    holder, able = Reachability("pi1", Keeper([])), {"pi2": heartbeat(REPORT)}
    assert problem(able, 0, holder)
    assert not holder.turn(1, [WEB], (), {})
    assert not holder.turn(2, [WEB], (), {"pi2": heartbeat(fit=False), "witness": heartbeat()})
    assert holder.turn(3, [WEB], (), able)


def test_each_retreat_soon_after_another_lasts_twice_as_long() -> None:
    holder, peers = Reachability("pi1", Keeper([])), {"pi2": heartbeat(REPORT)}
    now_ns, lasted = 0, []
    for _ in range(9):
        began_ns = now_ns
        assert problem(peers, now_ns, holder)
        while holder.turn(now_ns, [WEB], (), peers):
            now_ns += SECOND_NS
        lasted.append((now_ns - began_ns) // SECOND_NS)
    assert lasted == [60, 120, 240, 480, 960, 1920, 3600, 3600, 3600]
    now_ns += 5 * 3_600 * SECOND_NS
    assert problem(peers, now_ns, holder)
    assert not holder.turn(now_ns + 60 * SECOND_NS, [WEB], (), peers)


def test_an_agent_tells_what_it_misses_and_hands_over_what_others_miss() -> None:
    bench = Bench().holding()
    for name in ("pi2", "pi3"):
        bench.puppets[name].state = replace(bench.puppets[name].state, reasons=(REPORT,))
    bench.run(1_000)
    assert not bench.keeper.held
    views = {node.name: node for node in bench.agent.build_snapshot("").nodes}
    assert views["pi1"].state is NodeState.DEGRADED
    assert "broadcasts do not reach this node" in views["pi1"].note
