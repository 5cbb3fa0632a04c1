"""Nodes that are plugged in later: each is handed over when it can be worked on, and nobody is asked meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from picluster.agent.clients.health import ClusterHealth
from picluster.controller.commands.cluster_setup import apply_in_rounds, join_rounds
from picluster.controller.commands.up_run import UpRound
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.wait_for_nodes import (
    GRACE_S,
    NodeArrivals,
    NodeWaiter,
    build_timeout_plan,
    build_timeout_report,
    mark_all_as_missing,
    merge_plans_and_reports,
)
from picluster.core.model.inventory import Node
from picluster.errors import AccessError, TrustError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import ProgressKind
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan, Refusal
from tests.controller.shells import Answering, Heard, nodes_of

NAMES = ("pi1", "pi2", "pi3")


class Later:
    """Nodes that are there, or not, by a clock that only moves while somebody rests."""

    def __init__(self, *names: str) -> None:
        self.now_s = 1_000.0
        self.states: dict[str, Callable[[Prompts], bool]] = dict.fromkeys(names, _absent)
        """Whether cloud-init is at work there; raises where nobody gets in."""
        self.events: list[tuple[float, str, Callable[[Prompts], bool]]] = []
        self.heard = Heard()
        self.prompts = Prompts(NodeWaiter(self.heard))
        self.pool = NodePool(self._open, self.prompts)
        self.arrivals = NodeArrivals(
            self.pool, nodes_of(*names), mark_all_as_missing(nodes_of(*names)), self.heard, self._pause, lambda: self.now_s
        )

    def at(self, second: float, name: str, state: Callable[[Prompts], bool]) -> None:
        """From then on it is so."""
        self.events.append((1_000.0 + second, name, state))
        self._happen()

    def come(self, most_s: float) -> list[tuple[float, tuple[str, ...]]]:
        """Who came when."""
        with self.pool:
            return [(self.now_s - 1_000.0, names) for names in self.arrivals.wait_for_nodes(most_s)]

    def _open(self, node: Node) -> Shell:
        self.states[node.name](self.prompts)
        return Answering(program=lambda _line, _root: (0 if self.states[node.name](self.prompts) else 1, ()))

    def _pause(self, seconds: float) -> None:
        self.now_s += seconds
        self._happen()

    def _happen(self) -> None:
        for second, name, state in self.events:
            if second <= self.now_s:
                self.states[name] = state


def _absent(_prompts: Prompts) -> bool:
    raise AccessError("no answer from 192.168.1.21 port 22")


def _there(_prompts: Prompts) -> bool:
    return False


def _booting(_prompts: Prompts) -> bool:
    return True


def _wants_a_password(prompts: Prompts) -> bool:
    prompts.ask("Password of pi on pi3: ")
    raise AssertionError("somebody has answered")


def _is_another(_prompts: Prompts) -> bool:
    raise TrustError("it shows another host key")


def test_those_that_are_there_come_first_and_the_others_as_they_appear() -> None:
    later = Later(*NAMES)
    later.at(0, "pi1", _there)
    later.at(0, "pi3", _there)
    later.at(60, "pi2", _there)
    [(first_s, first), (then_s, then)] = later.come(600)
    assert (first_s, first) == (0, ("pi1", "pi3"))
    assert then == ("pi2",)
    assert 60 <= then_s <= 63
    assert later.arrivals.missing == {}
    assert {*later.heard.of("pi2", ProgressKind.WAIT)} == {"waiting for it: no answer from 192.168.1.21 port 22"}
    assert later.heard.of("pi1") == []


def test_one_that_never_appears_is_waited_for_no_longer_than_said() -> None:
    later = Later(*NAMES[:2])
    later.at(0, "pi1", _there)
    later.at(601, "pi2", _there)
    assert later.come(600) == [(0, ("pi1",))]
    assert later.arrivals.missing == {"pi2": "no answer from 192.168.1.21 port 22"}
    assert later.now_s == pytest.approx(1_600)


def test_one_in_its_first_boot_is_waited_for_as_long_as_there_is_time() -> None:
    later = Later("pi1")
    later.at(0, "pi1", _booting)
    later.at(300, "pi1", _absent)
    later.at(320, "pi1", _there)
    [(when_s, come)] = later.come(600)
    assert come == ("pi1",)
    assert 320 <= when_s <= 323
    assert "waiting for it: cloud-init is still running there" in later.heard.of("pi1", ProgressKind.WAIT)
    stuck = Later("pi1")
    stuck.at(0, "pi1", _booting)
    assert stuck.come(200) == []
    assert stuck.arrivals.missing == {"pi1": "cloud-init is still running there"}


@pytest.mark.parametrize("state", [_wants_a_password, _is_another])
def test_one_that_wants_a_person_is_given_a_while_and_nobody_is_asked(state: Callable[[Prompts], bool]) -> None:
    later = Later("pi3")
    later.at(10, "pi3", state)
    [(when_s, come)] = later.come(600)
    assert come == ("pi3",)
    assert 10 + GRACE_S <= when_s <= 16 + GRACE_S
    assert later.heard.asked == []
    soon = Later("pi3")
    soon.at(10, "pi3", state)
    soon.at(40, "pi3", _there)
    [(when_s, come)] = soon.come(600)
    assert 40 <= when_s <= 43


def test_the_picture_moves_on_while_nothing_happens() -> None:
    later, ticks = Later("pi1"), []
    later.heard.on_tick = lambda: ticks.append(later.now_s)
    later.come(20)
    assert len({*ticks}) > 100


def test_all_groups_are_one_result() -> None:
    standing = ClusterHealth({}, {"web": "pi1"}, 2, 3)
    first = Report((NodeReport("pi2", State.CHANGED, 1.0, 3),), 5.0, standing, ("pi1 reaches 0 of the 2 voters needed",))
    last = Report((NodeReport("pi1", State.NOTHING),), 2.0, standing)
    late = Report((build_timeout_report("pi3", "no answer", 600.0),), 0.0)
    plans = [NodePlan("pi2"), NodePlan("pi1"), build_timeout_plan("pi3", "no answer", 600.0)]
    plan, report = merge_plans_and_reports(NAMES, plans, [first, last, late], 607.0)
    assert [one.node for one in plan.nodes] == [one.node for one in report.nodes] == [*NAMES]
    assert report.failed[0].text == plan.nodes[2].problem == "was not ready within 600 s: no answer"
    assert (report.standing, report.troubles, report.took_s, report.exit_code) == (standing, (), 607.0, 1)
    _, nobody = merge_plans_and_reports(NAMES, plans, [late], 600.0)
    assert (nobody.exit_code, nobody.standing) == (2, None)


def test_merging_keeps_all_of_a_single_round() -> None:
    plan = Plan((NodePlan("pi1"),), notices=("the data moves",))
    for standing in (ClusterHealth({}, {}, 2, 3), None):
        report = Report((), 0.0, standing, ("stopped",), is_unfinished=True, takeovers=("pi2",), warnings=("cron",))
        merged_plan, merged_report = join_rounds([UpRound(plan, report)], NAMES, {}, 600.0, 0.0)
        assert replace(merged_report, took_s=0.0) == report
        assert merged_plan == plan


def test_merging_keeps_the_updates_of_earlier_rounds() -> None:
    last = Report((), 0.0, ClusterHealth({}, {}, 2, 3))
    first = replace(last, troubles=("undone", "no majority"), failed_updates=("undone",), updates=("wiki is updated",))
    _, report = merge_plans_and_reports(NAMES, [], [first, last], 1.0)
    assert (report.exit_code, report.troubles, report.updates) == (1, ("undone",), first.updates)


def test_a_node_that_was_refused_is_set_up_with_the_next_one() -> None:
    def apply(names):
        refusals = (Refusal("majority-lost", "data", "pi3 did not answer", "Turn it on"),) if names == ["pi2"] else ()
        return UpRound(Plan(tuple(map(NodePlan, names)), (), refusals))

    rounds = apply_in_rounds(apply, [("pi1",), ("pi2",), ("pi3",)])
    assert [[plan.node for plan in one.plan.nodes] for one in rounds] == [["pi1"], ["pi2", "pi3"]]
    assert apply_in_rounds(apply, [("pi1",), ("pi2",)])[-1].plan.refusals
